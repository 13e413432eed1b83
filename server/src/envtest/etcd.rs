//! The placeholder for envtest's etcd. `kube-apiserver` keeps the objects itself, so this only answers `/health`.

use std::convert::Infallible;
use std::io::{self, Write as _};

use holdfast_api::error_chain;
use holdfast_net::url::ListenUrl;
use http::{Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use super::{Flags, find_flag, runtime, wants_help};

const HELP: &str = "This etcd is a placeholder from `holdfast envtest`. It answers only /health on --listen-client-urls.\n";

/// Serves until the process is terminated.
pub(super) fn run(flags: &Flags) -> Result<(), String> {
    if wants_help(flags) || find_flag(flags, "version").is_some() {
        return io::stdout()
            .write_all(HELP.as_bytes())
            .map_err(|error| error.to_string());
    }
    let urls = find_flag(flags, "listen-client-urls").unwrap_or("http://localhost:2379");
    let url = urls.split(',').next().unwrap_or_default();
    ListenUrl::parse(url)?;
    let address = url
        .strip_prefix("http://")
        .ok_or("--listen-client-urls must use http")?;
    let served = runtime()?.block_on(serve(address));
    served.map_err(|error| format!("cannot serve {url}: {}", error_chain(&error)))
}

async fn serve(address: &str) -> io::Result<()> {
    let listener = TcpListener::bind(address).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let respond = service_fn(async |request: http::Request<_>| {
            let (status, body) = match request.uri().path() {
                "/health" => (StatusCode::OK, r#"{"health":"true","reason":""}"#),
                _ => (StatusCode::NOT_FOUND, HELP),
            };
            let mut response = Response::new(body.to_owned());
            *response.status_mut() = status;
            Ok::<_, Infallible>(response)
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), respond));
    }
}
