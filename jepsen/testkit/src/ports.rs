//! Ports for servers that are about to start.
//!
//! A port is unused until its server binds it, and again while that server is down. Nobody else may take it then. So a process
//! claims a block of ports by listening on the first one until it ends, and gives out each of the others only once.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::Mutex;

/// The blocks end below the ports that the system gives to outgoing connections.
const FIRST: u16 = 10_000;
const BLOCK: u16 = 100;
const BLOCKS: u16 = 220;

/// A port that no other test gets.
#[must_use]
pub fn free_port() -> u16 {
    free_ports(1).unwrap()
}

/// The first of so many ports in a row, which no other caller gets. There can be up to 99.
pub fn free_ports(count: u16) -> io::Result<u16> {
    static CLAIMS: Mutex<Claims> = Mutex::new(Claims::NONE);
    CLAIMS.lock().unwrap().take(count)
}

/// The blocks of one process.
struct Claims {
    held: Vec<TcpListener>,
    /// What is left of the newest block.
    left: Range<u16>,
}

impl Claims {
    const NONE: Self = Self {
        held: Vec::new(),
        left: 0..0,
    };

    fn take(&mut self, count: u16) -> io::Result<u16> {
        assert!(count < BLOCK, "{count} ports do not fit into a block");
        loop {
            if self.left.len() < usize::from(count) {
                self.claim()?;
            }
            let first = self.left.start;
            self.left.start += count;
            // Other programs know nothing of blocks.
            if (first..first + count).all(|port| listen(port).is_ok()) {
                return Ok(first);
            }
        }
    }

    fn claim(&mut self) -> io::Result<()> {
        // Each process begins elsewhere, so that its servers hear nothing of clients that an earlier one has left behind.
        let begin = u16::try_from(std::process::id() % u32::from(BLOCKS)).unwrap();
        for step in 0..BLOCKS {
            let first = FIRST + (begin + step) % BLOCKS * BLOCK;
            if let Ok(listener) = listen(first) {
                self.held.push(listener);
                self.left = first + 1..first + BLOCK;
                return Ok(());
            }
        }
        let end = FIRST + BLOCKS * BLOCK;
        Err(io::Error::other(format!(
            "no ports are left between {FIRST} and {end}"
        )))
    }
}

fn listen(port: u16) -> io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

/// The first of the ports that `holdfast dev` needs.
pub fn free_base_port() -> u16 {
    free_ports(30).unwrap()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_processes_never_get_the_same_port() {
        let (mut processes, mut given) = ([Claims::NONE; 2], BTreeSet::new());
        for count in [1, 30, 1, 99, 7].repeat(3) {
            for process in &mut processes {
                let first = process.take(count).unwrap();
                assert!((first..first + count).all(|port| given.insert(port)));
            }
        }
    }

    #[test]
    fn a_port_of_another_program_is_left_out() {
        let mut claims = Claims::NONE;
        let next = claims.take(1).unwrap() + 1;
        let _other = listen(next);
        assert_ne!(claims.take(1).unwrap(), next);
    }
}
