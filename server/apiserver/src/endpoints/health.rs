//! The `/livez`, `/readyz` and `/healthz` endpoints, in the format of kube-apiserver.

use bytes::Bytes;
use holdfast_net::body::Body;
use http::{HeaderValue, Response, StatusCode};

use super::Handler;
use crate::request::path::Query;
use crate::{meta, response};

/// All checks. `livez` omits the last ones, because a restart would not fix their failures. Only `readyz` has
/// the last one.
const CHECKS: [&str; 5] = ["ping", "log", "etcd", "poststarthook/bootstrap", "shutdown"];
const LIVENESS_CHECKS: usize = 2;

impl Handler {
    /// Serves a health endpoint, or one of its checks. Returns `None` if there is no such check.
    pub(crate) fn health(&self, path: &str, query: &Query) -> Option<Response<Body>> {
        let (endpoint, name) = path.split_once('/').unwrap_or((path, ""));
        let count = match endpoint {
            "livez" => LIVENESS_CHECKS,
            "readyz" => CHECKS.len(),
            _ => CHECKS.len() - 1,
        };
        let excluded: Vec<&str> = query.get_all("exclude").collect();
        let checks: Vec<&str> = match name {
            "" => CHECKS[..count]
                .iter()
                .copied()
                .filter(|check| !excluded.contains(check))
                .collect(),
            name => vec![CHECKS.into_iter().find(|check| *check == name)?],
        };
        let results: Vec<(&str, bool)> = checks
            .into_iter()
            .map(|check| (check, self.is_healthy(check)))
            .collect();
        let is_healthy = results.iter().all(|(_, is_healthy)| *is_healthy);
        let code = if is_healthy {
            StatusCode::OK
        } else {
            StatusCode::INTERNAL_SERVER_ERROR
        };
        let is_verbose = query.get_all("verbose").next().is_some();
        let text = if is_healthy && (!is_verbose || !name.is_empty()) {
            "ok".to_owned()
        } else {
            format_report(endpoint, &results)
        };
        let media_type = HeaderValue::from_static("text/plain; charset=utf-8");
        Some(response::bytes_response(
            code,
            media_type,
            Bytes::from(text),
        ))
    }

    fn is_healthy(&self, check: &str) -> bool {
        match check {
            "etcd" => self.storage.has_leader(),
            "poststarthook/bootstrap" => self.is_bootstrapped(),
            "shutdown" => !self.registry.shutdown.is_announced(),
            // The server responds, so it is alive.
            _ => true,
        }
    }

    /// Returns whether the bootstrap objects exist.
    fn is_bootstrapped(&self) -> bool {
        if *self.bootstrap_state.0.borrow() {
            return true;
        }
        let key = meta::builtin("", "v1", "services").key("default", "kubernetes");
        let exists = matches!(self.storage.get(&key), Ok(Some(_)));
        if exists {
            self.bootstrap_state.set_done();
        }
        exists
    }
}

/// Formats one line for each check, and a summary line.
fn format_report(endpoint: &str, results: &[(&str, bool)]) -> String {
    let mut text = String::new();
    for (check, is_healthy) in results {
        text += &match (*is_healthy, *check) {
            (true, check) => format!("[+]{check} ok\n"),
            (false, "etcd") => {
                "[-]etcd failed: this member has no leader, or cannot follow it\n".to_owned()
            }
            (false, "shutdown") => "[-]shutdown failed: this member is shutting down\n".to_owned(),
            (false, check) => {
                format!("[-]{check} failed: the bootstrap objects do not exist yet\n")
            }
        };
    }
    let is_healthy = results.iter().all(|(_, is_healthy)| *is_healthy);
    let verdict = if is_healthy { "passed" } else { "failed" };
    text + &format!("{endpoint} check {verdict}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_health_report_has_a_line_for_each_check_and_a_summary() {
        assert_eq!(
            format_report("livez", &[("ping", true), ("log", true)]),
            "[+]ping ok\n[+]log ok\nlivez check passed\n"
        );
        let text = format_report("readyz", &[("ping", true), ("etcd", false)]);
        assert!(text.starts_with("[+]ping ok\n[-]etcd failed: "), "{text}");
        assert!(text.ends_with("\nreadyz check failed\n"), "{text}");
    }
}
