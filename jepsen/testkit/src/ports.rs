//! Allocates ports for test servers.
//!
//! A port is unbound before its server starts and while that server is down, and no other test may take it during that
//! time. Each process therefore claims a block of ports by listening on the first one until it exits, and allocates
//! each of the others only once.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::Mutex;

use tokio::net::TcpSocket;

/// All blocks lie below the ephemeral port range.
const FIRST_PORT: u16 = 10_000;
const BLOCK_SIZE: u16 = 100;
const BLOCK_COUNT: u16 = 220;

/// Returns a port that no other test will get.
#[must_use]
pub fn free_port() -> u16 {
    free_ports(1).unwrap()
}

/// Allocates `count` consecutive ports, at most 99, and returns the first.
pub fn free_ports(count: u16) -> io::Result<u16> {
    static CLAIMS: Mutex<Claims> = Mutex::new(Claims::NONE);
    CLAIMS.lock().unwrap().take(count)
}

/// The blocks that this process has claimed.
struct Claims {
    held: Vec<TcpListener>,
    /// The unallocated ports of the newest block.
    unused: Range<u16>,
}

impl Claims {
    const NONE: Self = Self {
        held: Vec::new(),
        unused: 0..0,
    };

    fn take(&mut self, count: u16) -> io::Result<u16> {
        assert!(count < BLOCK_SIZE, "{count} ports do not fit into a block");
        loop {
            if self.unused.len() < usize::from(count) {
                self.claim()?;
            }
            let first = self.unused.start;
            self.unused.start += count;
            // Other programs may use ports inside a claimed block.
            if (first..first + count).all(is_free) {
                return Ok(first);
            }
        }
    }

    fn claim(&mut self) -> io::Result<()> {
        // Start at a per-process offset, so that clients left over from an earlier process do not reach our servers.
        let begin = u16::try_from(std::process::id() % u32::from(BLOCK_COUNT)).unwrap();
        for step in 0..BLOCK_COUNT {
            let first = FIRST_PORT + (begin + step) % BLOCK_COUNT * BLOCK_SIZE;
            if let Ok(listener) = listen(first) {
                self.held.push(listener);
                self.unused = first + 1..first + BLOCK_SIZE;
                return Ok(());
            }
        }
        let end = FIRST_PORT + BLOCK_COUNT * BLOCK_SIZE;
        Err(io::Error::other(format!(
            "no ports are left between {FIRST_PORT} and {end}"
        )))
    }
}

fn listen(port: u16) -> io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

/// Returns whether a server could listen on `port`.
///
/// The probe binds, but must not listen. A child process that another thread is spawning holds a copy of the socket
/// until it calls `exec`, and a listening copy would accept connections meant for the server, or make its bind fail.
fn is_free(port: u16) -> bool {
    let probe = TcpSocket::new_v4().and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())
    });
    probe.is_ok()
}

/// Allocates the port range that `holdfast dev` needs, and returns its first port.
pub fn free_base_port() -> u16 {
    free_ports(30).unwrap()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_processes_never_get_the_same_port() {
        let (mut processes, mut allocated) = ([Claims::NONE; 2], BTreeSet::new());
        for count in [1, 30, 1, 99, 7].repeat(3) {
            for process in &mut processes {
                let first = process.take(count).unwrap();
                assert!((first..first + count).all(|port| allocated.insert(port)));
            }
        }
    }

    #[test]
    fn a_port_in_use_by_another_program_is_skipped() {
        let mut claims = Claims::NONE;
        let next = claims.take(1).unwrap() + 1;
        let _other = listen(next);
        assert_ne!(claims.take(1).unwrap(), next);
    }
}
