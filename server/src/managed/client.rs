//! A client of the cluster API.

use std::time::Duration;

use bytes::Bytes;
use holdfast_net::http_client::HttpClient;
use holdfast_net::tls::{Settings, Tls};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;

use super::files;
use super::protocol::{Failure, PATH, Progress, Request};
use super::token::Token;
use crate::config::Config;
use crate::config::layout::Layout;
use crate::pki::JOIN_SERVER_NAME;
use crate::pki::authority::{certificates, fingerprint};

/// Longer than the few store requests of one call.
const TIMEOUT: Duration = Duration::from_secs(40);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Client {
    http: HttpClient,
    url: String,
}

impl Client {
    fn new(url: &str, settings: Settings) -> Result<Self, Failure> {
        let tls = Tls::open(Settings {
            is_http_1: true,
            ..settings
        });
        let tls = tls.map_err(|error| Failure::conflict(error.to_string()))?;
        Ok(Self {
            // All members have this name, so any address that reaches one works, such as a load balancer's.
            http: HttpClient::new(tls, JOIN_SERVER_NAME),
            url: url.to_owned(),
        })
    }

    /// Returns a client with the administrator's certificate in a data directory.
    pub(crate) fn admin(url: &str, layout: &Layout) -> Result<Self, Failure> {
        let settings = Settings {
            ca_file: Some(layout.etcd_pki().ca_file()),
            ..layout.api_pki().client_settings("admin")
        };
        Self::new(url, settings)
    }

    /// Returns a client that trusts only the CA that the token names. Nothing secret is sent before that.
    pub(crate) async fn pinned(url: &str, token: &Token) -> Result<Self, Failure> {
        let unverified = Settings {
            insecure_skip_verify: true,
            ..Settings::default()
        };
        let bundle: String = Self::new(url, unverified)?.call(&Request::Ca).await.map_err(|failure| match failure.status {
            StatusCode::BAD_GATEWAY => failure,
            // Its message comes from a stranger.
            _ => Failure::conflict(format!("{url} is not a member of a cluster from `holdfast init`; check the address and the port")),
        })?;
        let ca = certificates(&bundle).find(|ca| fingerprint(ca) == token.ca_fingerprint);
        let ca = ca.ok_or_else(|| {
            Failure::conflict(format!(
                "{url} does not have the CA that the token names: it belongs to another cluster or is an impostor, or the \
                 CA has been rotated. The token was not sent. Check the address, and get a new token from a member"
            ))
        })?;
        let settings = Settings {
            ca_bundle: Some(ca.into()),
            ..Settings::default()
        };
        Self::new(url, settings)
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, request: &Request) -> Result<T, Failure> {
        let url = &self.url;
        let body = Bytes::from(serde_json::to_vec(request).expect("all keys are strings"));
        let request =
            http::Request::post(format!("{url}{PATH}")).header(CONTENT_TYPE, "application/json");
        let request = request
            .body(body)
            .map_err(|error| Failure::conflict(format!("invalid URL {url:?}: {error}")))?;
        let exchange = async {
            // Unlike `send`, this never repeats a request.
            let (head, body) = self
                .http
                .forward(request, TIMEOUT)
                .await
                .map_err(|error| error.to_string())?
                .into_parts();
            let body = http_body_util::BodyExt::collect(http_body_util::Limited::new(
                body,
                MAX_RESPONSE_BYTES,
            ));
            let body = tokio::time::timeout(TIMEOUT, body)
                .await
                .map_err(|error| error.to_string())?;
            Ok::<_, String>((
                head.status,
                body.map_err(|error| error.to_string())?.to_bytes(),
            ))
        };
        let (status, body) = exchange.await.map_err(|error| {
            let advice = match error.contains("certificate") {
                true => "it is an impostor, or one of the two clocks is wrong",
                false => "check the address, and that the member is running",
            };
            Failure::new(
                StatusCode::BAD_GATEWAY,
                format!("the request to {url} failed: {error}; {advice}"),
            )
        })?;
        if !status.is_success() {
            return Err(Failure::new(status, String::from_utf8_lossy(&body)));
        }
        serde_json::from_slice(&body)
            .map_err(|error| Failure::conflict(format!("invalid response from {url}: {error}")))
    }
}

/// Reports the progress of a member that has joined, as the other members see it, until it is a voter.
pub(crate) async fn await_promotion(config: &Config, report: impl Fn(&str)) -> Result<(), Failure> {
    let layout = config.layout();
    let state = files::load(&layout).map_err(|error| Failure::conflict(error.to_string()))?;
    let clients = state
        .members
        .values()
        .map(|member| Client::admin(&member.api_url, &layout));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    let request = Request::Progress {
        peer_url: config.store.initial_advertise_peer_urls[0].clone(),
    };
    let mut last = String::new();
    for client in clients.iter().cycle() {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let message = match client.call(&request).await {
            Ok(Progress {
                is_learner: false, ..
            }) => break,
            Ok(Progress {
                matched_index,
                leader_index,
                ..
            }) => {
                format!("catching up as a learner: {matched_index} of {leader_index} log entries")
            }
            // A member that was replaced may still be listed.
            Err(failure) if failure.status == StatusCode::BAD_GATEWAY => continue,
            Err(failure) => failure.message,
        };
        if message != last {
            report(&message);
            last = message;
        }
    }
    Ok(())
}
