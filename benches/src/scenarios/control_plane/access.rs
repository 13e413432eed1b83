//! Measures the per-request cost of RBAC and tokens, and how one user's request flood affects another user.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};

use super::SERVERS;
use super::api::{ApiClient, ApiRequest};
use super::objects::{RequestFactory, costs};
use super::setup::{ControlPlane, Setup, SetupArgs};
use crate::args::{self, Invocation};
use crate::console::note;
use crate::report::{Layout, Measurement, OutputArgs, Report};
use crate::servers::Certificates;
use crate::wire::{self, Endpoint};

/// Options of `access`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each request is measured
    #[arg(long, value_name = "N", default_value = "51", value_parser = args::at_least::<u32>(1))]
    rounds: u32,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const ADMIN: &str = "get as an administrator, us";
const ROLES: &str = "overhead of RBAC with 1,000 bindings, us";
const HEADER: &str = "overhead of receiving a token, us";
const TOKEN: &str = "overhead of verifying the token, us";
const BASELINE: &str = "p99 of a get without load, ms";
const FLOOD_REQUESTS: [(&str, &str); 2] = [("gets", "/m0"), ("lists", "")];

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const BINDINGS: usize = 1000;

/// The flood's concurrent requests, and how long the other user measures its latency.
const FLOOD_CONCURRENCY: usize = 1000;
const PROBE_DURATION: Duration = Duration::from_secs(3);

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let rounds = args.rounds;
    let (setup, environment) = Setup::new(&args.setup, None)?;
    let mut measurements = Vec::new();
    for server in args.setup.servers() {
        let mut record = |row: &str, value: f64| {
            note!("{server}: {row}: {value:.2}");
            measurements.push(Measurement::single(row, server, value));
        };
        setup.run(server, |plane| {
            measure(plane, &setup.certificates, rounds, &mut record)
        })?;
    }
    let mut report = Report::new(environment);
    report.add_paragraph(format!(
        "Times in us are server CPU time per request; `kube-apiserver` includes its etcd. A flood is a service account \
         that keeps {FLOOD_CONCURRENCY} requests in flight, and retries immediately after a 429. A list has 500 \
         objects of 1 KiB. Values are medians \
         of {rounds} rounds."
    ));
    report.add_table(Layout::single_metric("request", &SERVERS).table(&measurements));
    report.publish(&args.output, invocation, &measurements)
}

/// Creates the ConfigMaps and role bindings, and returns a service account's bearer token.
fn prepare(api: &mut ApiClient) -> Result<String> {
    for number in 0..500 {
        api.create(CONFIG_MAPS, &json!({ "metadata": { "name": format!("m{number}") }, "data": { "a": "x".repeat(700) } }))?;
    }
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
    let rule = json!({ "verbs": ["get", "list"], "apiGroups": [""], "resources": ["configmaps"] });
    api.create(
        &format!("{rbac}/roles"),
        &json!({ "metadata": { "name": "reader" }, "rules": [rule] }),
    )?;
    for number in 0..BINDINGS {
        let subject = match number {
            0 => json!({ "kind": "User", "name": Certificates::USER }),
            1 => json!({ "kind": "ServiceAccount", "name": "robot" }),
            _ => json!({ "kind": "User", "name": format!("u{number}") }),
        };
        let binding = json!({ "metadata": { "name": format!("b{number}") }, "roleRef": { "kind": "Role", "name": "reader" }, "subjects": [subject] });
        api.create(&format!("{rbac}/rolebindings"), &binding)?;
    }
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    api.create(accounts, &json!({ "metadata": { "name": "robot" } }))?;
    let response: Value = serde_json::from_slice(&api.call(ApiRequest::new(
        Method::POST,
        format!("{accounts}/robot/token"),
        &json!({}),
    ))?)?;
    Ok(format!(
        "Bearer {}",
        response["status"]["token"].as_str().context("no token")?
    ))
}

fn measure(
    plane: &mut ControlPlane,
    certificates: &Certificates,
    rounds: u32,
    record: &mut dyn FnMut(&str, f64),
) -> Result<()> {
    let token = prepare(&mut plane.api)?.parse::<http::HeaderValue>()?;
    plane.settle(Duration::from_secs(2))?;
    let [user, anonymous] = certificates.unprivileged(plane.api.endpoint);
    let (mut user, account) = (ApiClient::new(user)?, ApiClient::new(anonymous)?);
    let with_token = |call| ApiRequest {
        token: Some(token.clone()),
        ..call
    };
    let get = |client, _, _: &str| ApiRequest::get(format!("{CONFIG_MAPS}/m{client}"));
    let get_with_token = |client, number, version: &str| with_token(get(client, number, version));
    let variants: [(_, RequestFactory<'_>); 4] = [
        (&plane.api, &get),
        (&user, &get),
        // With a valid client certificate, the server ignores the token.
        (&user, &get_with_token),
        (&account, &get_with_token),
    ];
    for _ in 0..rounds {
        let [admin, by_role, unchecked, checked] = costs(plane, &variants)?[..] else {
            unreachable!("there is one cost per variant");
        };
        record(ADMIN, admin);
        record(ROLES, by_role - admin);
        record(HEADER, unchecked - by_role);
        record(TOKEN, checked - unchecked);
    }
    for _ in 0..rounds.min(3) {
        record(BASELINE, probe(&mut user)?);
        for (name, suffix) in FLOOD_REQUESTS {
            let is_done = AtomicBool::new(false);
            let call = || with_token(ApiRequest::get(format!("{CONFIG_MAPS}{suffix}")));
            let (latency, rejected) = std::thread::scope(|scope| {
                let flood = scope.spawn(|| flood(anonymous, &call, &is_done));
                std::thread::sleep(Duration::from_secs(1));
                let latency = probe(&mut user);
                is_done.store(true, Ordering::Relaxed);
                (
                    latency,
                    flood
                        .join()
                        .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                )
            });
            record(
                &format!("p99 of a get during a flood of {name}, ms"),
                latency?,
            );
            record(&format!("rejected {name}"), rejected?);
            plane.settle(Duration::from_secs(2))?;
        }
    }
    Ok(())
}

/// Returns the p99 latency of sequential gets, in milliseconds.
fn probe(api: &mut ApiClient) -> Result<f64> {
    let (end, mut latencies) = (Instant::now() + PROBE_DURATION, Vec::new());
    while Instant::now() < end {
        let begin = Instant::now();
        api.call(ApiRequest::get(format!("{CONFIG_MAPS}/m0")))?;
        latencies.push(begin.elapsed());
        std::thread::sleep(Duration::from_millis(2));
    }
    latencies.sort();
    Ok(latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3)
}

/// Floods the server until `is_done` is set, and returns the number of rejected requests.
fn flood(endpoint: Endpoint, call: &dyn Fn() -> ApiRequest, is_done: &AtomicBool) -> Result<f64> {
    let rejected = std::cell::Cell::new(0.0);
    let client = async |mut channel| {
        loop {
            if call().send(endpoint, &mut channel).await.is_err() {
                rejected.set(rejected.get() + 1.0);
                tokio::task::yield_now().await;
            }
        }
    };
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(async {
            // kube-apiserver allows 100 concurrent streams per connection.
            let mut clients = Vec::new();
            for _ in 0..FLOOD_CONCURRENCY / 100 {
                let channel = wire::connect(endpoint).await?;
                clients.extend((0..100).map(|_| client(channel.clone())));
            }
            let mut all = join_all(clients);
            while !is_done.load(Ordering::Relaxed) {
                let _: Result<Vec<()>, _> =
                    tokio::time::timeout(Duration::from_millis(100), &mut all).await;
            }
            Ok(rejected.get())
        })
}
