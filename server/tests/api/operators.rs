//! Runs the small operators in `clients/`, which use public client libraries, against the server binary over HTTPS.
//! Each run performs one task in its own namespace and reports any deviation from kube-apiserver.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_testkit::{Node, free_port, retry};

/// Number of tasks that run concurrently.
const WORKERS: usize = 2;

/// How long one task may take.
const TASK_TIMEOUT: Duration = Duration::from_secs(120);

/// Serializes the tests in this file. Each needs the whole machine, because leader elections are timing-sensitive.
static SERIAL: Mutex<()> = Mutex::new(());

/// Returns the command for a Python program, with its dependencies on the path.
fn python(program: &str) -> Command {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients");
    let mut command = Command::new("python3");
    command
        .arg(dir.join(program))
        .env("PYTHONPATH", holdfast_testkit::tool("python-clients"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// Runs one task of a program. The error contains the program's output.
fn run_task(mut program: Command, task: &str, kubeconfig: &Path, log: &Path) -> Result<(), String> {
    let file = File::create(log).unwrap();
    let mut child = program
        .arg(task)
        .env("KUBECONFIG", kubeconfig)
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .stdout(file.try_clone().unwrap())
        .stderr(file)
        .spawn()
        .map_err(|error| format!("{program:?}: {error}"))?;
    let error = match retry(TASK_TIMEOUT, || child.try_wait().unwrap()) {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(()) => {
            child.kill().unwrap();
            child.wait().unwrap();
            format!("timed out after {TASK_TIMEOUT:?}")
        }
    };
    let printed = std::fs::read(log).unwrap();
    let printed = String::from_utf8_lossy(&printed);
    Err(format!("{task}: {error}\n{printed}"))
}

/// Runs all tasks of a program against one node, and panics with all failures.
fn run_tasks(program: impl Fn() -> Command + Sync, tasks: &[&str]) {
    let _serial = SERIAL
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner());
    let dir = tempfile::tempdir().unwrap();
    let url = format!("https://127.0.0.1:{}", free_port());
    let node = Node::start_with(&dir.path().join("data"), &["--listen-api-urls", &url]);
    let kubeconfig = node.data_dir.join("admin.kubeconfig");
    let next = AtomicUsize::new(0);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                while let Some(task) = tasks.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let log = dir.path().join(task);
                    if let Err(error) = run_task(program(), task, &kubeconfig, &log) {
                        failures.lock().unwrap().push(error);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    let (failed, all) = (failures.len(), tasks.len());
    assert!(
        failures.is_empty(),
        "{failed} of {all} tasks failed\n\n{}",
        failures.join("\n")
    );
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn client_go_works() {
    run_tasks(
        || Command::new(holdfast_testkit::tool("client-go-check")),
        &[
            "lists",
            "election",
            "objects",
            "patches",
            "conflicts",
            "informers",
            "controller",
            "discovery",
            "operator",
        ],
    );
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn the_python_client_works() {
    run_tasks(
        || python("python_client.py"),
        &[
            "lease_election,objects,finalizers,owners,patches,lists",
            "config_map_election,shared_informer,dynamic_client,manifests,custom_resource_definitions,events",
        ],
    );
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn kopf_works() {
    run_tasks(
        || python("kopf_operator.py"),
        &["config_maps", "deployments"],
    );
}
