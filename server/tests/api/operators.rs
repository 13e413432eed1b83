//! Small operators on public client libraries, against the real binary over https: the programs in `operators/`.
//! Each run does one task in its own namespace, and reports what differs from kube-apiserver.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_testkit::{Node, free_port, retry};

/// Tasks at the same time.
const WORKERS: usize = 2;

/// How long one task may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// The tests of this file need the whole machine, so they run one after the other: elections depend on time.
static MACHINE: Mutex<()> = Mutex::new(());

/// A program in Python, with the libraries that it needs.
fn python(program: &str) -> Command {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("operators");
    let mut command = Command::new("python3");
    command
        .arg(folder.join(program))
        .env("PYTHONPATH", holdfast_testkit::tool("python-clients"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// Runs one task of a program; the error has what it printed.
fn does(mut program: Command, work: &str, kubeconfig: &Path, log: &Path) -> Result<(), String> {
    let file = File::create(log).unwrap();
    let mut child = program
        .arg(work)
        .env("KUBECONFIG", kubeconfig)
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .stdout(file.try_clone().unwrap())
        .stderr(file)
        .spawn()
        .map_err(|error| format!("{program:?}: {error}"))?;
    let why = match retry(PATIENCE, || child.try_wait().unwrap()) {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(()) => {
            child.kill().unwrap();
            child.wait().unwrap();
            format!("it did not end in {PATIENCE:?}")
        }
    };
    let printed = std::fs::read(log).unwrap();
    let printed = String::from_utf8_lossy(&printed);
    Err(format!("{work}: {why}\n{printed}"))
}

/// Runs all tasks of a program with one node, and panics with all failures.
fn works(program: impl Fn() -> Command + Sync, works: &[&str]) {
    let _machine = MACHINE.lock().unwrap_or_else(|held| held.into_inner());
    let folder = tempfile::tempdir().unwrap();
    let url = format!("https://127.0.0.1:{}", free_port());
    let node = Node::start_with(&folder.path().join("data"), &["--listen-api-urls", &url]);
    let kubeconfig = node.data_dir.join("admin.kubeconfig");
    let next = AtomicUsize::new(0);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                while let Some(work) = works.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let log = folder.path().join(work);
                    if let Err(why) = does(program(), work, &kubeconfig, &log) {
                        failures.lock().unwrap().push(why);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    let (failed, all) = (failures.len(), works.len());
    assert!(
        failures.is_empty(),
        "{failed} of {all} works failed\n\n{}",
        failures.join("\n")
    );
}

#[test]
fn kube_rs_works() {
    works(
        || Command::new(holdfast_testkit::built("kube-rs-check")),
        &[
            "watchers",
            "controller",
            "cut",
            "objects",
            "patches",
            "conflicts",
            "pages",
            "discovery",
            "custom",
        ],
    );
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn client_go_works() {
    works(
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
    works(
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
    works(
        || python("kopf_operator.py"),
        &["config_maps", "deployments"],
    );
}
