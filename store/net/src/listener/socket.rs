//! TCP and Unix listening sockets that accept TLS, plaintext, or both.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream as StdUnixStream};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use rustix::net::RecvFlags;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

/// A connection, before any handshake.
pub(super) type RawStream = Either<TcpStream, UnixStream>;

/// The listen backlog. A client that overflows it waits for a second or longer.
const BACKLOG: i32 = 4096;

/// The address that is reported for Unix sockets.
const UNIX_PEER_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The schemes that a socket accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AllowedSchemes {
    /// Plaintext HTTP.
    pub plain: bool,
    /// HTTP over TLS.
    pub tls: bool,
}

/// The address of a bound socket, and the schemes that it accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundAddress {
    /// The socket address. For a Unix socket, this is loopback with port 0.
    pub address: SocketAddr,
    /// The path of a Unix socket.
    pub path: Option<PathBuf>,
    /// The accepted schemes.
    pub schemes: AllowedSchemes,
}

impl fmt::Display for BoundAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "{}", path.display()),
            None => write!(f, "{}", self.address),
        }
    }
}

/// A bound socket, for [`super::Listeners::start`].
pub struct Socket {
    listener: Listener,
    pub(super) bound: BoundAddress,
}

enum Listener {
    Tcp(std::net::TcpListener),
    Unix(StdUnixListener, SocketFile),
}

/// The file of a Unix socket. It is removed on drop.
pub(super) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may have been removed already.
        let _ = fs::remove_file(&self.0);
    }
}

impl Socket {
    /// Binds `address`, or a Unix socket if `path` is given. No scheme is allowed yet.
    pub fn bind(address: SocketAddr, path: Option<&Path>) -> io::Result<Self> {
        let (listener, address) = match path {
            None => {
                let socket = std::net::TcpListener::bind(address)?;
                // The standard library sets a backlog of 128.
                rustix::net::listen(&socket, BACKLOG)?;
                socket.set_nonblocking(true)?;
                let address = socket.local_addr()?;
                (Listener::Tcp(socket), address)
            }
            Some(path) => {
                let socket = bind_unix(path)?;
                socket.set_nonblocking(true)?;
                (
                    Listener::Unix(socket, SocketFile(path.to_owned())),
                    UNIX_PEER_ADDRESS,
                )
            }
        };
        Ok(Self {
            listener,
            bound: BoundAddress {
                address,
                path: path.map(Path::to_owned),
                schemes: AllowedSchemes::default(),
            },
        })
    }

    /// Additionally allows TLS, or plaintext if `is_secure` is false.
    pub fn allow_scheme(&mut self, is_secure: bool) {
        let schemes = &mut self.bound.schemes;
        if is_secure {
            schemes.tls = true;
        } else {
            schemes.plain = true;
        }
    }

    /// Returns the bound address.
    pub fn bound(&self) -> &BoundAddress {
        &self.bound
    }

    /// Registers the socket with the current runtime.
    pub(super) fn listen(self) -> io::Result<Listening> {
        Ok(match self.listener {
            Listener::Tcp(socket) => Listening::Tcp(TcpListener::from_std(socket)?),
            Listener::Unix(socket, file) => Listening::Unix {
                socket: UnixListener::from_std(socket)?,
                _file: file,
            },
        })
    }
}

/// Binds a Unix socket. A stale socket file is replaced, unless a process still listens on it.
fn bind_unix(path: &Path) -> io::Result<StdUnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    if is_socket {
        if StdUnixStream::connect(path).is_ok() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        fs::remove_file(path)?;
    }
    StdUnixListener::bind(path)
}

/// A socket that is registered with a runtime.
pub(super) enum Listening {
    Tcp(TcpListener),
    Unix {
        socket: UnixListener,
        _file: SocketFile,
    },
}

impl Listening {
    pub(super) async fn accept(&self) -> io::Result<(RawStream, SocketAddr)> {
        Ok(match self {
            Self::Tcp(socket) => {
                let (stream, address) = socket.accept().await?;
                (Either::Left(stream), address)
            }
            Self::Unix { socket, .. } => {
                (Either::Right(socket.accept().await?.0), UNIX_PEER_ADDRESS)
            }
        })
    }
}

/// A connection that is moving between runtimes. A tokio stream belongs to the reactor that registered it.
pub(super) enum DetachedStream {
    Tcp(std::net::TcpStream),
    Unix(StdUnixStream),
}

impl DetachedStream {
    /// Deregisters a connection from its runtime.
    pub(super) fn new(stream: RawStream) -> io::Result<Self> {
        Ok(match stream {
            Either::Left(stream) => {
                stream.set_nodelay(true)?;
                Self::Tcp(stream.into_std()?)
            }
            Either::Right(stream) => Self::Unix(stream.into_std()?),
        })
    }

    /// Registers the connection with the current runtime.
    pub(super) fn attach(self) -> io::Result<RawStream> {
        Ok(match self {
            Self::Tcp(stream) => Either::Left(TcpStream::from_std(stream)?),
            Self::Unix(stream) => Either::Right(UnixStream::from_std(stream)?),
        })
    }
}

/// Reads the first bytes of a connection without consuming them. Returns their number.
pub(super) async fn peek(stream: &RawStream, first: &mut [u8]) -> io::Result<usize> {
    let stream = match stream {
        Either::Left(stream) => return stream.peek(first).await,
        Either::Right(stream) => stream,
    };
    loop {
        stream.readable().await?;
        let peeked = stream.try_io(Interest::READABLE, || {
            let (_, length) = rustix::net::recv(stream, &mut *first, RecvFlags::PEEK)?;
            Ok(length)
        });
        match peeked {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            peeked => return peeked,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_unix_socket_file_is_replaced_but_not_one_in_use() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let first = Socket::bind(UNIX_PEER_ADDRESS, Some(&path)).unwrap();
        let error = Socket::bind(UNIX_PEER_ADDRESS, Some(&path)).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        drop(first);
        assert!(!path.exists());
        // As after a kill: the file remains, but no process listens on it.
        drop(StdUnixListener::bind(&path).unwrap());
        assert!(path.exists());
        drop(Socket::bind(UNIX_PEER_ADDRESS, Some(&path)).unwrap());
        fs::write(&path, "something else").unwrap();
        assert!(Socket::bind(UNIX_PEER_ADDRESS, Some(&path)).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"something else");
    }
}
