//! What roles and tokens add to a request of a Kubernetes API, and what one user's flood does to another user.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};

use super::SERVERS;
use super::api::{Api, Call};
use super::objects::{Calls, costs};
use super::plane::{Plane, Setup, SetupArgs};
use crate::cli::{self, Invocation};
use crate::console::note;
use crate::report::{Found, Layout, OutputArgs, Report};
use crate::servers::Certificates;
use crate::wire::{self, Endpoint};

/// Options of `access`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each request is measured
    #[arg(long, value_name = "N", default_value = "51", value_parser = cli::at_least::<u32>(1))]
    rounds: u32,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const ADMIN: &str = "get of an administrator, us";
const ROLES: &str = "a role among 1,000 bindings adds, us";
const HEADER: &str = "to receive a token adds, us";
const TOKEN: &str = "to check it adds, us";
const ALONE: &str = "p99 of a get alone, ms";
const BESIDE: [(&str, &str); 2] = [("gets", "/m0"), ("lists", "")];

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const BINDINGS: usize = 1000;

/// How many requests the flood keeps open, and for how long the other user measures.
const FLOOD: usize = 1000;
const PROBE: Duration = Duration::from_secs(3);

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let rounds = args.rounds;
    let (setup, conditions) = Setup::new(&args.setup, None)?;
    let mut found = Vec::new();
    for server in args.setup.servers() {
        let mut note = |row: &str, value: f64| {
            note!("{server}: {row}: {value:.2}");
            found.push(Found::one(row, server, value));
        };
        setup.run(server, |plane| {
            measure(plane, &setup.certificates, rounds, &mut note)
        })?;
    }
    let mut report = Report::new(conditions);
    report.say(format!(
        "Times in us are the CPU of the server for one request; `kube-apiserver` is that and its etcd. A flood is a service account \
         that keeps {FLOOD} requests open, and asks again at once after a 429. A list has 500 objects of 1 KiB. A figure is the median \
         of {rounds} rounds."
    ));
    report.show(Layout::of_figures("request", &SERVERS).table(&found));
    report.publish(&args.output, invocation, &found)
}

/// Makes the objects and the bindings, and returns the token of a service account.
fn prepare(api: &mut Api) -> Result<String> {
    for number in 0..500 {
        api.create(MAPS, &json!({ "metadata": { "name": format!("m{number}") }, "data": { "a": "x".repeat(700) } }))?;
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
    let answer: Value = serde_json::from_slice(&api.call(Call::new(
        Method::POST,
        format!("{accounts}/robot/token"),
        &json!({}),
    ))?)?;
    Ok(format!(
        "Bearer {}",
        answer["status"]["token"].as_str().context("no token")?
    ))
}

fn measure(
    plane: &mut Plane,
    certificates: &Certificates,
    rounds: u32,
    note: &mut dyn FnMut(&str, f64),
) -> Result<()> {
    let token = prepare(&mut plane.api)?.parse::<http::HeaderValue>()?;
    plane.rest(Duration::from_secs(2))?;
    let [user, stranger] = certificates.others(plane.api.endpoint);
    let (mut user, account) = (Api::new(user)?, Api::new(stranger)?);
    let with_token = |call| Call {
        token: Some(token.clone()),
        ..call
    };
    let get = |client, _, _: &str| Call::get(format!("{MAPS}/m{client}"));
    let get_with_token = |client, number, version: &str| with_token(get(client, number, version));
    let sorts: [(_, Calls<'_>); 4] = [
        (&plane.api, &get),
        (&user, &get),
        // Beside a good certificate, nobody looks at the token.
        (&user, &get_with_token),
        (&account, &get_with_token),
    ];
    for _ in 0..rounds {
        let [admin, by_role, unchecked, checked] = costs(plane, &sorts)?[..] else {
            unreachable!("each sort has its cost");
        };
        note(ADMIN, admin);
        note(ROLES, by_role - admin);
        note(HEADER, unchecked - by_role);
        note(TOKEN, checked - unchecked);
    }
    for _ in 0..rounds.min(3) {
        note(ALONE, probe(&mut user)?);
        for (what, rest) in BESIDE {
            let is_over = AtomicBool::new(false);
            let call = || with_token(Call::get(format!("{MAPS}{rest}")));
            let (latency, refused) = std::thread::scope(|scope| {
                let flood = scope.spawn(|| flood(stranger, &call, &is_over));
                std::thread::sleep(Duration::from_secs(1));
                let latency = probe(&mut user);
                is_over.store(true, Ordering::Relaxed);
                (
                    latency,
                    flood
                        .join()
                        .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                )
            });
            note(&format!("the same beside a flood of {what}, ms"), latency?);
            note(&format!("refusals of these {what}"), refused?);
            plane.rest(Duration::from_secs(2))?;
        }
    }
    Ok(())
}

/// The p99 of gets that are sent one after the other, in milliseconds.
fn probe(api: &mut Api) -> Result<f64> {
    let (end, mut times) = (Instant::now() + PROBE, Vec::new());
    while Instant::now() < end {
        let begin = Instant::now();
        api.call(Call::get(format!("{MAPS}/m0")))?;
        times.push(begin.elapsed());
        std::thread::sleep(Duration::from_millis(2));
    }
    times.sort();
    Ok(times[times.len() * 99 / 100].as_secs_f64() * 1e3)
}

/// Returns how many requests were refused.
fn flood(endpoint: Endpoint, call: &dyn Fn() -> Call, is_over: &AtomicBool) -> Result<f64> {
    let refused = std::cell::Cell::new(0.0);
    let client = async |mut channel| {
        loop {
            if call().send(endpoint, &mut channel).await.is_err() {
                refused.set(refused.get() + 1.0);
                tokio::task::yield_now().await;
            }
        }
    };
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(async {
            // kube-apiserver allows a hundred requests on a connection.
            let mut clients = Vec::new();
            for _ in 0..FLOOD / 100 {
                let channel = wire::connect(endpoint).await?;
                clients.extend((0..100).map(|_| client(channel.clone())));
            }
            let mut all = join_all(clients);
            while !is_over.load(Ordering::Relaxed) {
                let _: Result<Vec<()>, _> =
                    tokio::time::timeout(Duration::from_millis(100), &mut all).await;
            }
            Ok(refused.get())
        })
}
