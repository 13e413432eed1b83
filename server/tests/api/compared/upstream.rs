//! The real kube-apiserver, on the real etcd.

use std::process::{Child, Command};
use std::time::{Duration, Instant};

use serde_json::json;
use tempfile::TempDir;

use crate::node::certificates::Authority;
use crate::node::{free_port, real};
use crate::relay;
use crate::wire::{Connection, get, post};

/// It is killed when it is dropped.
pub(crate) struct Upstream {
    /// Plain HTTP, as a user who may do everything.
    pub(crate) endpoint: String,
    child: Child,
    _etcd: real::Etcd,
    _folder: TempDir,
}

impl Upstream {
    pub(crate) fn start() -> Self {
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
             --service-account-key-file=server.crt --service-account-signing-key-file=server.key",
            etcd.endpoint
        );
        let log = folder.path().join("log");
        let mut command = Command::new(real::tool("kube-apiserver"));
        command
            .args(flags.split(' '))
            .current_dir(folder.path())
            .stderr(std::fs::File::create(&log).unwrap());
        let endpoint = relay::open(&format!("127.0.0.1:{port}"), folder.path(), Some("admin"));
        let upstream = Self {
            endpoint,
            child: command.spawn().unwrap(),
            _etcd: etcd,
            _folder: folder,
        };
        // A controller manager would make the account, which pods need.
        let account = post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({ "metadata": { "name": "default" } }),
        );
        let deadline = Instant::now() + Duration::from_secs(120);
        for request in [get("/readyz"), account] {
            while !Connection::open(&upstream.endpoint)
                .and_then(|mut one| one.call(&request))
                .is_ok_and(|answer| answer.status < 300)
            {
                assert!(
                    Instant::now() < deadline,
                    "{}",
                    std::fs::read_to_string(&log).unwrap()
                );
                std::thread::sleep(Duration::from_millis(200));
            }
        }
        upstream
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
