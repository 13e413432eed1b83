//! A small HTTPS server that exchanges JSON, used as a webhook or an OIDC issuer.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_net::tls::{Identity, Settings, Tls};
use holdfast_testkit::certificates::CertificateAuthority;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::oneshot;

/// Stops on drop.
pub(crate) struct JsonServer {
    pub(crate) url: String,
    dir: TempDir,
    running: Option<(oneshot::Sender<()>, std::thread::JoinHandle<()>)>,
}

impl JsonServer {
    /// Starts the server. `handler` receives the server's URL, the request path and the request body.
    pub(crate) fn start(
        handler: impl Fn(&str, &str, &Value) -> Value + Send + Sync + 'static,
    ) -> Self {
        Self::start_raw(move |url, path, body| {
            http::Response::new(handler(url, path, body).to_string())
        })
    }

    /// Like [`Self::start`], with control over the whole response. Each call has its own thread, so it may block.
    pub(crate) fn start_raw(
        handler: impl Fn(&str, &str, &Value) -> http::Response<String> + Send + Sync + 'static,
    ) -> Self {
        let dir = TempDir::new().unwrap();
        let ca = CertificateAuthority::new(dir.path(), "ca");
        ca.issue("hook", &["127.0.0.1", "hook.default.svc"]);
        let identity = Identity {
            certificate: ca.file("hook.crt").into(),
            key: ca.file("hook.key").into(),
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
        let shared = Arc::new((url.clone(), handler));
        let service = service_fn(move |request: http::Request<Incoming>| {
            let shared = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = serde_json::from_slice(&body.collect().await.unwrap().to_bytes())
                    .unwrap_or_default();
                let call = move || {
                    shared.1(
                        &shared.0,
                        head.uri.path_and_query().unwrap().as_str(),
                        &body,
                    )
                };
                let response = tokio::task::spawn_blocking(call).await;
                response.map(|response| response.map(|body| Full::new(Bytes::from(body))))
            }
        });
        let (stop, stopped) = oneshot::channel();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, service) = (tls.clone(), service.clone());
                tokio::spawn(async move {
                    let secured = tls.accept(stream).await.ok()?;
                    let stream = TokioIo::new(secured.stream);
                    match secured.is_http2 {
                        true => http2::Builder::new(TokioExecutor::new())
                            .serve_connection(stream, service)
                            .await
                            .ok(),
                        false => http1::Builder::new()
                            .serve_connection(stream, service)
                            .await
                            .ok(),
                    }
                });
            }
        });
        let thread = std::thread::spawn(move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        });
        Self {
            url,
            dir,
            running: Some((stop, thread)),
        }
    }

    /// Returns the server's own PEM-encoded certificate.
    pub(crate) fn certificate_pem(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("hook.crt")).unwrap()
    }

    /// Returns the PEM-encoded CA certificate.
    pub(crate) fn ca_pem(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("ca.crt")).unwrap()
    }
}

impl Drop for JsonServer {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
