//! Runs Kueue, unmodified, with its own webhook configurations.

use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::{Node, free_port, tool};
use serde_json::{Value, json};

use crate::api::harness::{Api, PODS, pod};
use crate::api::http_client::{delete, post};

const KUEUE: &str = "/apis/kueue.x-k8s.io/v1beta2";
const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";

/// Creates Kueue's CRDs and webhook configurations. The webhooks are addressed by URL instead of a Service.
fn install(api: &Api, port: u16, ca_bundle: &str) {
    let manifests = std::fs::read_to_string(tool("kueue.yaml")).unwrap();
    for manifest in manifests.split("\n---\n") {
        let mut object: Value = serde_saphyr::from_str(manifest).unwrap();
        for webhook in object
            .get_mut("webhooks")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            let path = webhook["clientConfig"]["service"]["path"].as_str().unwrap();
            webhook["clientConfig"] =
                json!({ "url": format!("https://127.0.0.1:{port}{path}"), "caBundle": ca_bundle });
        }
        let (version, kind) = (
            object["apiVersion"].as_str().unwrap(),
            object["kind"].as_str().unwrap(),
        );
        api.create(
            &format!("/apis/{version}/{}s", kind.to_lowercase()),
            &object,
        );
    }
}

/// Starts Kueue. It reads a certificate from a fixed path under `/etc`, so `dir` is mounted there.
fn start(api: &Api, dir: &Path, port: u16) -> Node {
    let config = json!({
        "apiVersion": "config.kueue.x-k8s.io/v1beta2", "kind": "Configuration", "namespace": "kube-system",
        "health": { "healthProbeBindAddress": "0" }, "metrics": { "bindAddress": "0" },
        "webhook": { "host": "127.0.0.1", "port": port, "certDir": "/etc/kueue/metrics/certs" },
        "internalCertManagement": { "enable": false }, "leaderElection": { "leaderElect": false },
        "featureGates": { "VisibilityOnDemand": false },
        "integrations": { "frameworks": ["batch/job", "pod"] },
    });
    std::fs::write(dir.join("config.json"), config.to_string()).unwrap();
    let script = r#"mount --bind "$0" /etc && exec "$1" --config /etc/config.json"#;
    let mut command = Command::new("unshare");
    command
        .args(["--map-root-user", "--mount", "sh", "-c", script])
        .arg(dir)
        .arg(tool("kueue"));
    command.env("KUBECONFIG", api.pki().with_file_name("admin.kubeconfig"));
    let mut kueue = Node::spawn(&mut command, format!("127.0.0.1:{port}"), dir);
    kueue.wait_for_log("Serving webhook server");
    kueue
}

/// Returns a pod that needs the whole quota.
fn queued_pod(name: &str) -> Value {
    let mut pod = pod(name);
    pod["metadata"]["labels"] = json!({ "kueue.x-k8s.io/queue-name": "queue" });
    pod["spec"]["restartPolicy"] = json!("Never");
    pod["spec"]["containers"][0]["resources"] = json!({ "requests": { "cpu": "1" } });
    pod
}

#[test]
#[ignore = "make test-long PARTS=kueue"]
fn kueue_admits_a_job_and_then_a_pod_within_its_quota() {
    let (api, dir, port) = (Api::start(), tempfile::tempdir().unwrap(), free_port());
    let certificates = dir.path().join("kueue/metrics/certs");
    std::fs::create_dir_all(&certificates).unwrap();
    let ca = CertificateAuthority::new(&certificates, "ca");
    ca.issue("tls", &["127.0.0.1"]);
    install(
        &api,
        port,
        &STANDARD.encode(std::fs::read(ca.file("ca.crt")).unwrap()),
    );

    // The webhooks fail closed.
    let metadata = queued_pod("job")["metadata"].take();
    let job = json!({ "metadata": metadata, "spec": { "template": { "spec": queued_pod("job")["spec"] } } });
    api.send(&post(JOBS, &job)).assert_error_contains(
        500,
        "InternalError",
        r#"failed calling webhook "mjob.kb.io""#,
    );
    let _kueue = start(&api, dir.path(), port);

    // A validating webhook rejects a queue.
    let queue = |quota: &str| {
        let flavor =
            json!({ "name": "default", "resources": [{ "name": "cpu", "nominalQuota": quota }] });
        let groups = json!([{ "coveredResources": ["cpu"], "flavors": [flavor] }]);
        let spec = json!({ "namespaceSelector": {}, "resourceGroups": groups });
        json!({ "apiVersion": "kueue.x-k8s.io/v1beta2", "kind": "ClusterQueue", "metadata": { "name": "queue" }, "spec": spec })
    };
    let queues = format!("{KUEUE}/clusterqueues");
    api.send(&post(&queues, &queue("-1")))
        .assert_error_contains(
            403,
            "Forbidden",
            r#""vclusterqueue.kb.io" denied the request"#,
        );

    // A mutating webhook suspends the Job, and Kueue resumes it once there is quota.
    assert_eq!(api.create(JOBS, &job)["spec"]["suspend"], true);
    api.create(&queues, &queue("1"));
    for (collection, kind, name, spec) in [
        (
            "resourceflavors",
            "ResourceFlavor",
            "default",
            json!({ "nodeLabels": { "pool": "batch" } }),
        ),
        (
            "namespaces/default/localqueues",
            "LocalQueue",
            "queue",
            json!({ "clusterQueue": "queue" }),
        ),
    ] {
        let object = json!({ "apiVersion": "kueue.x-k8s.io/v1beta2", "kind": kind, "metadata": { "name": name }, "spec": spec });
        api.create(&format!("{KUEUE}/{collection}"), &object);
    }
    let job_path = format!("{JOBS}/job");
    api.wait(&job_path, |job| job.json()["spec"]["suspend"] == false);
    assert_eq!(
        api.read(&job_path)["spec"]["template"]["spec"]["nodeSelector"]["pool"],
        "batch"
    );

    // A pod is gated until the Job is deleted.
    let gates = api.create(PODS, &queued_pod("pod"))["spec"]["schedulingGates"].take();
    assert_eq!(gates[0]["name"], "kueue.x-k8s.io/admission");
    api.wait(&format!("{queues}/queue"), |queue| {
        queue.json()["status"]["pendingWorkloads"] == 1
    });
    api.send(&delete(format!("{job_path}?propagationPolicy=Background")))
        .ok(200);
    api.wait(&format!("{PODS}/pod"), |pod| {
        pod.json()["spec"]["schedulingGates"].is_null()
    });
}
