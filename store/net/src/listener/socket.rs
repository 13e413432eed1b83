//! The sockets that connections come to: TCP or unix sockets, whose connections may speak TLS, or do without, or both.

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
pub(super) type Raw = Either<TcpStream, UnixStream>;

/// How many new connections may wait to be accepted. The client of one more waits for a second or longer.
const BACKLOG: i32 = 4096;

/// The other end of a unix socket.
const HERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// What connections may speak.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Speech {
    /// HTTP as it is.
    pub plain: bool,
    /// HTTP over TLS.
    pub tls: bool,
}

/// Where a socket is bound, and what its connections may speak.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bound {
    /// Its address. A unix socket has that of this machine, without a port.
    pub address: SocketAddr,
    /// The file of a unix socket.
    pub path: Option<PathBuf>,
    /// What its connections may speak.
    pub speech: Speech,
}

impl fmt::Display for Bound {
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
    pub(super) bound: Bound,
}

enum Listener {
    Tcp(std::net::TcpListener),
    Unix(StdUnixListener, Name),
}

/// The file of a unix socket. It goes with the socket.
pub(super) struct Name(PathBuf);

impl Drop for Name {
    fn drop(&mut self) {
        // Somebody may have removed it.
        let _ = fs::remove_file(&self.0);
    }
}

impl Socket {
    /// Binds an address, or a unix socket if there is a path. Its connections may not speak anything yet.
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
                (Listener::Unix(socket, Name(path.to_owned())), HERE)
            }
        };
        Ok(Self {
            listener,
            bound: Bound {
                address,
                path: path.map(Path::to_owned),
                speech: Speech::default(),
            },
        })
    }

    /// Lets connections speak TLS, or plain HTTP, beside what they may speak already.
    pub fn admit(&mut self, is_secure: bool) {
        let speech = &mut self.bound.speech;
        if is_secure {
            speech.tls = true;
        } else {
            speech.plain = true;
        }
    }

    /// Where it is bound.
    pub fn bound(&self) -> &Bound {
        &self.bound
    }

    /// Puts the socket on the runtime of the caller.
    pub(super) fn listen(self) -> io::Result<Listening> {
        Ok(match self.listener {
            Listener::Tcp(socket) => Listening::Tcp(TcpListener::from_std(socket)?),
            Listener::Unix(socket, name) => Listening::Unix {
                socket: UnixListener::from_std(socket)?,
                _name: name,
            },
        })
    }
}

/// Binds a unix socket. The file of a former process is replaced, unless somebody still answers there.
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

/// A socket on a runtime.
pub(super) enum Listening {
    Tcp(TcpListener),
    Unix { socket: UnixListener, _name: Name },
}

impl Listening {
    pub(super) async fn accept(&self) -> io::Result<(Raw, SocketAddr)> {
        Ok(match self {
            Self::Tcp(socket) => {
                let (stream, address) = socket.accept().await?;
                (Either::Left(stream), address)
            }
            Self::Unix { socket, .. } => (Either::Right(socket.accept().await?.0), HERE),
        })
    }
}

/// A connection on its way from one runtime to another: it belongs to the reactor that registered it.
pub(super) enum Moving {
    Tcp(std::net::TcpStream),
    Unix(StdUnixStream),
}

impl Moving {
    /// Takes a connection off its runtime.
    pub(super) fn new(stream: Raw) -> io::Result<Self> {
        Ok(match stream {
            Either::Left(stream) => {
                stream.set_nodelay(true)?;
                Self::Tcp(stream.into_std()?)
            }
            Either::Right(stream) => Self::Unix(stream.into_std()?),
        })
    }

    /// Puts the connection on the runtime of the caller.
    pub(super) fn arrive(self) -> io::Result<Raw> {
        Ok(match self {
            Self::Tcp(stream) => Either::Left(TcpStream::from_std(stream)?),
            Self::Unix(stream) => Either::Right(UnixStream::from_std(stream)?),
        })
    }
}

/// The first bytes of a connection, which stay unread. Returns how many there are.
pub(super) async fn peek(stream: &Raw, first: &mut [u8]) -> io::Result<usize> {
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
    fn the_file_of_a_former_unix_socket_is_replaced_but_not_one_in_use() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let first = Socket::bind(HERE, Some(&path)).unwrap();
        let refusal = Socket::bind(HERE, Some(&path)).err().unwrap();
        assert_eq!(refusal.kind(), io::ErrorKind::AddrInUse);
        drop(first);
        assert!(!path.exists());
        // As after a kill: the file stays, and nobody listens.
        drop(StdUnixListener::bind(&path).unwrap());
        assert!(path.exists());
        drop(Socket::bind(HERE, Some(&path)).unwrap());
        fs::write(&path, "something else").unwrap();
        assert!(Socket::bind(HERE, Some(&path)).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"something else");
    }
}
