//! What single requests cost a Kubernetes API: applies, updates with managed fields and CEL rules, and many CRDs.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::Result;
use http::Method;
use rustix::process::Signal;
use serde_json::{Map, Value, json};

use super::api::{self, Call, DEPLOYMENTS};
use super::plane::{Plane, Setup, SetupArgs};
use super::{HOLDFAST, SERVERS};
use crate::cli::{self, Invocation, reject_if};
use crate::console::note;
use crate::report::{Found, Layout, OutputArgs, Report};
use crate::servers::Server;

/// Options of `objects`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each request is measured
    #[arg(long, value_name = "N", default_value = "21", value_parser = cli::at_least::<u32>(1))]
    rounds: u32,
    /// CRDs to install, with five versions each, on Holdfast only; 0 skips this part (default: 1000)
    #[arg(long, value_name = "N")]
    crds: Option<u32>,
    #[command(flatten)]
    setup: SetupArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const APPLY: &str = "apply of a Deployment, us";
const UPDATE: &str = "update of a Deployment, us";
const UNOWNED: &str = "the same without managed fields, us";
const OWNERS: &str = "managed fields add, %";
const RULES: &str = "update of a custom resource with 20 CEL rules, us";
const INSTALL: &str = "all CRDs are installed after, s";
const MEMORY: &str = "memory with them, MB";
const DISCOVERY: &str = "first discovery after a change, ms";
const OPENAPI: &str = "first index of OpenAPI after a change, ms";

const START: &str = "a restart serves them after, s";

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const RULED: &str = "/apis/ruled.example.com/v1/namespaces/default/k0s";

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let names = args.setup.servers();
    reject_if(
        args.crds.is_some() && !names.contains(&HOLDFAST),
        "--crds only applies to holdfast",
    )?;
    let (rounds, crds) = (args.rounds, args.crds.unwrap_or(1000));
    let (setup, conditions) = Setup::new(&args.setup, None)?;
    let mut found = Vec::new();
    for server in names {
        let mut note = |row: &str, value: f64| {
            note!("{server}: {row}: {value:.1}");
            found.push(Found::one(row, server, value));
        };
        setup.run(server, |plane| {
            prepare(plane)?;
            (0..rounds).try_for_each(|number| round(plane, number, &mut note))
        })?;
        if server == HOLDFAST && crds > 0 {
            setup.run_holdfast(|plane, holdfast| {
                many_definitions(plane, crds, &mut note)?;
                note(START, restart(plane, holdfast)?);
                Ok(())
            })?;
        }
    }
    let mut report = Report::new(conditions);
    report.say(format!(
        "{} clients share one connection with TLS, and each changes an object of its own. Times in us are the CPU of the server for one \
         request; `kube-apiserver` is that and its etcd. A figure is the median of {rounds} rounds. There are {crds} CRDs.",
        api::CLIENTS
    ));
    report.show(Layout::of_figures("request", &SERVERS).table(&found));
    report.publish(&args.output, invocation, &found)
}

/// Makes a call from the number of a client, that of the call, and the `resourceVersion` in the client's last answer.
pub(super) type Calls<'a> = &'a dyn Fn(usize, u32, &str) -> Call;

/// Server CPU for one call of each sort, in microseconds. Each sort runs for half a second. They take several turns, because
/// the speed of a shared machine changes within a second by more than they differ.
///
/// Every other turn has the reverse order. Each flood has a new connection, and the server gives connections to its threads in
/// turn. In a fixed order, a sort would always meet the same thread, and always follow the same other sort.
pub(super) fn costs(plane: &Plane, sorts: &[(&api::Api, Calls<'_>)]) -> Result<Vec<f64>> {
    let turns = if sorts.len() > 1 { 6 } else { 1 };
    let mut sums = vec![(0.0, 0); sorts.len()];
    let mut order: Vec<_> = sorts.iter().zip(&mut sums).collect();
    for _ in 0..turns {
        for ((api, calls), (seconds, count)) in &mut order {
            let before = plane.server_cpu_seconds()?;
            *count += api.flood(Duration::from_millis(500) / turns, calls)?;
            *seconds += plane.server_cpu_seconds()? - before;
        }
        order.reverse();
    }
    Ok(sums
        .iter()
        .map(|(seconds, count)| seconds * 1e6 / f64::from(*count))
        .collect())
}

fn prepare(plane: &mut Plane) -> Result<()> {
    plane.api.create(
        DEFINITIONS,
        &definition("ruled.example.com", 0, 1, &ruled_schema()),
    )?;
    plane.rest(Duration::from_secs(6))?;
    for client in 0..api::CLIENTS {
        for kind in ["owned", "unowned"] {
            plane.api.create(
                DEPLOYMENTS,
                &api::deployment(&format!("{kind}-{client}"), 0),
            )?;
        }
        let mut unowned = api::deployment(&format!("unowned-{client}"), 0);
        unowned["metadata"]["managedFields"] = json!([{}]);
        plane.api.call(Call::new(
            Method::PUT,
            format!("{DEPLOYMENTS}/unowned-{client}"),
            &unowned,
        ))?;
        plane.api.create(RULED, &ruled(client, 0, ""))?;
    }
    Ok(())
}

fn round(plane: &Plane, number: u32, note: &mut dyn FnMut(&str, f64)) -> Result<()> {
    // Each call has another number of replicas, so that it changes its object even if it is the only one of a turn.
    let calls = &Cell::new(1);
    let deployment = |method: Method, kind: &'static str| {
        move |client, _, _: &str| {
            let name = format!("{kind}-{client}");
            Call::new(
                method.clone(),
                format!("{DEPLOYMENTS}/{name}?fieldManager=holdfast-bench"),
                &api::deployment(&name, calls.replace(calls.get() + 1)),
            )
        }
    };
    let cost = |calls: Calls<'_>| anyhow::Ok(costs(plane, &[(&plane.api, calls)])?[0]);
    let applied = deployment(Method::PATCH, "applied");
    note(APPLY, cost(&applied)?);
    let (owned, unowned) = (
        deployment(Method::PUT, "owned"),
        deployment(Method::PUT, "unowned"),
    );
    // The first turn pays for what the applies have left to do. So each sort begins every other round.
    let first = usize::from(number % 2 == 1);
    let mut sorts: [(_, Calls<'_>); 2] = [(&plane.api, &owned), (&plane.api, &unowned)];
    sorts.swap(0, first);
    let both = costs(plane, &sorts)?;
    let (with, without) = (both[first], both[1 - first]);
    note(UPDATE, with);
    note(UNOWNED, without);
    note(OWNERS, (with / without - 1.0) * 100.0);
    let update = |client, number, version: &str| match version {
        "" => Call::get(format!("{RULED}/o{client}")),
        _ => Call::new(
            Method::PUT,
            format!("{RULED}/o{client}"),
            &ruled(client, number, version),
        ),
    };
    note(RULES, cost(&update)?);
    Ok(())
}

fn many_definitions(plane: &mut Plane, count: u32, note: &mut dyn FnMut(&str, f64)) -> Result<()> {
    // About 40 KB, as a provider of Crossplane has them.
    let field = |number| {
        (
            format!("field{number}"),
            json!({ "type": "string", "description": format!("What field {number} is good for. ").repeat(6) }),
        )
    };
    let schema = json!({
        "type": "object", "properties": (0..200).map(field).collect::<Map<_, _>>(),
        "x-kubernetes-validations": [{ "rule": "has(self.field0) || has(self.field1)" }],
    });
    let define = |plane: &mut Plane, number| {
        plane.api.create(
            DEFINITIONS,
            &definition(&format!("g{}.example.com", number / 10), number, 5, &schema),
        )
    };
    let begin = Instant::now();
    (0..count).try_for_each(|number| define(plane, number))?;
    note(INSTALL, begin.elapsed().as_secs_f64());
    for number in count..count + 5 {
        define(plane, number)?;
        let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
        for (row, call) in [
            (
                DISCOVERY,
                Call {
                    accept,
                    ..Call::get("/apis")
                },
            ),
            (OPENAPI, Call::get("/openapi/v3")),
        ] {
            let begin = Instant::now();
            plane.api.call(call)?;
            note(row, begin.elapsed().as_secs_f64() * 1e3);
        }
    }
    note(MEMORY, plane.server_usage()?.rss_kib as f64 * 1024.0 / 1e6);
    Ok(())
}

/// Seconds from the start of the process until it lists a custom kind.
fn restart(plane: &mut Plane, holdfast: &mut Server) -> Result<f64> {
    let pause = || std::thread::sleep(Duration::from_millis(10));
    holdfast.signal(Signal::TERM)?;
    while !holdfast.has_ended()? {
        pause();
    }
    let begin = Instant::now();
    holdfast.spawn_again()?;
    while let Err(error) = plane.api.call(Call::get("/apis/g0.example.com/v1/k0s")) {
        if begin.elapsed() > Duration::from_secs(60) {
            return Err(error);
        }
        pause();
    }
    Ok(begin.elapsed().as_secs_f64())
}

fn definition(group: &str, number: u32, versions: u32, spec: &Value) -> Value {
    let schema = json!({ "openAPIV3Schema": { "type": "object", "properties": { "spec": spec } } });
    let version = |number| json!({ "name": format!("v{number}"), "served": true, "storage": number == 1, "subresources": { "status": {} }, "schema": schema });
    json!({
        "metadata": { "name": format!("k{number}s.{group}") },
        "spec": {
            "group": group, "scope": "Namespaced", "names": { "plural": format!("k{number}s"), "kind": format!("K{number}") },
            "versions": (1..=versions).map(version).collect::<Value>(),
        },
    })
}

/// Five usual rules, four times each.
fn ruled_schema() -> Value {
    let rules = (0..4).flat_map(|number| {
        [
            format!("self.least <= self.count + {number} && self.count <= self.most"),
            format!("!has(self.name) || self.name.matches('^[a-z]{{{number},}}$')"),
            format!("self.name == oldSelf.name || self.count == {number}"),
            format!("self.ports.all(port, port > {number})"),
            format!("self.name in ['web', 'cache', 'other-{number}']"),
        ]
    });
    let number = json!({ "type": "integer" });
    json!({
        "type": "object",
        "properties": {
            "least": number, "most": number, "count": number, "name": { "type": "string", "maxLength": 63 },
            "ports": { "type": "array", "maxItems": 10, "items": number },
        },
        "x-kubernetes-validations": rules.map(|rule| json!({ "rule": rule })).collect::<Value>(),
    })
}

fn ruled(client: usize, count: u32, version: &str) -> Value {
    json!({
        "apiVersion": "ruled.example.com/v1", "kind": "K0", "metadata": { "name": format!("o{client}"), "resourceVersion": version },
        "spec": { "least": 0, "count": count, "most": 1_000_000, "name": "web", "ports": [80, 443, 8080] },
    })
}
