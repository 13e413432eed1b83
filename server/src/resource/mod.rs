//! The resource API: Kubernetes' conventions over HTTP, on the same revisions that etcd's clients see.
//!
//! The API has no state of its own: objects are keys of the store, under kube-apiserver's names, and a resourceVersion
//! is a revision. So any member answers any request. Rules that need neither the store nor HTTP are in the crate
//! `machinery`. The modules here are:
//!
//! - `door`: HTTP in and out; `request`: who asks for what; `reply`: the forms of answers;
//! - `access`: who the user is, whether they may, and who did what;
//! - `read`: get, list and watch; `write`: the one loop for all changes; `strategy`: rules for single kinds;
//! - `objects`: keys, stored bytes and transactions; `live`: what this member serves now;
//! - `keeper`: the leader's background work; `face`: a page for people; `webhook`: calls to other servers.

pub mod access;
mod door;
mod error;
mod face;
mod keeper;
mod live;
mod meta;
mod metrics;
mod objects;
mod pki;
mod read;
mod reply;
mod request;
mod strategy;
mod webhook;
mod write;

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::scheme::kind::{Kind, Kinds};
use holdfast_net::dialer::Dialer;
use holdfast_net::offload::Offload;
use holdfast_store::raft::node::Node;
use rustix::fs::{FileType, Mode, fchmod, fstat};

use self::access::Access;
use self::access::fairness::Fairness;
pub use self::door::Door;
use self::door::{Furnished, LARGE_AT_ONCE, unknown};
use self::face::Face;
pub(crate) use self::keeper::run as look_after;
use self::live::{Live, LiveRights};
use self::objects::Registry;
use self::objects::budget::DecodeBudget;
pub use self::pki::Pki;
use self::read::feed::Feeds;
pub use self::strategy::Network;

/// The kubeconfig's file name in the data folder.
pub const KUBECONFIG: &str = "admin.kubeconfig";

/// Settings of the API.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long the store may take for one call.
    pub request_timeout: Duration,
    /// The largest write, in bytes.
    pub max_request_bytes: usize,
    /// The port that others reach the API by.
    pub port: u16,
    /// A request that takes longer is logged.
    pub slow_request: Duration,
    /// The addresses of services.
    pub services: Network,
    /// The authorities of clients and those of the proxy, as PEM. Other servers of the cluster trust them, too.
    pub authorities: [String; 2],
}

/// The API.
pub struct Api {
    registry: Registry,
    live: Live,
    face: Face,
    feeds: Feeds,
    furnished: Furnished,
    options: Options,
    access: Access,
    rights: LiveRights,
    fairness: Fairness,
    metrics: metrics::ApiMetrics,
    large: Offload,
    decode_budget: DecodeBudget,
}

fn random<const LENGTH: usize>() -> [u8; LENGTH] {
    let mut random = [0; LENGTH];
    for part in random.chunks_mut(8) {
        let fresh = uuid::Uuid::new_v4();
        // Take the last half of the UUID: it has only two fixed bits. The first half has four, in one byte.
        part.copy_from_slice(&fresh.as_bytes()[8..][8 - part.len()..]);
    }
    random
}

/// Prints the kubeconfig from a data folder.
pub fn print_kubeconfig(data_dir: &std::path::Path) -> ExitCode {
    let path = data_dir.join(KUBECONFIG);
    let written = std::fs::read(&path).map_err(|error| {
        format!(
            "cannot read {}: {error}; it is written when a node is started with --listen-api-urls=https://..",
            path.display()
        )
    });
    let printed = written.and_then(|text| {
        // If the shell has made a file for this, others could read the administrator's key in it.
        let out = std::io::stdout();
        if fstat(&out).is_ok_and(|found| FileType::from_raw_mode(found.st_mode).is_file()) {
            // The file may belong to somebody else, who then has decided that.
            let _ = fchmod(&out, Mode::RUSR | Mode::WUSR);
        }
        let printed = std::io::stdout().write_all(&text);
        printed.map_err(|error| error.to_string())
    });
    match printed {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "holdfast kubeconfig: {error}");
            ExitCode::FAILURE
        }
    }
}

impl Api {
    /// The API of a node. `dialer` connects to the client ports of other members.
    pub fn new(node: Node, dialer: Dialer, access: Access, options: Options) -> Self {
        Self {
            metrics: metrics::ApiMetrics::new(&node.metrics().registrar()),
            registry: Registry {
                node,
                timeout: options.request_timeout,
                most_bytes: options.max_request_bytes,
                leases: Arc::default(),
                webhooks: Arc::default(),
            },
            live: Live::new(),
            face: Face::new(dialer),
            feeds: Feeds::default(),
            furnished: Furnished::default(),
            options,
            access,
            rights: LiveRights::new(),
            fairness: Fairness::default(),
            large: Offload::new(LARGE_AT_ONCE),
            decode_budget: DecodeBudget::default(),
        }
    }

    /// Writes the last events of the audit log.
    pub(crate) fn finish(&self) {
        self.access
            .audit
            .iter()
            .for_each(access::audit::Audit::flush);
    }

    /// A kind that ships with the binary.
    fn kind(&self, group: &str, version: &str, plural: &str) -> &'static Arc<Kind> {
        Kinds::builtin()
            .at(group, version, plural)
            .expect("the table has the kinds that the code names")
    }
}

impl Registry {
    /// Seconds since 1970.
    fn now(&self) -> i64 {
        i64::try_from(self.node.wall_ms() / 1000).unwrap_or(i64::MAX)
    }
}
