//! A small server with TLS that answers JSON with JSON: a webhook, or an issuer of tokens.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_net::tls::{Identity, Settings, Tls};
use holdfast_testkit::certificates::Authority;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::oneshot;

/// It stops when it is dropped.
pub(crate) struct Hook {
    pub(crate) url: String,
    folder: TempDir,
    running: Option<(oneshot::Sender<()>, std::thread::JoinHandle<()>)>,
}

impl Hook {
    /// `answer` gets the server's URL, the path and the body.
    pub(crate) fn start(
        answer: impl Fn(&str, &str, &Value) -> Value + Send + Sync + 'static,
    ) -> Self {
        let folder = TempDir::new().unwrap();
        let authority = Authority::new(folder.path(), "ca");
        authority.issue("hook", &["127.0.0.1"]);
        let identity = Identity {
            certificate: authority.file("hook.crt").into(),
            key: authority.file("hook.key").into(),
        };
        let tls = Tls::open(Settings {
            identity: Some(identity),
            ..Settings::default()
        })
        .unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let shared = Arc::new((url.clone(), answer));
        let service = service_fn(move |request: http::Request<Incoming>| {
            let shared = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = serde_json::from_slice(&body.collect().await.unwrap().to_bytes())
                    .unwrap_or_default();
                let answer = shared.1(&shared.0, &head.uri.to_string(), &body);
                Ok::<_, Infallible>(http::Response::new(Full::new(Bytes::from(
                    answer.to_string(),
                ))))
            }
        });
        let (stop, stopped) = oneshot::channel();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, service) = (tls.clone(), service.clone());
                tokio::spawn(async move {
                    let secured = tls.accept(stream).await.ok()?;
                    http1::Builder::new()
                        .serve_connection(TokioIo::new(secured.stream), service)
                        .await
                        .ok()
                });
            }
        });
        let thread = std::thread::spawn(move || drop(runtime.block_on(stopped)));
        Self {
            url,
            folder,
            running: Some((stop, thread)),
        }
    }

    /// The authority of its certificate, as PEM.
    pub(crate) fn authority(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("ca.crt")).unwrap()
    }
}

impl Drop for Hook {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
