//! Somebody's cluster, perhaps in production: how to reach it, how to go easy on it, and how to leave it as it was.

mod access;
mod ports;
mod pulse;
mod trust;

use std::time::Duration;

use anyhow::{Error, Result, bail, ensure};
use bytes::Bytes;
use clap::builder::NonEmptyStringValueParser;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Op;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as Answered;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, RangeResponse,
    RequestOp, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};

use crate::cli::{self, CLUSTER_HEADING, UsageError};
use crate::console::note;
use crate::load::unary::RANGE;
use crate::report::{count, number};
use crate::stop;
use crate::wire::{Control, Endpoint, range_of};

use pulse::Pulse;

pub(crate) use access::{ConnectionArgs, endpoints};

/// Limits the impact on an existing cluster.
#[derive(clap::Args, Default, PartialEq)]
#[command(next_help_heading = CLUSTER_HEADING)]
pub(crate) struct SafetyArgs {
    /// Prefix of all keys; it must be unused, and the keys are deleted afterwards (default: /holdfast-bench/)
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Abort if a probe read on a separate connection takes longer; 0 disables the probe (default: 1)
    #[arg(long, value_name = "SECONDS", value_parser = cli::seconds)]
    probe_timeout: Option<Duration>,
    /// Only print the expected impact on the cluster
    #[arg(long)]
    dry_run: bool,
}

/// Keys that one request removes. The next one lets others in between.
const REMOVED_AT_ONCE: i64 = 1_000;
/// For writes that were sent when a run ended early.
const SETTLE: Duration = Duration::from_millis(500);
/// No more of the space that a cluster may use is filled than this.
const FULL: f64 = 0.8;
/// Writes a second of a load without a limit, as far as one can tell before.
pub(crate) const UNLIMITED: f64 = 20_000.0;
/// What a revision takes beside its value: the key, numbers, and room in the database's pages.
const REVISION_BYTES: u64 = 150;
const MIB: f64 = (1 << 20) as f64;

/// What a command is going to do to a cluster, at most.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) duration: Duration,
    pub(crate) connections: usize,
    pub(crate) watchers: usize,
    /// What they get in a second, unless nothing limits it.
    pub(crate) events: u64,
    /// Keys that are there at the same time.
    pub(crate) keys: u64,
    pub(crate) writes: u64,
    /// Bytes of all values that are written.
    pub(crate) bytes: u64,
    /// Leases, and how many seconds each lives on without its client.
    pub(crate) leases: Option<(u64, i64)>,
    /// Whether nothing limits the load. Then the figures above assume [`UNLIMITED`].
    pub(crate) is_unlimited: bool,
}

impl Cost {
    /// Adds writes of values of one size: so many a second, for a while.
    pub(crate) fn write(&mut self, rate: f64, duration: Duration, value_size: usize) {
        #[allow(clippy::cast_possible_truncation, reason = "no run writes so much")]
        #[allow(clippy::cast_sign_loss, reason = "rates are not negative")]
        let writes = (rate * duration.as_secs_f64()).ceil() as u64;
        self.fill(writes, value_size);
    }

    /// Adds one write each for so many keys.
    pub(crate) fn fill(&mut self, keys: u64, value_size: usize) {
        self.writes += keys;
        self.bytes += keys * value_size as u64;
    }

    /// What the database grows by until its next compaction.
    fn growth(&self) -> f64 {
        (self.bytes + self.writes * REVISION_BYTES) as f64
    }
}

/// A cluster that was there before.
pub(crate) struct Visit {
    /// Its members as far as they were named, the leader first if it is among them.
    pub(crate) endpoints: Vec<Endpoint>,
    /// Their processes, if all of them are on this machine.
    pub(crate) pids: Vec<u32>,
    /// What it is, in a few words.
    pub(crate) about: String,
    status: StatusResponse,
    prefix: String,
    probe_timeout: Duration,
    is_dry_run: bool,
}

impl Visit {
    /// Asks every member that the flags name how it is.
    pub(crate) fn of(connection: &ConnectionArgs, safety: &SafetyArgs) -> Result<Visit> {
        let prefix = safety
            .prefix
            .as_deref()
            .unwrap_or("/holdfast-bench/")
            .to_owned();
        let probe_timeout = safety.probe_timeout.unwrap_or(Duration::from_secs(1));
        let mut members = Vec::new();
        let named = endpoints(connection)?;
        for endpoint in &named {
            let status = status_of(*endpoint).map_err(|error| {
                let advice = advice(&format!("{error:#}"), endpoint, named.len());
                error.context(format!(
                    "cannot get the status of {} ({advice})",
                    endpoint.url()
                ))
            })?;
            members.push((*endpoint, status));
        }
        let cluster = |status: &StatusResponse| Some(status.header.as_ref()?.cluster_id);
        if let Some((other, _)) = members
            .iter()
            .find(|(_, status)| cluster(status) != cluster(&members[0].1))
        {
            let (first, other) = (members[0].0.url(), other.url());
            let text = format!("--endpoints: {first} and {other} belong to different clusters");
            return Err(UsageError(text).into());
        }
        let leads = |status: &StatusResponse| {
            let own = status.header.as_ref().map(|header| header.member_id);
            own == Some(status.leader)
        };
        members.sort_by_key(|(_, status)| !leads(status));
        let endpoints: Vec<_> = members.iter().map(|(endpoint, _)| *endpoint).collect();
        let (_, status) = members.swap_remove(0);
        let pids = connection.pid.clone();
        Ok(Visit {
            pids: pids.unwrap_or_else(|| processes(&endpoints)),
            about: format!(
                "etcd v3 API {}, {} of its members: {}",
                status.version,
                endpoints.len(),
                endpoints
                    .iter()
                    .map(Endpoint::url)
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
            endpoints,
            status,
            prefix,
            probe_timeout,
            is_dry_run: safety.dry_run,
        })
    }

    /// What the keys of a load begin with.
    pub(crate) fn load_prefix(&self) -> String {
        format!("{}load/", self.prefix)
    }

    /// The key that says that the prefix is taken.
    fn claim_key(&self) -> Bytes {
        format!("{}claim", self.prefix).into()
    }

    /// Says what is going to happen, lets `work` do it, and removes its keys, whatever comes. None if it was only to be
    /// said.
    pub(crate) fn host<T>(
        &self,
        cost: &Cost,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<Option<T>> {
        note!("{}", self.words(cost));
        self.check_space(cost)?;
        if self.is_dry_run {
            return Ok(None);
        }
        self.leave_on_signals()?;
        self.claim()?;
        let pulse = (!self.probe_timeout.is_zero())
            .then(|| Pulse::start(self.endpoints[0], &self.prefix, self.probe_timeout));
        let mut done = pulse.transpose().and_then(|_pulse| work());
        if let Err(error) = done {
            // Some writes may still be on their way.
            std::thread::sleep(SETTLE);
            done = Err(self.name_the_silent(error));
        }
        let mut removed = Ok(());
        for endpoint in &self.endpoints {
            removed = self.remove_keys(*endpoint);
            if removed.is_ok() {
                break;
            }
        }
        if let Err(error) = removed {
            let words = format!(
                "the keys are still there, since no member removes them ({error:#}). When the cluster answers again, {}",
                self.how_to_remove()
            );
            match done {
                Ok(_) => bail!(words),
                Err(_) => note!("holdfast-bench: {words}"),
            }
        }
        done.map(Some)
    }

    /// Adds to an error which members do not answer any more.
    fn name_the_silent(&self, error: Error) -> Error {
        let silent = self.endpoints.iter();
        let silent = silent.filter(|endpoint| status_of(**endpoint).is_err());
        match silent.map(Endpoint::url).collect::<Vec<_>>().join(", ") {
            nobody if nobody.is_empty() => error,
            silent => error.context(format!("no more answers from {silent}")),
        }
    }

    fn words(&self, cost: &Cost) -> String {
        let minutes = cost.duration.as_secs_f64() / 60.0;
        let more = match cost.is_unlimited {
            true => " Nothing limits the load, so it can be more.",
            false => "",
        };
        let watchers = match cost.watchers {
            0 => String::new(),
            watchers => format!(
                " and up to {} watchers, which get up to {} events a second",
                count(watchers as u64),
                count(cost.events)
            ),
        };
        let leases = match cost.leases {
            Some((leases, seconds)) => {
                let leases = count(leases);
                format!(" It makes {leases} leases, which end by themselves within {seconds} s.")
            }
            None => String::new(),
        };
        let probe_timeout = match self.probe_timeout.as_secs_f64() {
            0.0 => String::new(),
            probe_timeout => format!(
                " It stops by itself when a read of somebody else takes longer than {probe_timeout} s."
            ),
        };
        format!(
            "{}; {} MiB of data.\n\
             This takes about {minutes:.1} minutes. It opens {} connections{watchers}. It writes up to {} revisions, so that \
             the database grows by up to {} MiB until its next compaction.{more} All keys (up to {}) are below {}, and are \
             removed at the end, also after Ctrl-C.{leases}{probe_timeout}",
            self.about,
            number(self.status.db_size as f64 / MIB),
            cost.connections,
            count(cost.writes),
            number(cost.growth() / MIB),
            // With the one that takes the prefix.
            count(cost.keys + 1),
            self.prefix,
        )
    }

    /// A cluster without space refuses all writes, so it must not come near that.
    fn check_space(&self, cost: &Cost) -> Result<()> {
        let (used, allowed) = (self.status.db_size as f64, self.status.db_size_quota as f64);
        ensure!(
            allowed <= 0.0 || used + cost.growth() <= FULL * allowed,
            "the cluster may use {} MiB, and would come near that: compact and defragment it, or measure less",
            number(allowed / MIB)
        );
        Ok(())
    }

    /// On Ctrl-C or SIGTERM, ends the load, so that the keys are removed. At the second time, ends at once.
    fn leave_on_signals(&self) -> Result<()> {
        let (how, mut is_second) = (self.how_to_remove(), false);
        stop::on_signals(move || {
            if std::mem::replace(&mut is_second, true) {
                note!("holdfast-bench: some keys may be left; {how}");
                std::process::exit(130);
            }
            stop::request(stop::INTERRUPTED);
            note!("holdfast-bench: removing the keys; press Ctrl-C again to leave them there");
        })
    }

    /// Takes the prefix, unless there are keys already.
    fn claim(&self) -> Result<()> {
        let (key, range_end) = range_of(&self.prefix);
        // A compare of a range without keys is one of a key that does not exist.
        let nothing = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: key.clone(),
            range_end: range_end.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
        };
        let put = PutRequest {
            key: self.claim_key(),
            value: "holdfast-bench measures here, and removes this key at the end".into(),
            ..PutRequest::default()
        };
        let count = |key, range_end| RequestOp {
            request: Some(Op::RequestRange(RangeRequest {
                key,
                range_end,
                count_only: true,
                ..RangeRequest::default()
            })),
        };
        let claim = TxnRequest {
            compare: vec![nothing],
            success: vec![RequestOp {
                request: Some(Op::RequestPut(put)),
            }],
            failure: vec![count(key, range_end), count(self.claim_key(), Bytes::new())],
        };
        let mut control = Control::new(self.endpoints[0])?;
        let answer: TxnResponse = control.fetch("/etcdserverpb.KV/Txn", &claim)?;
        if answer.succeeded {
            return Ok(());
        }
        let found = |place: usize| match answer.responses.get(place)?.response.as_ref()? {
            Answered::ResponseRange(found) => Some(found.count),
            _ => None,
        };
        let whose = match found(1) {
            Some(1) => format!(
                "Somebody else is measuring, or a run was killed: then {}",
                self.how_to_remove()
            ),
            _ => "They are not of this program".to_owned(),
        };
        bail!(
            "below {} there are keys already: {}. --prefix names another place. {whose}",
            self.prefix,
            found(0).unwrap_or_default()
        )
    }

    fn how_to_remove(&self) -> String {
        format!(
            "this removes its keys: etcdctl del --prefix {0}load/; etcdctl del {0}claim",
            self.prefix
        )
    }

    /// Removes what was written. Others may have keys below the same prefix, and keep them.
    fn remove_keys(&self, endpoint: Endpoint) -> Result<()> {
        let mut control = Control::new(endpoint)?;
        let (mut key, range_end) = range_of(&self.load_prefix());
        let first = key.clone();
        loop {
            let list = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                limit: REMOVED_AT_ONCE,
                keys_only: true,
                ..RangeRequest::default()
            };
            let found: RangeResponse = control.fetch(RANGE, &list)?;
            let Some(last) = found.kvs.last() else {
                if key == first {
                    break;
                }
                // A write that was on its way when the load ended may have come since.
                key = first.clone();
                continue;
            };
            let next: Bytes = [&last.key[..], b"\0"].concat().into();
            remove(&mut control, key, next.clone())?;
            key = next;
        }
        remove(&mut control, self.claim_key(), Bytes::new())
    }
}

/// The flag that most likely fixes a failed first request to one of `endpoints` members.
fn advice(error: &str, endpoint: &Endpoint, endpoints: usize) -> &'static str {
    if error.contains("user name is empty") {
        "the cluster requires --user"
    } else if error.contains("CertificateRequired") {
        "the cluster requires --cert and --key"
    } else if error.contains("UnknownIssuer") {
        "--cacert names the cluster's CA"
    } else if endpoint.tls.is_none() {
        "check --endpoints; if the cluster uses TLS, write https://"
    } else if endpoints > 1 {
        "to measure without it, leave it out of --endpoints"
    } else {
        "check --endpoints"
    }
}

/// Asks a member how it is.
fn status_of(endpoint: Endpoint) -> Result<StatusResponse> {
    let path = "/etcdserverpb.Maintenance/Status";
    Control::new(endpoint)?.fetch(path, &StatusRequest::default())
}

/// Removes a range of keys, or one key.
fn remove(control: &mut Control, key: Bytes, range_end: Bytes) -> Result<()> {
    let request = DeleteRangeRequest {
        key,
        range_end,
        ..DeleteRangeRequest::default()
    };
    let _: DeleteRangeResponse = control.fetch("/etcdserverpb.KV/DeleteRange", &request)?;
    Ok(())
}

/// The processes behind all endpoints; none unless all of them are on this machine.
fn processes(endpoints: &[Endpoint]) -> Vec<u32> {
    let found = endpoints
        .iter()
        .map(|endpoint| ports::listener(endpoint.address));
    let mut found: Vec<u32> = found.collect::<Option<_>>().unwrap_or_default();
    found.sort_unstable();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_proto::etcd::etcdserverpb::StatusResponse;

    use super::{Cost, Visit};

    fn visit(megabytes: i64, allowed: i64) -> Visit {
        Visit {
            endpoints: Vec::new(),
            pids: Vec::new(),
            about: "a cluster".to_owned(),
            status: StatusResponse {
                db_size: megabytes << 20,
                db_size_quota: allowed << 20,
                ..StatusResponse::default()
            },
            prefix: "/here/".to_owned(),
            probe_timeout: Duration::from_secs(1),
            is_dry_run: false,
        }
    }

    fn cost(megabytes: u64) -> Cost {
        let mut cost = Cost {
            duration: Duration::from_secs(90),
            keys: 1_000,
            ..Cost::default()
        };
        cost.write(100.0, Duration::from_secs(10), 0);
        cost.bytes = megabytes << 20;
        cost
    }

    #[test]
    fn a_cluster_that_would_come_near_its_quota_is_spared() {
        assert!(visit(700, 1_000).check_space(&cost(90)).is_ok());
        let error = visit(700, 1_000).check_space(&cost(110)).unwrap_err();
        assert!(error.to_string().contains("may use 1,000 MiB"), "{error}");
        // Older versions of etcd do not say what they may use.
        assert!(visit(700, 0).check_space(&cost(110)).is_ok());
    }

    #[test]
    fn the_cost_is_told_in_time_revisions_and_bytes() {
        let words = visit(700, 1_000).words(&cost(90));
        for part in [
            "about 1.5 minutes",
            "up to 1,000 revisions",
            "grows by up to 90.1 MiB",
            "below /here/",
            "longer than 1 s",
        ] {
            assert!(words.contains(part), "{part}: {words}");
        }
        let unlimited = Cost {
            is_unlimited: true,
            ..cost(90)
        };
        let words = visit(700, 1_000).words(&unlimited);
        assert!(words.contains("it can be more"), "{words}");
    }
}
