//! Measures the cost of server-side apply, managed fields, CEL validation rules, admission policies and many CRDs.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::Result;
use http::Method;
use rustix::process::Signal;
use serde_json::{Map, Value, json};

use super::api::{self, ApiRequest, DEPLOYMENTS};
use super::setup::{ControlPlane, Setup, SetupArgs};
use super::{HOLDFAST, SERVERS};
use crate::args::{self, Invocation, reject_if};
use crate::console::note;
use crate::report::{Layout, Measurement, OutputArgs, Report};
use crate::servers::Server;

/// Options of `objects`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How often each request is measured
    #[arg(long, value_name = "N", default_value = "21", value_parser = args::at_least::<u32>(1))]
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
const UNMANAGED: &str = "update without managed fields, us";
const MANAGED_FIELDS: &str = "overhead of managed fields, %";
const RULES: &str = "update of a custom resource with 20 CEL rules, us";
const UNMATCHED: &str = "update of a Deployment that none of 10 policies matches, us";
const POLICIES: &str = "update of a Deployment with 10 policies, us";
const INSTALL: &str = "time to install all CRDs, s";
const MEMORY: &str = "memory with all CRDs, MB";
const DISCOVERY: &str = "first discovery after a change, ms";
const OPENAPI: &str = "first OpenAPI index after a change, ms";

const START: &str = "restart time with all CRDs, s";

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CEL_RESOURCES: &str = "/apis/ruled.example.com/v1/namespaces/default/k0s";

pub(crate) fn main(args: &Args, invocation: &Invocation) -> Result<()> {
    let names = args.setup.servers();
    reject_if(
        args.crds.is_some() && !names.contains(&HOLDFAST),
        "--crds only applies to holdfast",
    )?;
    let (rounds, crds) = (args.rounds, args.crds.unwrap_or(1000));
    let (setup, environment) = Setup::new(&args.setup, None)?;
    let mut measurements = Vec::new();
    for server in names {
        let mut record = |row: &str, value: f64| {
            note!("{server}: {row}: {value:.1}");
            measurements.push(Measurement::single(row, server, value));
        };
        setup.run(server, |plane| {
            prepare(plane)?;
            (0..rounds).try_for_each(|number| round(plane, number, &mut record))
        })?;
        setup.run(server, |plane| {
            create_policies(plane)?;
            prepare(plane)?;
            (0..rounds).try_for_each(|_| policy_round(plane, &mut record))
        })?;
        if server == HOLDFAST && crds > 0 {
            setup.run_holdfast(|plane, holdfast| {
                many_crds(plane, crds, &mut record)?;
                record(START, restart(plane, holdfast)?);
                Ok(())
            })?;
        }
    }
    let mut report = Report::new(environment);
    report.add_paragraph(format!(
        "{} clients share one TLS connection, and each updates its own object. Times in us are server CPU time per \
         request; `kube-apiserver` includes its etcd. Values are medians of {rounds} rounds. There are {crds} CRDs.",
        api::CLIENTS
    ));
    report.add_table(Layout::single_metric("request", &SERVERS).table(&measurements));
    report.publish(&args.output, invocation, &measurements)
}

/// Builds a request from the client index, the request number, and the `resourceVersion` of the client's last response.
pub(super) type RequestFactory<'a> = &'a dyn Fn(usize, u32, &str) -> ApiRequest;

/// Returns the server CPU time per request for each variant, in microseconds. Each variant runs for half a second in
/// total. They are interleaved over several passes, because the speed of a shared machine varies more within a second
/// than the variants differ.
///
/// The order is reversed after each pass. Each burst uses a new connection, and the server assigns connections to its
/// threads round-robin. In a fixed order, a variant would always run on the same thread and follow the same variant.
pub(super) fn costs(
    plane: &ControlPlane,
    variants: &[(&api::ApiClient, RequestFactory<'_>)],
) -> Result<Vec<f64>> {
    let passes = if variants.len() > 1 { 6 } else { 1 };
    let mut sums = vec![(0.0, 0); variants.len()];
    let mut order: Vec<_> = variants.iter().zip(&mut sums).collect();
    for _ in 0..passes {
        for ((api, calls), (seconds, count)) in &mut order {
            let before = plane.server_cpu_seconds()?;
            *count += api.flood(Duration::from_millis(500) / passes, calls)?;
            *seconds += plane.server_cpu_seconds()? - before;
        }
        order.reverse();
    }
    Ok(sums
        .iter()
        .map(|(seconds, count)| seconds * 1e6 / f64::from(*count))
        .collect())
}

fn prepare(plane: &mut ControlPlane) -> Result<()> {
    plane
        .api
        .create(CRDS, &crd("ruled.example.com", 0, 1, &cel_schema()))?;
    plane.settle(Duration::from_secs(6))?;
    for client in 0..api::CLIENTS {
        for kind in ["owned", "unowned", "checked"] {
            plane.api.create(
                DEPLOYMENTS,
                &api::deployment(&format!("{kind}-{client}"), 0),
            )?;
        }
        let mut unmanaged = api::deployment(&format!("unowned-{client}"), 0);
        unmanaged["metadata"]["managedFields"] = json!([{}]);
        plane.api.call(ApiRequest::new(
            Method::PUT,
            format!("{DEPLOYMENTS}/unowned-{client}"),
            &unmanaged,
        ))?;
        plane
            .api
            .create(CEL_RESOURCES, &cel_resource(client, 0, ""))?;
    }
    Ok(())
}

fn round(plane: &ControlPlane, number: u32, record: &mut dyn FnMut(&str, f64)) -> Result<()> {
    // Each request sets a new replica count, so it is never a no-op, even if it is the only one in its pass.
    let calls = &Cell::new(1);
    let deployment = |method: Method, kind: &'static str| {
        move |client, _, _: &str| {
            let name = format!("{kind}-{client}");
            ApiRequest::new(
                method.clone(),
                format!("{DEPLOYMENTS}/{name}?fieldManager=holdfast-bench"),
                &api::deployment(&name, calls.replace(calls.get() + 1)),
            )
        }
    };
    let cost = |calls: RequestFactory<'_>| anyhow::Ok(costs(plane, &[(&plane.api, calls)])?[0]);
    let applied = deployment(Method::PATCH, "applied");
    record(APPLY, cost(&applied)?);
    let (managed, unmanaged) = (
        deployment(Method::PUT, "owned"),
        deployment(Method::PUT, "unowned"),
    );
    // The first pass pays for work left over from the applies, so the variants take turns going first.
    let first = usize::from(number % 2 == 1);
    let mut variants: [(_, RequestFactory<'_>); 2] =
        [(&plane.api, &managed), (&plane.api, &unmanaged)];
    variants.swap(0, first);
    let both = costs(plane, &variants)?;
    let (with, without) = (both[first], both[1 - first]);
    record(UPDATE, with);
    record(UNMANAGED, without);
    record(MANAGED_FIELDS, (with / without - 1.0) * 100.0);
    let update = |client, number, version: &str| match version {
        "" => ApiRequest::get(format!("{CEL_RESOURCES}/o{client}")),
        _ => ApiRequest::new(
            Method::PUT,
            format!("{CEL_RESOURCES}/o{client}"),
            &cel_resource(client, number, version),
        ),
    };
    record(RULES, cost(&update)?);
    Ok(())
}

/// Creates ten ValidatingAdmissionPolicies for the Deployments that have the label `checked`.
fn create_policies(plane: &mut ControlPlane) -> Result<()> {
    let group = "/apis/admissionregistration.k8s.io/v1";
    let rule = json!({ "apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["deployments"] });
    let constraints = json!({ "resourceRules": [rule], "objectSelector": { "matchLabels": { "checked": "true" } } });
    let expressions = (0..2).flat_map(|number| {
        [
            format!("object.spec.replicas >= -{number}"),
            format!("object.spec.template.spec.containers.all(c, !c.image.endsWith(':{number}-latest'))"),
            format!("!('forbidden-{number}' in object.metadata.labels)"),
            format!("object.metadata.name.matches('^[a-z0-9-]{{{number},}}$')"),
            format!("object.spec.selector == oldObject.spec.selector || request.userInfo.username == 'user-{number}'"),
        ]
    });
    for (number, expression) in expressions.enumerate() {
        let name = format!("policy-{number}");
        for (resource, spec) in [
            (
                "validatingadmissionpolicies",
                json!({ "matchConstraints": constraints, "validations": [{ "expression": expression }] }),
            ),
            (
                "validatingadmissionpolicybindings",
                json!({ "policyName": name, "validationActions": ["Deny"] }),
            ),
        ] {
            plane.api.create(
                &format!("{group}/{resource}"),
                &json!({ "metadata": { "name": name }, "spec": spec }),
            )?;
        }
    }
    Ok(())
}

fn policy_round(plane: &ControlPlane, record: &mut dyn FnMut(&str, f64)) -> Result<()> {
    let calls = &Cell::new(1);
    let update = |kind: &'static str, is_checked: bool| {
        move |client, _, _: &str| {
            let name = format!("{kind}-{client}");
            let mut deployment = api::deployment(&name, calls.replace(calls.get() + 1));
            if is_checked {
                deployment["metadata"]["labels"]["checked"] = json!("true");
            }
            ApiRequest::new(
                Method::PUT,
                format!("{DEPLOYMENTS}/{name}?fieldManager=holdfast-bench"),
                &deployment,
            )
        }
    };
    let (unmatched, matched) = (update("owned", false), update("checked", true));
    let both = costs(plane, &[(&plane.api, &unmatched), (&plane.api, &matched)])?;
    record(UNMATCHED, both[0]);
    record(POLICIES, both[1]);
    Ok(())
}

fn many_crds(
    plane: &mut ControlPlane,
    count: u32,
    record: &mut dyn FnMut(&str, f64),
) -> Result<()> {
    // About 40 KB, which is typical for the CRDs of a Crossplane provider.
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
    let create_crd = |plane: &mut ControlPlane, number| {
        plane.api.create(
            CRDS,
            &crd(&format!("g{}.example.com", number / 10), number, 5, &schema),
        )
    };
    let begin = Instant::now();
    (0..count).try_for_each(|number| create_crd(plane, number))?;
    record(INSTALL, begin.elapsed().as_secs_f64());
    for number in count..count + 5 {
        create_crd(plane, number)?;
        let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
        for (row, call) in [
            (
                DISCOVERY,
                ApiRequest {
                    accept,
                    ..ApiRequest::get("/apis")
                },
            ),
            (OPENAPI, ApiRequest::get("/openapi/v3")),
        ] {
            let begin = Instant::now();
            plane.api.call(call)?;
            record(row, begin.elapsed().as_secs_f64() * 1e3);
        }
    }
    record(MEMORY, plane.server_usage()?.rss_kib as f64 * 1024.0 / 1e6);
    Ok(())
}

/// Restarts Holdfast, and returns the seconds from process start until a custom resource can be listed.
fn restart(plane: &mut ControlPlane, holdfast: &mut Server) -> Result<f64> {
    let sleep = || std::thread::sleep(Duration::from_millis(10));
    holdfast.signal(Signal::TERM)?;
    while !holdfast.has_exited()? {
        sleep();
    }
    let begin = Instant::now();
    holdfast.respawn()?;
    while let Err(error) = plane
        .api
        .call(ApiRequest::get("/apis/g0.example.com/v1/k0s"))
    {
        if begin.elapsed() > Duration::from_secs(60) {
            return Err(error);
        }
        sleep();
    }
    Ok(begin.elapsed().as_secs_f64())
}

fn crd(group: &str, number: u32, versions: u32, spec: &Value) -> Value {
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

/// Returns a schema with five typical CEL rules, each in four variations.
fn cel_schema() -> Value {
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

fn cel_resource(client: usize, count: u32, version: &str) -> Value {
    json!({
        "apiVersion": "ruled.example.com/v1", "kind": "K0", "metadata": { "name": format!("o{client}"), "resourceVersion": version },
        "spec": { "least": 0, "count": count, "most": 1_000_000, "name": "web", "ports": [80, 443, 8080] },
    })
}
