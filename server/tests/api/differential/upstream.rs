//! Runs the real kube-apiserver on the real etcd.

use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::check;
use holdfast_testkit::eventually;
use holdfast_testkit::free_port;
use holdfast_testkit::upstream_etcd;
use serde_json::json;
use tempfile::TempDir;

use crate::api::http_client::{Connection, get, post};
use crate::api::tls_proxy;

/// A running kube-apiserver. Killed on drop.
pub(crate) struct Upstream {
    /// A plain HTTP address that authenticates as a member of `system:masters`.
    pub(crate) endpoint: String,
    secure: String,
    program: Component,
    _etcd: upstream_etcd::Etcd,
    dir: TempDir,
}

/// A running Kubernetes component. Killed on drop.
pub(crate) struct Component {
    child: Child,
    log: PathBuf,
}

impl Component {
    pub(crate) fn start(name: &str, flags: &str, dir: &Path) -> Self {
        let log = dir.join(format!("{name}.log"));
        let mut command = Command::new(holdfast_testkit::tool(name));
        command
            .args(flags.split_whitespace())
            .current_dir(dir)
            .stderr(std::fs::File::create(&log).unwrap());
        Self {
            child: command.spawn().unwrap(),
            log,
        }
    }

    /// Returns the tail of its log.
    pub(crate) fn log(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap();
        log[log.floor_char_boundary(log.len().saturating_sub(6000))..].to_owned()
    }
}

impl Upstream {
    pub(crate) fn start() -> Self {
        Self::start_with("")
    }

    /// Opens a plain HTTP proxy that presents no client certificate.
    pub(crate) fn anonymous_proxy(&self) -> String {
        tls_proxy::open(&self.secure, self.dir.path(), None)
    }

    pub(crate) fn start_with(extra_flags: &str) -> Self {
        let (dir, port) = (TempDir::new().unwrap(), free_port());
        let etcd = upstream_etcd::Etcd::start_with(&["--unsafe-no-fsync"]);
        let ca = CertificateAuthority::new(dir.path(), "ca");
        ca.issue("server", &["127.0.0.1"]);
        ca.issue_with("admin", &[], |params| {
            params
                .distinguished_name
                .push(rcgen::DnType::OrganizationName, "system:masters")
        });
        let flags = format!(
            "--etcd-servers=http://{} --secure-port={port} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 \
             --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/12 \
             --tls-cert-file=server.crt --tls-private-key-file=server.key --client-ca-file=ca.crt \
             --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction \
             --service-account-issuer=https://kubernetes.default.svc.cluster.local \
             --service-account-key-file=server.crt --service-account-signing-key-file=server.key {extra_flags}",
            etcd.endpoint
        );
        let secure = format!("127.0.0.1:{port}");
        let upstream = Self {
            endpoint: tls_proxy::open(&secure, dir.path(), Some("admin")),
            secure,
            program: Component::start("kube-apiserver", &flags, dir.path()),
            _etcd: etcd,
            dir,
        };
        // Pods need the default service account, which kube-controller-manager would normally create.
        let account = post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({ "metadata": { "name": "default" } }),
        );
        for request in [get("/readyz"), account] {
            eventually("kube-apiserver", || {
                let response = Connection::open(&upstream.endpoint)
                    .and_then(|mut connection| connection.call(&request));
                check(
                    response.is_ok_and(|response| response.status < 300),
                    upstream.program.log(),
                )
            });
        }
        upstream
    }
}

impl Drop for Component {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
