//! A TCP proxy that partitions the members of a cluster. It needs no privileges and works with TLS, because it finds
//! the source of a connection in `/proc`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::{fs, io};

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

#[derive(Default)]
struct Topology {
    /// The process ID of each member.
    pids: BTreeMap<usize, u32>,
    /// The members on one side of the partition.
    side: Vec<usize>,
}

/// Forwards connections on one thread. Dropping it closes them.
pub(crate) struct PartitionProxy {
    runtime: Handle,
    topology: watch::Sender<Topology>,
    _stop: oneshot::Sender<()>,
}

impl PartitionProxy {
    pub(crate) fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_io().build().unwrap();
        let (stop, stopped) = oneshot::channel();
        let proxy = Self {
            runtime: runtime.handle().clone(),
            topology: watch::Sender::default(),
            _stop: stop,
        };
        std::thread::spawn(move || runtime.block_on(stopped));
        proxy
    }

    /// Listens on `address`, and forwards the connections of other members to `member` at `target`.
    pub(crate) fn forward(&self, address: &str, member: usize, target: SocketAddr) {
        let listener = std::net::TcpListener::bind(address).unwrap();
        listener.set_nonblocking(true).unwrap();
        let topology = self.topology.subscribe();
        self.runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).unwrap();
            while let Ok((client, _)) = listener.accept().await {
                // An error closes the connection, and its member opens another.
                tokio::spawn(relay(client, member, target, topology.clone()));
            }
        });
    }

    pub(crate) fn set_pid(&self, member: usize, pid: u32) {
        self.topology.send_modify(|topology| {
            topology.pids.insert(member, pid);
        });
    }

    pub(crate) fn partition(&self, side: &[usize]) {
        self.topology
            .send_modify(|topology| topology.side = side.to_vec());
    }
}

async fn relay(
    mut client: TcpStream,
    to: usize,
    target: SocketAddr,
    mut topology: watch::Receiver<Topology>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    let from = source(&client, &topology.borrow().pids).ok_or(io::ErrorKind::NotFound)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut copy = pin!(tokio::io::copy_bidirectional(&mut client, &mut server));
    loop {
        let side = topology.borrow_and_update().side.clone();
        tokio::select! {
            biased;
            changed = topology.changed() => changed.map_err(io::Error::other)?,
            copied = &mut copy, if side.contains(&from) == side.contains(&to) => return copied.map(drop),
        }
    }
}

/// Returns the member whose process has the other end of a connection.
fn source(client: &TcpStream, pids: &BTreeMap<usize, u32>) -> Option<usize> {
    let ends = [client.peer_addr().ok()?, client.local_addr().ok()?];
    let [local, remote] = ends.map(|address| format!(":{:04X}", address.port()));
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let socket = sockets
        .lines()
        .filter(|line| line.contains(&local))
        .find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            (fields[1].ends_with(&local) && fields[2].ends_with(&remote))
                .then(|| format!("socket:[{}]", fields[9]))
        })?;
    pids.iter().find_map(|(&member, pid)| {
        let files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
        let mut links = files.filter_map(|file| fs::read_link(file.path()).ok());
        links
            .any(|link| link.as_os_str() == socket.as_str())
            .then_some(member)
    })
}
