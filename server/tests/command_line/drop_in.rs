//! Holdfast as a drop-in replacement for etcd, with kubeadm's command line and as Debian's systemd service.

use std::collections::BTreeMap;

use holdfast_server::cli::parse_config;
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::{Node, free_port, http};

use super::flags::holdfast;

/// The `/etc/kubernetes/manifests/etcd.yaml` that kubeadm 1.37 writes on the first control plane node, without labels,
/// probes and the like.
pub(super) const KUBEADM: &str = "
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://10.0.0.1:2379
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --client-cert-auth=true
    - --data-dir=/var/lib/etcd
    - --feature-gates=InitialCorruptCheck=true
    - --initial-advertise-peer-urls=https://10.0.0.1:2380
    - --initial-cluster=first=https://10.0.0.1:2380
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379
    - --listen-metrics-urls=http://127.0.0.1:2381
    - --listen-peer-urls=https://10.0.0.1:2380
    - --name=first
    - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
    - --peer-client-cert-auth=true
    - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
    - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --snapshot-count=10000
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    - --watch-progress-notify-interval=5s
    image: registry.k8s.io/etcd:3.7.0-0
    imagePullPolicy: IfNotPresent
    name: etcd
    volumeMounts:
    - mountPath: /var/lib/etcd
      name: etcd-data
    - mountPath: /etc/kubernetes/pki/etcd
      name: etcd-certs
  hostNetwork: true
  volumes:
  - hostPath:
      path: /etc/kubernetes/pki/etcd
      type: DirectoryOrCreate
    name: etcd-certs
  - hostPath:
      path: /var/lib/etcd
      type: DirectoryOrCreate
    name: etcd-data
";

/// `/lib/systemd/system/etcd.service` of Debian 12.
const SERVICE: &str = r#"
[Unit]
Description=etcd - highly-available key value store
Documentation=https://etcd.io/docs
Documentation=man:etcd
After=network.target
Wants=network-online.target

[Service]
Environment=DAEMON_ARGS=
Environment=ETCD_NAME=%H
Environment=ETCD_DATA_DIR=/var/lib/etcd/default
EnvironmentFile=-/etc/default/%p
Type=notify
User=etcd
PermissionsStartOnly=true
#ExecStart=/bin/sh -c "GOMAXPROCS=$(nproc) /usr/bin/etcd $DAEMON_ARGS"
ExecStart=/usr/bin/etcd $DAEMON_ARGS
Restart=on-abnormal
#RestartSec=10s
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
Alias=etcd2.service
"#;

/// The accompanying `/etc/default/etcd`.
const DEFAULTS: &str = r#"
## etcd(1) daemon options
## See "/usr/share/doc/etcd-server/op-guide/configuration.md.gz"
## for available options.
##
## Use environment to override, for example: ETCD_NAME=default
"#;

/// Extracts the flags from a manifest.
pub(super) fn arguments(manifest: &str) -> Vec<String> {
    let items = manifest
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- "));
    let flags = items.filter(|item| item.starts_with("--"));
    flags.map(str::to_owned).collect()
}

#[test]
fn node_starts_with_kubeadm_flags() {
    let dir = tempfile::tempdir().unwrap();
    let ca = CertificateAuthority::new(dir.path(), "ca");
    for name in ["server", "peer"] {
        ca.issue(name, &["127.0.0.1", "127.0.0.2"]);
    }
    let data_dir = dir.path().join("etcd");
    let ports = [2379, 2380, 2381].map(|port| (port, free_port()));
    let mut manifest = KUBEADM
        .replace("10.0.0.1", "127.0.0.2")
        .replace("/var/lib/etcd", data_dir.to_str().unwrap())
        .replace("/etc/kubernetes/pki/etcd", dir.path().to_str().unwrap());
    for (usual, free) in ports {
        // The colon is restored at the end, so that no port is replaced twice.
        manifest = manifest.replace(&format!(":{usual}"), &format!("#{free}"));
    }
    let mut line = arguments(&manifest.replace('#', ":"));

    let [client, _, metrics] = ports.map(|(_, free)| format!("127.0.0.1:{free}"));
    let mut node = Node::spawn(holdfast(&[]).args(&line), client, &data_dir);
    node.wait_for_log("ready to serve client requests");
    // The manifest's probes.
    for probe in ["/livez", "/readyz"] {
        assert_eq!(http::get(&metrics, probe).status, 200, "{probe}");
    }
    // kubeadm adds this flag on joining nodes.
    line.push("--initial-cluster-state=existing".to_owned());
    assert!(parse_config(&line, &[]).is_ok());
}

#[test]
fn node_starts_with_the_debian_service_environment() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("default");
    let client = format!("127.0.0.1:{}", free_port());
    // Settings that an operator would add. Here they avoid occupying the default port.
    let defaults = format!(
        "{DEFAULTS}ETCD_LISTEN_CLIENT_URLS=http://{client}\nETCD_ADVERTISE_CLIENT_URLS=http://{client}\n"
    );
    let service = SERVICE
        .replace("%H", "debian")
        .replace("/var/lib/etcd/default", data_dir.to_str().unwrap());
    let set = service
        .lines()
        .filter_map(|line| line.strip_prefix("Environment="));
    let added = defaults.lines().filter(|line| !line.starts_with('#'));
    let variables: BTreeMap<&str, &str> = set
        .chain(added)
        .filter_map(|line| line.split_once('='))
        .collect();

    let mut command = holdfast(&[]);
    command
        .args(variables["DAEMON_ARGS"].split_whitespace())
        .envs(&variables);
    let mut node = Node::spawn(&mut command, client, &data_dir);
    node.wait_for_log("ready to serve client requests");
    assert_eq!(http::get(&node.endpoint, "/health").status, 200);
    assert!(!node.logs_containing(r#""name":"debian""#).is_empty());
    assert!(
        node.logs_containing("unrecognized environment variable")
            .is_empty()
    );
    assert!(data_dir.join("member").exists());
}
