//! A TCP proxy that partitions the members of a cluster. It needs no privileges and works with TLS, because it finds
//! the source of a connection in `/proc`. The testkit includes this file, so it imports nothing from this crate.
#![allow(unreachable_pub, reason = "the testkit exports it")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

/// How long to wait after `accept` has failed, as for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Finds the member that opened a connection. A scan of `/proc` is slow, so one serves all connections that exist.
#[derive(Default)]
struct Sources {
    /// The process ID of each member.
    pids: BTreeMap<usize, u32>,
    /// The member of each socket, by its local and remote port.
    sockets: BTreeMap<[u16; 2], usize>,
    scanned_at: Option<Instant>,
}

impl Sources {
    fn find(&mut self, ports: [u16; 2], accepted_at: Instant) -> Option<usize> {
        if self.scanned_at <= Some(accepted_at) {
            self.scan();
        }
        self.sockets.get(&ports).copied()
    }

    fn scan(&mut self) {
        self.scanned_at = Some(Instant::now());
        let mut owners = BTreeMap::new();
        for (&member, pid) in &self.pids {
            let files = fs::read_dir(format!("/proc/{pid}/fd"))
                .into_iter()
                .flatten();
            let links = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
            owners.extend(links.map(|link| (link.display().to_string(), member)));
        }
        let port = |address: &str| u16::from_str_radix(address.split_once(':')?.1, 16).ok();
        let parse = |line: &str| {
            let mut fields = line.split_ascii_whitespace();
            let (local, remote, inode) = (fields.nth(1)?, fields.next()?, fields.nth(6)?);
            let member = *owners.get(&format!("socket:[{inode}]"))?;
            Some(([port(local)?, port(remote)?], member))
        };
        let table = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
        self.sockets = table.lines().filter_map(parse).collect();
    }
}

/// Returns whether the data from one member to another is held back. `None` if no link is cut.
type Cuts = Option<Arc<dyn Fn(usize, usize) -> bool + Send + Sync>>;

/// Forwards connections on one thread. Dropping it closes them.
pub struct PartitionProxy {
    runtime: Handle,
    cuts: watch::Sender<Cuts>,
    sources: Arc<Mutex<Sources>>,
    _stop: oneshot::Sender<()>,
}

impl PartitionProxy {
    /// Starts the thread.
    pub fn new() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (stop, stopped) = oneshot::channel();
        let proxy = Self {
            runtime: runtime.handle().clone(),
            cuts: watch::Sender::default(),
            sources: Arc::default(),
            _stop: stop,
        };
        std::thread::spawn(move || runtime.block_on(stopped));
        Ok(proxy)
    }

    /// Listens on `address`, and forwards the connections of other members to `member` at `target`.
    pub fn forward(&self, address: &str, member: usize, target: SocketAddr) -> io::Result<()> {
        let _context = self.runtime.enter();
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let (cuts, sources) = (self.cuts.subscribe(), self.sources.clone());
        self.runtime.spawn(async move {
            loop {
                match listener.accept().await {
                    // An error closes the connection, and its member opens another.
                    Ok((client, _)) => drop(tokio::spawn(relay(
                        client,
                        member,
                        target,
                        cuts.clone(),
                        sources.clone(),
                    ))),
                    Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
                }
            }
        });
        Ok(())
    }

    /// Records the process of a member.
    pub fn set_pid(&self, member: usize, pid: u32) {
        self.sources.lock().pids.insert(member, pid);
    }

    /// Holds back all traffic between these members and the others. Replaces any earlier partition.
    pub fn partition(&self, side: &[usize]) {
        match side.to_vec() {
            side if side.is_empty() => drop(self.cuts.send_replace(None)),
            side => self.cut(move |from, to| side.contains(&from) != side.contains(&to)),
        }
    }

    /// Holds back the data from one member to another wherever `is_cut` says so. Replaces any earlier partition.
    pub fn cut(&self, is_cut: impl Fn(usize, usize) -> bool + Send + Sync + 'static) {
        // Scan first, so that the other connections do not wait for it.
        self.sources.lock().scan();
        self.cuts.send_replace(Some(Arc::new(is_cut)));
    }
}

async fn relay(
    mut client: TcpStream,
    to: usize,
    target: SocketAddr,
    mut cuts: watch::Receiver<Cuts>,
    sources: Arc<Mutex<Sources>>,
) -> io::Result<()> {
    let ports = [client.peer_addr()?.port(), client.local_addr()?.port()];
    let accepted_at = Instant::now();
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let (mut requests, mut responses) = (
        pin!(copy(from_client, to_server)),
        pin!(copy(from_server, to_client)),
    );
    let mut is_open = [true; 2];
    while is_open.contains(&true) {
        let (current, sources) = (cuts.borrow_and_update().clone(), sources.clone());
        let mut is_held = [false; 2];
        if let Some(is_cut) = current {
            let from = tokio::task::spawn_blocking(move || sources.lock().find(ports, accepted_at));
            let from = from.await?.ok_or(io::ErrorKind::NotFound)?;
            is_held = [is_cut(from, to), is_cut(to, from)];
        }
        tokio::select! {
            biased;
            changed = cuts.changed() => changed.map_err(io::Error::other)?,
            copied = &mut requests, if is_open[0] && !is_held[0] => is_open[0] = copied.map(|()| false)?,
            copied = &mut responses, if is_open[1] && !is_held[1] => is_open[1] = copied.map(|()| false)?,
        }
    }
    Ok(())
}

async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    tokio::io::copy(&mut from, &mut to).await?;
    to.shutdown().await
}
