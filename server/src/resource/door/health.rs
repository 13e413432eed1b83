//! The health of this member: a list of checks, reported in the words of kube-apiserver.

use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_net::body::Body;
use http::{HeaderValue, Response, StatusCode};
use tokio::sync::watch;

use crate::resource::reply::{List, Reply};
use crate::resource::request::Request;
use crate::resource::request::path::Query;
use crate::resource::{Api, reply};

/// Whether the first objects exist. Once they were seen, nobody looks again.
#[derive(Default)]
pub(crate) struct Furnished(watch::Sender<bool>);

impl Furnished {
    /// Notes that they exist.
    pub(crate) fn note(&self) {
        self.0.send_replace(true);
    }
}

/// All checks. `livez` leaves out the last ones, because a restart would not repair what they find.
const CHECKS: [&str; 4] = ["ping", "log", "etcd", "poststarthook/bootstrap"];
const OF_LIFE: usize = 2;

impl Api {
    /// Answers `/livez`, `/readyz` or `/healthz`, or one check of it; none if there is no such check.
    pub(crate) fn health(&self, path: &str, query: &Query) -> Option<Response<Body>> {
        let (of, one) = path.split_once('/').unwrap_or((path, ""));
        let among = if of == "livez" { OF_LIFE } else { CHECKS.len() };
        let excluded: Vec<&str> = query.all("exclude").collect();
        let checks: Vec<&str> = match one {
            "" => CHECKS[..among]
                .iter()
                .copied()
                .filter(|check| !excluded.contains(check))
                .collect(),
            one => vec![CHECKS.into_iter().find(|check| *check == one)?],
        };
        let results: Vec<(&str, bool)> = checks
            .into_iter()
            .map(|check| (check, self.is_well(check)))
            .collect();
        let is_well = results.iter().all(|(_, is_well)| *is_well);
        let code = if is_well {
            StatusCode::OK
        } else {
            StatusCode::INTERNAL_SERVER_ERROR
        };
        let is_verbose = query.all("verbose").next().is_some();
        let text = if is_well && (!is_verbose || !one.is_empty()) {
            "ok".to_owned()
        } else {
            listed(of, &results)
        };
        let media = HeaderValue::from_static("text/plain; charset=utf-8");
        Some(reply::whole(code, media, Bytes::from(text)))
    }

    /// `ComponentStatus` is not stored. Of upstream's components, only the store exists here.
    pub(crate) async fn components(&self, request: &Request) -> Result<Reply, Status> {
        let is_well = self.is_well("etcd");
        let (status, message) = if is_well {
            ("True", "ok")
        } else {
            ("False", "the cluster has no leader")
        };
        let store = json!({
            "kind": request.kind.kind,
            "apiVersion": request.kind.api_version(),
            "metadata": { "name": "etcd-0" },
            "conditions": [{ "type": "Healthy", "status": status, "message": message }],
        });
        if request.target.name.is_empty() {
            let selector = request.selector()?;
            let list = List {
                kind: &request.kind,
                revision: self.registry.reader().view().revision,
                token: None,
                remaining: None,
            };
            let found: Vec<Value> = [store]
                .into_iter()
                .filter(|one| selector.matches(one))
                .collect();
            return list
                .decoded(&found, |one| Ok(one.clone()), &request.wish)
                .await;
        }
        if request.target.name != "etcd-0" {
            return Err(Status::not_found(request.about()));
        }
        let code = StatusCode::OK;
        Ok(Reply::object(code, &request.kind, &store, &request.wish))
    }

    fn is_well(&self, check: &str) -> bool {
        match check {
            "etcd" => self.registry.node.status().has_leader,
            "poststarthook/bootstrap" => self.is_furnished(),
            // The server answers, so it is alive.
            _ => true,
        }
    }

    /// Whether the first objects exist, which every cluster must have.
    fn is_furnished(&self) -> bool {
        if *self.furnished.0.borrow() {
            return true;
        }
        let key = self.kind("", "v1", "services").key("default", "kubernetes");
        let is_there = matches!(self.registry.look(&key), Ok(Some(_)));
        if is_there {
            self.furnished.note();
        }
        is_there
    }

    /// Tells when the first objects exist, once this member has made them or was asked for its health.
    pub(crate) fn furnished(&self) -> watch::Receiver<bool> {
        self.furnished.0.subscribe()
    }
}

/// One line for each check, and a last line for all.
fn listed(of: &str, results: &[(&str, bool)]) -> String {
    let mut text = String::new();
    for (check, is_well) in results {
        text += &match (*is_well, *check) {
            (true, check) => format!("[+]{check} ok\n"),
            (false, "etcd") => "[-]etcd failed: the cluster has no leader\n".to_owned(),
            (false, check) => format!("[-]{check} failed: the first objects are not there yet\n"),
        };
    }
    let is_well = results.iter().all(|(_, is_well)| *is_well);
    let verdict = if is_well { "passed" } else { "failed" };
    text + &format!("{of} check {verdict}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_health_report_has_a_line_for_each_check_and_a_summary() {
        assert_eq!(
            listed("livez", &[("ping", true), ("log", true)]),
            "[+]ping ok\n[+]log ok\nlivez check passed\n"
        );
        let text = listed("readyz", &[("ping", true), ("etcd", false)]);
        assert!(text.starts_with("[+]ping ok\n[-]etcd failed: "), "{text}");
        assert!(text.ends_with("\nreadyz check failed\n"), "{text}");
    }
}
