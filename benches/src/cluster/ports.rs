//! Finds the process that listens on a local port, so that its CPU time can be measured.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;

/// Returns the ID of the process that listens on `address`, or `None` if the address is remote or the match is
/// ambiguous.
pub(super) fn listener(address: SocketAddr) -> Option<u32> {
    // Only local addresses can be bound.
    UdpSocket::bind((address.ip(), 0)).ok()?;
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).ok());
    let tables = tables.iter().flatten();
    let sockets: Vec<String> = tables
        .flat_map(|table| sockets(table, address.port()))
        .collect();
    let is_listener = |link: PathBuf| {
        let link = link.to_str();
        link.is_some_and(|link| sockets.iter().any(|socket| socket == link))
    };
    let owns_listener = |pid: &u32| {
        let files = fs::read_dir(format!("/proc/{pid}/fd"));
        let mut files = files.into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(is_listener))
    };
    let processes = fs::read_dir("/proc").ok()?.flatten();
    let mut processes = processes
        .filter_map(|process| process.file_name().to_str()?.parse().ok())
        .filter(owns_listener);
    let found = processes.next();
    found.filter(|_| processes.next().is_none())
}

/// Returns the sockets that listen on `port`, named as in `/proc/<pid>/fd`.
fn sockets(table: &str, port: u16) -> impl Iterator<Item = String> {
    let port = format!(":{port:04X}");
    table.lines().filter_map(move |line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        // `0A` is the LISTEN state.
        let listens = fields.get(1)?.ends_with(&port) && *fields.get(3)? == "0A";
        listens.then(|| Some(format!("socket:[{}]", fields.get(9)?)))?
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::listener;

    #[test]
    fn finds_the_process_that_listens_on_a_local_port() {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        assert_eq!(listener(address), Some(std::process::id()));
        drop(socket);
        assert_eq!(listener(address), None);
        // A TEST-NET address, which is never assigned.
        assert_eq!(listener(([192, 0, 2, 1], address.port()).into()), None);
    }
}
