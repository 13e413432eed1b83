//! The real kubectl against the real binary. The commands and their expected output are data: the files
//! `kubectl/*.yaml`, written from what kube-apiserver 1.37 answers.
//!
//! A file is a list of cases. Each case has its own namespace, `$NS`, which is kubectl's default, and its own empty
//! folder, which is kubectl's home and working directory. So kubectl's caches are empty at the first step and filled
//! later. All cases share the server: names of cluster-wide objects contain `$NS`.
//!
//! ```yaml
//! - name: what is shown           # CASES=... chooses by the file's name and this one
//!   files: {one.yaml: ...}        # files in the folder
//!   steps:                        # the case ends at the first step that fails
//!   - run: get pods -o name       # arguments of kubectl, or `etcdctl ...`; quotes as in a shell
//!     stdin: ...
//!     env: {KUBE_EDITOR: ...}
//!     exit: 1                     # 0 if not given
//!     out: |                      # all of stdout; not checked if not given
//!       pod/one
//!     err: ...                    # all of stderr; if not given, it must be empty after exit code 0
//!     eventually: true            # the step is repeated until the output is as expected
//!     save: name                  # later steps can use stdout as $name
//!     while:                      # steps that run meanwhile. The outer step is stopped when it has printed `out`,
//!     - run: delete pod one       # or, with `ends: true`, ends by itself.
//! ```
//!
//! Expected output is compared word for word, with these exceptions. Two or more spaces match any two or more, as the
//! width of columns varies. `<age>`, `<rv>`, `<uid>`, `<time>`, `<ip>`, `<port>`, `<random>` and `<any>` match text
//! that is different each time. A line between two `/` is a pattern. A line `...` matches any number of lines.

mod case;
mod expected;
mod run;
mod table;

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use case::Case;
use run::Target;

use crate::node::{Node, free_port, http};

/// Cases at the same time.
const WORKERS: usize = 4;

/// The tests of this file need the whole machine: they run one after the other.
static MACHINE: Mutex<()> = Mutex::new(());

/// Starts a node with the resource API, but does not wait for it.
fn launch(folder: &Path, flags: &[&str]) -> (Node, Target) {
    let api = format!("127.0.0.1:{}", free_port());
    let url = format!("http://{api},https://127.0.0.1:{}", free_port());
    let mut all = vec!["--listen-api-urls", &url, "--insecure-peers"];
    all.extend(flags);
    let node = Node::launch(&[], folder, &all);
    let etcd = node.endpoint.clone();
    (
        node,
        Target {
            api,
            etcd,
            pki: folder.join("pki"),
        },
    )
}

fn await_ready(node: &mut Node) {
    node.wait_for_log("ready to serve client requests");
}

/// Whether a member is the leader.
fn leads(target: &Target) -> bool {
    let answer = http::post(&target.etcd, "/v3/maintenance/status", "{}");
    let status: serde_json::Value = serde_json::from_str(&answer.body).unwrap();
    status["leader"] == status["header"]["member_id"]
}

/// Cases that run only if `CASES` chooses them.
const NOT_YET: &str = include_str!("not_yet.txt");

fn is_not_yet(case: &Case) -> bool {
    NOT_YET.lines().any(|title| title == case.title())
}

/// Runs the chosen cases, and panics with all failures. `share` says which half to run, 0 or 1: each case runs once,
/// with one node or with three. With `EXPLORE` or `CASES`, all cases run with both.
fn all_pass(target: &Target, share: usize) {
    let is_whole = ["CASES", "EXPLORE"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let chosen = std::env::var("CASES").unwrap_or_default();
    let cases: Vec<Case> = case::all()
        .into_iter()
        .filter(|case| case.title().contains(&chosen))
        .filter(|case| !chosen.is_empty() || !is_not_yet(case))
        .enumerate()
        .filter(|(place, _)| is_whole || place % 2 == share)
        .map(|(_, case)| case)
        .collect();
    assert!(!cases.is_empty(), "no case is called {chosen:?}");
    let next = AtomicUsize::new(0);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    let Some(case) = cases.get(place) else {
                        break;
                    };
                    if let Err(why) = run::run(case, place, target) {
                        let report = format!("{}\n{why}", case.title());
                        failures.lock().unwrap().push(report);
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.is_empty(),
        "{} of {} cases failed\n\n{}",
        failures.len(),
        cases.len(),
        failures.join("\n")
    );
}

#[test]
fn kubectl_works_with_one_node() {
    let _machine = MACHINE.lock().unwrap_or_else(|held| held.into_inner());
    let folder = tempfile::tempdir().unwrap();
    let (mut node, target) = launch(&folder.path().join("data"), &[]);
    await_ready(&mut node);
    all_pass(&target, 0);
    if std::env::var_os("CASES").is_none() {
        table::compare(&case::all(), is_not_yet);
    }
}

#[test]
fn kubectl_works_through_a_follower_of_three() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let _machine = MACHINE.lock().unwrap_or_else(|held| held.into_inner());
    let folder = tempfile::tempdir().unwrap();
    let peers = NAMES.map(|_| format!("http://127.0.0.1:{}", free_port()));
    let members = NAMES.iter().zip(&peers);
    let members: Vec<String> = members.map(|(name, url)| format!("{name}={url}")).collect();
    let members = members.join(",");
    let mut nodes = Vec::new();
    let mut targets = Vec::new();
    // No node serves before there is a quorum, so start all of them before waiting.
    for (name, peer) in NAMES.iter().zip(&peers) {
        let flags = [
            "--name",
            name,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster",
            &members,
            // The leader stays, even if the machine is busy.
            "--election-timeout",
            "5000",
        ];
        let (node, target) = launch(&folder.path().join(name), &flags);
        nodes.push(node);
        targets.push(target);
    }
    nodes.iter_mut().for_each(await_ready);
    let deadline = Instant::now() + Duration::from_secs(20);
    while !targets.iter().any(leads) {
        assert!(Instant::now() < deadline, "no leader");
        std::thread::sleep(Duration::from_millis(50));
    }
    let follower = targets.iter().find(|target| !leads(target)).unwrap();
    all_pass(follower, 1);
}

/// Shows that the cases are right. Only those that need no controller manager can pass.
#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn the_chosen_cases_hold_for_kube_apiserver() {
    let mut upstream = crate::compared::upstream::Upstream::start();
    all_pass(
        &Target {
            api: std::mem::take(&mut upstream.endpoint),
            etcd: String::new(),
            pki: std::path::PathBuf::new(),
        },
        0,
    );
}
