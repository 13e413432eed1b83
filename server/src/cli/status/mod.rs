//! `holdfast status`: queries the members of a cluster and prints their health.

mod report;

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_net::dialer::Dialer;
use holdfast_net::tls::Tls;
use holdfast_proto::etcd::etcdserverpb::{Member, StatusResponse};

pub(crate) use self::report::size;
use self::report::{Report, Row};
use super::connect::ConnectArgs;
use crate::config::syntax;
use crate::probe::{Endpoint, EndpointError};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Show the health of a Holdfast or etcd cluster
///
/// Prints a row for each member:
///
///   NAME, ID    the member
///   ENDPOINT    the address that was queried
///   ROLE        leader, follower, learner, or unreachable (see ERRORS)
///   TERM        the Raft term
///   INDEX       the member's commit index
///   APPLIED     the member's applied index
///   LAG         the number of entries between the leader's INDEX and the member's APPLIED
///   SIZE        the size of the database on disk
///   IN USE      the size without the space that defragmentation would free
///   ETCD        the etcd version that the member is compatible with
///   HOLDFAST    the member's Holdfast version, unless it is an etcd
///   LEVEL       the cluster's feature level, which can rise once all members are upgraded
///   ERRORS      alarms, or the reason that the member is unreachable or not ready
///
/// The exit code is 0 if all members respond without errors and a majority agrees on the leader, otherwise 1.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    /// Get the member list from the endpoints, then query all members. The default for a member from init or join
    #[arg(long)]
    cluster: bool,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
    /// Wait up to this long until the cluster is healthy, as between the restarts of two members
    #[arg(long, value_parser = parse_timeout)]
    wait: Option<Duration>,
    /// The timeout of each request
    #[arg(long, default_value = "3s", value_parser = parse_timeout)]
    timeout: Duration,
}

fn parse_timeout(value: &str) -> Result<Duration, &'static str> {
    let timeout = syntax::parse_duration(value).filter(|timeout| !timeout.is_zero());
    timeout.ok_or("expected a duration greater than 0, such as 500ms or 10s")
}

/// Prints the status of the endpoints. The exit code indicates whether the cluster is healthy.
pub(super) fn run(args: &StatusArgs) -> Result<ExitCode, clap::Error> {
    let (urls, tls) = args.connect.resolve()?;
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .and_then(|runtime| {
            let tls = tls.map(Tls::open).transpose()?;
            Ok(runtime.block_on(poll(args, &urls, &Dialer::new(tls))))
        });
    let report = match result {
        Ok(report) => report,
        Err(error) => {
            let _ = writeln!(io::stderr(), "holdfast status: {error}");
            return Ok(ExitCode::FAILURE);
        }
    };
    let text = if args.json {
        report.json()
    } else {
        report.text()
    };
    Ok(match io::stdout().write_all(text.as_bytes()) {
        Ok(()) if report.is_healthy() => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

/// Queries the members once, or as long as `--wait` says.
async fn poll(args: &StatusArgs, urls: &[String], dialer: &Dialer) -> Report {
    let began = Instant::now();
    loop {
        let report = query_all(args, urls, dialer).await;
        if report.is_healthy() || args.wait.is_none_or(|wait| began.elapsed() >= wait) {
            return report;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn query_all(args: &StatusArgs, urls: &[String], dialer: &Dialer) -> Report {
    let endpoint = |url: &String| Endpoint::new(url, dialer, args.timeout);
    let mut endpoints: Vec<Endpoint> = urls.iter().map(endpoint).collect();
    let mut not_started_rows = Vec::new();
    if args.cluster || args.connect.local_member().is_some() {
        // If no endpoint returns the member list, their own rows show the errors.
        if let Some(mut members) = list_members(&mut endpoints).await {
            // Members are listed by ID, which is not a useful order for display.
            members.sort_by(|a, b| a.name.cmp(&b.name));
            let urls = members.iter().flat_map(|member| &member.client_urls);
            endpoints = urls.map(endpoint).collect();
            let unknown = members
                .iter()
                .filter(|member| member.client_urls.is_empty());
            not_started_rows = unknown.map(Row::not_started).collect();
        }
    }
    let responses = join_all(endpoints.iter_mut().map(query)).await;
    let mut members: Vec<Member> = Vec::new();
    let mut rows = Vec::new();
    for (endpoint, (status, listed)) in endpoints.iter().zip(responses) {
        for member in listed {
            if members.iter().all(|known| known.id != member.id) {
                members.push(member);
            }
        }
        rows.push(Row::new(endpoint.address(), status));
    }
    rows.extend(not_started_rows);
    Report::new(rows, members)
}

async fn list_members(endpoints: &mut [Endpoint]) -> Option<Vec<Member>> {
    let listed = join_all(endpoints.iter_mut().map(Endpoint::members)).await;
    listed.into_iter().find_map(Result::ok)
}

/// Requests an endpoint's status and member list.
async fn query(endpoint: &mut Endpoint) -> (Result<StatusResponse, EndpointError>, Vec<Member>) {
    let status = endpoint.status().await;
    let members = match &status {
        // Names are optional here.
        Ok(_) => endpoint.members().await.unwrap_or_default(),
        Err(_) => Vec::new(),
    };
    (status, members)
}

#[cfg(test)]
mod tests {
    use crate::cli::Command;
    use crate::cli::tests::parse_command;

    #[test]
    fn endpoints_use_tls_if_their_scheme_is_https_or_certificates_are_given() {
        for (flags, expected, has_tls) in [
            ("", "http://127.0.0.1:2379", false),
            (
                "--endpoints http://a:1,[::1]:2/",
                "http://a:1,http://[::1]:2",
                false,
            ),
            ("--endpoints https://a:1", "https://a:1", true),
            ("--endpoints a:1 --cacert /ca.pem", "https://a:1", true),
            (
                "--endpoints a:1,http://b:1 --cert /c.pem --key /k.pem",
                "https://a:1,http://b:1",
                true,
            ),
            (
                "--endpoints http://a:1 --cacert /ca.pem",
                "http://a:1",
                false,
            ),
        ] {
            let Ok(Command::Status(args)) =
                parse_command(&format!("status --cluster --json {flags}"))
            else {
                panic!("{flags}")
            };
            assert!(args.cluster && args.json);
            let (urls, tls) = args.connect.resolve().unwrap();
            assert_eq!((&*urls.join(","), tls.is_some()), (expected, has_tls));
        }
    }
}
