//! `holdfast join`: adds this machine to a cluster.

use std::net::ToSocketAddrs as _;
use std::time::{Duration, Instant};

use holdfast_net::url::parse_host_port;

use super::setup::MemberArgs;
use super::{Result, block_on, note};
use crate::config::{Config, HAS_KUBERNETES};
use crate::managed::client::Client;
use crate::managed::files;
use crate::managed::protocol::{Failure, Joined, Request};
use crate::managed::token::Token;
use crate::pki::authority::{certificates, fingerprint};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long a join waits for its turn.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Add this machine to a cluster, or replace a dead member
///
/// The member starts as a learner, and is promoted when it has caught up. If the command is
/// interrupted, run it again.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct JoinArgs {
    /// The URL of any member, such as https://10.0.0.1:6443
    #[allow(rustdoc::bare_urls, reason = "this is the help text")]
    url: String,
    /// The token from `holdfast init` or `holdfast token create` [default: $HOLDFAST_TOKEN]
    #[arg(long)]
    token: Option<String>,
    /// First remove the member with this name, which must be down
    #[arg(long, value_name = "NAME")]
    replace: Option<String>,
    #[command(flatten)]
    member: MemberArgs,
}

pub(super) fn run(args: &JoinArgs) -> Result {
    let token = args
        .token
        .clone()
        .or_else(|| std::env::var("HOLDFAST_TOKEN").ok());
    let token: Token = token
        .ok_or("--token is missing; run `holdfast token create` on a member")?
        .parse()?;
    let layout = args.member.layout();
    if layout.is_initialized() {
        let root = files::load(&layout)?.etcd_ca;
        let bundle = root.current.certificate + &root.previous;
        let config = Config::from_data_dir(&layout)?;
        if config.store.is_joining
            && certificates(&bundle).any(|ca| fingerprint(&ca) == token.ca_fingerprint)
        {
            note(&format!(
                "{} has already joined this cluster as {}. If that member was removed, or its data is damaged, delete the \
                 directory and join again.",
                layout.data_dir.display(),
                config.store.name
            ));
            return args.member.start(&config);
        }
    }
    let url = args.url.trim_end_matches('/');
    let host = parse_host_port(url)
        .ok()
        .filter(|_| url.starts_with("https://"));
    let host =
        host.ok_or_else(|| format!("expected a URL such as https://10.0.0.1:6443, found {url:?}"))?;
    let mut addresses = host
        .to_socket_addrs()
        .map_err(|error| format!("cannot resolve {}: {error}", host.0))?;
    let member = args.member.check(addresses.next())?;
    let request = Request::Join {
        token: token.to_string(),
        name: member.name.clone(),
        peer_url: member.peer_url(),
        replace: args.replace.clone(),
        lacks_kubernetes: !HAS_KUBERNETES,
    };
    let joined = block_on(async {
        Ok(join(url, &token, &request)
            .await
            .map_err(|failure| failure.message)?)
    })?;
    if let Some(name) = &args.replace {
        note(&match joined.has_replaced {
            true => format!("Removed member {name}."),
            false => format!(
                "There is no member {name}, or it has already been removed. All other members are running."
            ),
        });
    }
    member.begin()?;
    let settings = member.settings(joined.settings, joined.serves_kubernetes);
    let config = member.write(
        &settings,
        &joined.state,
        joined.encryption_config.as_deref(),
    )?;
    note(&format!(
        "Added member {} as a learner, in {}.",
        member.name,
        layout.data_dir.display()
    ));
    args.member.start(&config)
}

/// Repeats the request while the cluster is busy.
async fn join(url: &str, token: &Token, request: &Request) -> Result<Joined, Failure> {
    let client = Client::pinned(url, token).await?;
    let (started, mut last) = (Instant::now(), String::new());
    loop {
        match client.call(request).await {
            Err(failure) if failure.status == Failure::BUSY && started.elapsed() < TIMEOUT => {
                if failure.message != last {
                    note(&failure.message);
                    last = failure.message;
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}
