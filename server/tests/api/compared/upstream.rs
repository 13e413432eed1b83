//! The real kube-apiserver, on the real etcd.

use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use holdfast_testkit::certificates::Authority;
use holdfast_testkit::{check, eventually, free_port, real};
use serde_json::json;
use tempfile::TempDir;

use crate::relay;
use crate::wire::{Connection, get, post};

/// It is killed when it is dropped.
pub(crate) struct Upstream {
    /// Plain HTTP, as a user who may do everything.
    pub(crate) endpoint: String,
    secure: String,
    program: Program,
    _etcd: real::Etcd,
    folder: TempDir,
}

/// A program of Kubernetes. It is killed when it is dropped.
pub(crate) struct Program {
    child: Child,
    log: PathBuf,
}

impl Program {
    pub(crate) fn start(name: &str, flags: &str, folder: &Path) -> Self {
        let log = folder.join(format!("{name}.log"));
        let mut command = Command::new(holdfast_testkit::tool(name));
        command
            .args(flags.split_whitespace())
            .current_dir(folder)
            .stderr(std::fs::File::create(&log).unwrap());
        Self {
            child: command.spawn().unwrap(),
            log,
        }
    }

    /// The end of its log.
    pub(crate) fn log(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap();
        log[log.floor_char_boundary(log.len().saturating_sub(6000))..].to_owned()
    }
}

impl Upstream {
    pub(crate) fn start() -> Self {
        Self::start_with("")
    }

    /// A plain port for clients without a certificate.
    pub(crate) fn stranger(&self) -> String {
        relay::open(&self.secure, self.folder.path(), None)
    }

    pub(crate) fn start_with(more: &str) -> Self {
        let (folder, port) = (TempDir::new().unwrap(), free_port());
        let etcd = real::Etcd::start_with(&["--unsafe-no-fsync"]);
        let authority = Authority::new(folder.path(), "ca");
        authority.issue("server", &["127.0.0.1"]);
        authority.issue_with("admin", &[], |params| {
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
             --service-account-key-file=server.crt --service-account-signing-key-file=server.key {more}",
            etcd.endpoint
        );
        let secure = format!("127.0.0.1:{port}");
        let upstream = Self {
            endpoint: relay::open(&secure, folder.path(), Some("admin")),
            secure,
            program: Program::start("kube-apiserver", &flags, folder.path()),
            _etcd: etcd,
            folder,
        };
        // A controller manager would make the account, which pods need.
        let account = post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({ "metadata": { "name": "default" } }),
        );
        for request in [get("/readyz"), account] {
            eventually("kube-apiserver", || {
                let response =
                    Connection::open(&upstream.endpoint).and_then(|mut one| one.call(&request));
                check(
                    response.is_ok_and(|response| response.status < 300),
                    upstream.program.log(),
                )
            });
        }
        upstream
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
