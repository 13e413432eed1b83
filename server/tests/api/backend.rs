//! A scripted HTTP/1.1 server, with and without TLS, that stands in for a kubelet, a pod or an extension API server.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use holdfast_net::tls::{ClientAuthMode, Identity, Settings, Tls};
use holdfast_testkit::certificates::CertificateAuthority;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::runtime::Runtime;

/// A request that the server has received.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    /// The method and the path, such as `GET /a?b`.
    pub(crate) line: String,
    headers: Vec<(String, String)>,
    pub(crate) body: String,
    /// Whether the client has presented a trusted certificate.
    pub(crate) is_authenticated: bool,
}

impl Received {
    pub(crate) fn header(&self, name: &str) -> Vec<&str> {
        let named = self.headers.iter().filter(|(other, _)| other == name);
        named.map(|(_, value)| value.as_str()).collect()
    }
}

pub(crate) enum Reply {
    /// The status code, additional header lines, and the body.
    Complete(u16, &'static str, String),
    /// Switches protocols, and echoes the bytes of the client.
    Echo,
    /// Sends a body that never ends.
    Endless,
    Hang,
}

impl Reply {
    pub(crate) fn json(code: u16, body: &Value) -> Self {
        Self::Complete(code, "content-type: application/json\r\n", body.to_string())
    }
}

#[derive(Default)]
pub(crate) struct Activity {
    pub(crate) requests: Mutex<Vec<Received>>,
    pub(crate) connections: AtomicUsize,
    /// The bytes of endless bodies that have been sent.
    pub(crate) sent: AtomicUsize,
}

/// Stops on drop.
pub(crate) struct Backend {
    pub(crate) port: u16,
    /// Has issued `server.crt` and `client.crt`.
    pub(crate) ca: CertificateAuthority,
    pub(crate) activity: Arc<Activity>,
    _runtime: Runtime,
    _dir: TempDir,
}

type Script = dyn Fn(&Received) -> Reply + Send + Sync;

impl Backend {
    pub(crate) fn start(script: impl Fn(&Received) -> Reply + Send + Sync + 'static) -> Self {
        let dir = TempDir::new().unwrap();
        let ca = CertificateAuthority::new(dir.path(), "ca");
        ca.issue("server", &["127.0.0.1", "backend.default.svc"]);
        ca.issue("client", &[]);
        let tls = Tls::open(Settings {
            identity: Some(Identity {
                certificate: ca.file("server.crt").into(),
                key: ca.file("server.key").into(),
            }),
            ca_file: Some(ca.file("ca.crt").into()),
            client_auth: ClientAuthMode::Optional,
            ..Settings::default()
        })
        .unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        let port = listener.local_addr().unwrap().port();
        let activity = Arc::new(Activity::default());
        let shared: (_, Arc<Script>, _) = (tls, Arc::new(script), activity.clone());
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, script, activity) = shared.clone();
                tokio::spawn(async move {
                    activity.connections.fetch_add(1, Ordering::Relaxed);
                    let mut first = [0];
                    let _ = stream.peek(&mut first).await;
                    if first[0].is_ascii_uppercase() {
                        let _ = serve(stream, false, &*script, &activity).await;
                    } else if let Ok(accepted) = tls.accept(stream).await {
                        let is_authenticated = accepted
                            .client_certificate
                            .is_some_and(|presented| presented.is_trusted);
                        let _ = serve(accepted.stream, is_authenticated, &*script, &activity).await;
                    }
                    activity.connections.fetch_sub(1, Ordering::Relaxed);
                });
            }
        });
        Self {
            port,
            ca,
            activity,
            _runtime: runtime,
            _dir: dir,
        }
    }

    /// Returns the requests whose line contains `part`.
    pub(crate) fn received(&self, part: &str) -> Vec<Received> {
        let requests = self.activity.requests.lock().unwrap();
        requests
            .iter()
            .filter(|request| request.line.contains(part))
            .cloned()
            .collect()
    }
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    is_authenticated: bool,
    script: &Script,
    activity: &Activity,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let headers = head.lines().filter_map(|line| line.split_once(": "));
        let mut request = Received {
            line: head.split_once(" HTTP/").unwrap().0.to_owned(),
            headers: headers
                .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
                .collect(),
            body: String::new(),
            is_authenticated,
        };
        let length = request
            .header("content-length")
            .first()
            .map_or(0, |length| length.parse().unwrap());
        (&mut stream)
            .take(length)
            .read_to_string(&mut request.body)
            .await?;
        activity.requests.lock().unwrap().push(request.clone());
        match script(&request) {
            Reply::Complete(code, headers, body) => {
                let response = format!(
                    "HTTP/1.1 {code} X\r\n{headers}content-length: {}\r\n\r\n{body}",
                    body.len()
                );
                stream.write_all(response.as_bytes()).await?;
                stream.flush().await?;
            }
            Reply::Echo => {
                stream
                    .write_all(
                        b"HTTP/1.1 101 X\r\nconnection: Upgrade\r\nupgrade: SPDY/3.1\r\n\r\n",
                    )
                    .await?;
                let (mut reader, mut writer) = tokio::io::split(stream);
                return tokio::io::copy(&mut reader, &mut writer).await.map(drop);
            }
            Reply::Endless => {
                stream.write_all(b"HTTP/1.1 200 X\r\n\r\n").await?;
                loop {
                    activity
                        .sent
                        .fetch_add(stream.write(&[b'a'; 16 * 1024]).await?, Ordering::Relaxed);
                }
            }
            Reply::Hang => return stream.read_u8().await.map(drop),
        }
    }
}
