//! A TCP proxy that delays all data by a fixed time in each direction, without limiting the bandwidth.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The maximum amount of delayed data in one direction of a connection.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
const READ_BYTES: usize = 256 << 10;

/// Forwards connections on one thread. Dropping it closes them.
#[derive(Debug)]
pub struct DelayProxy {
    runtime: Handle,
    delay: Duration,
    _stop: oneshot::Sender<()>,
}

impl DelayProxy {
    pub(super) fn new(delay: Duration) -> io::Result<DelayProxy> {
        let runtime = Builder::new_current_thread().enable_io().build()?;
        let (stop, stopped) = oneshot::channel();
        let proxy = DelayProxy {
            runtime: runtime.handle().clone(),
            delay,
            _stop: stop,
        };
        let thread = std::thread::Builder::new().name("proxy".to_owned());
        thread.spawn(move || runtime.block_on(stopped))?;
        Ok(proxy)
    }

    /// Listens on `address`, and forwards each connection to `target`.
    pub fn forward(&self, address: SocketAddr, target: SocketAddr) -> io::Result<()> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let _context = self.runtime.enter();
        let listener = TcpListener::from_std(listener)?;
        let delay = self.delay;
        self.runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // An error closes both connections, which reports it to both ends.
                tokio::spawn(relay(client, target, delay));
            }
        });
        Ok(())
    }
}

async fn relay(mut client: TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::try_join!(
        copy(from_client, to_server, delay),
        copy(from_server, to_client, delay)
    )?;
    Ok(())
}

/// Copies one direction. An empty chunk stands for the end of the stream.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> io::Result<()> {
    let timer = Timer::new()?;
    let mut chunks = VecDeque::<(Instant, Bytes)>::new();
    let (mut buffer, mut buffered, mut is_open) = (BytesMut::new(), 0, true);
    loop {
        if buffer.capacity() < READ_BYTES / 4 {
            buffer.reserve(READ_BYTES);
        }
        tokio::select! {
            read = from.read_buf(&mut buffer), if is_open && buffered < MAX_BUFFERED_BYTES => {
                is_open = read? > 0;
                buffered += buffer.len();
                if chunks.is_empty() {
                    timer.set(delay)?;
                }
                chunks.push_back((Instant::now() + delay, buffer.split().freeze()));
            }
            expired = timer.expired() => {
                expired?;
                let now = Instant::now();
                let due = chunks.partition_point(|(due, _)| *due <= now);
                for (_, chunk) in chunks.drain(..due) {
                    if chunk.is_empty() {
                        return to.shutdown().await;
                    }
                    buffered -= chunk.len();
                    to.write_all(&chunk).await?;
                }
                if let Some((due, _)) = chunks.front() {
                    timer.set(due.saturating_duration_since(Instant::now()))?;
                }
            }
        }
    }
}

/// A one-shot timer. Those of tokio have a resolution of one millisecond, which is more than some delays.
struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    #[expect(
        deprecated,
        reason = "the replacement is unsafe, and an `OwnedFd` meets its requirements"
    )]
    fn new() -> io::Result<Timer> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        AsyncFd::with_interest(timer, Interest::READABLE).map(Timer)
    }

    fn set(&self, delay: Duration) -> io::Result<()> {
        // Zero would disarm the timer.
        let delay = delay.max(Duration::from_nanos(1));
        let setting = Itimerspec {
            it_interval: Timespec::default(),
            it_value: delay.try_into().map_err(io::Error::other)?,
        };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &setting)?;
        Ok(())
    }

    async fn expired(&self) -> io::Result<()> {
        // The expiration count is not read, because setting the timer resets it.
        self.0.readable().await?.clear_ready();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
    use std::time::{Duration, Instant};

    use super::DelayProxy;
    use crate::free_port;

    #[test]
    fn data_arrives_complete_and_never_early() {
        let delay = Duration::from_millis(20);
        let [address, target] = [(); 2].map(|()| SocketAddr::from(([127, 0, 0, 1], free_port())));
        let listener = TcpListener::bind(target).unwrap();
        let proxy = DelayProxy::new(delay).unwrap();
        proxy.forward(address, target).unwrap();
        let echo = std::thread::spawn(move || {
            let (mut stream, mut data) = (listener.accept().unwrap().0, Vec::new());
            stream.read_to_end(&mut data).unwrap();
            stream.write_all(&data).unwrap();
        });

        let sent: Vec<u8> = (0..300_000_u32).flat_map(u32::to_le_bytes).collect();
        let (begin, mut received) = (Instant::now(), Vec::new());
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(&sent).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        stream.read_to_end(&mut received).unwrap();
        assert!(begin.elapsed() >= 2 * delay);
        assert!(received == sent);
        echo.join().unwrap();
    }
}
