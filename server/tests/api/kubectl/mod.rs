//! Runs the real kubectl against the server binary. The commands and their expected output are in `kubectl/*.yaml`, and
//! are based on the responses of kube-apiserver 1.37.
//!
//! Each file is a list of cases. Each case has its own namespace, `$NS`, which is kubectl's default, and its own empty
//! directory, which is kubectl's home and working directory. kubectl's caches are therefore cold at the first step and
//! warm afterwards. All cases share the server, so names of cluster-scoped objects contain `$NS`.
//!
//! ```yaml
//! - name: what is tested          # CASES=... selects by file name and case name
//!   files: {one.yaml: ...}        # files in the working directory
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
//!     while:                      # concurrent steps. The outer step is killed once it has printed `out`,
//!     - run: delete pod one       # or, with `ends: true`, must exit by itself.
//! ```
//!
//! Expected output is compared literally, with these exceptions. A run of two or more spaces matches any such run,
//! since column widths vary. `<age>`, `<rv>`, `<uid>`, `<time>`, `<ip>`, `<port>`, `<random>` and `<any>` match text
//! that varies between runs. A line enclosed in `/` is a regex. The line `...` matches any number of lines.

mod case;
pub(crate) mod expected;
mod run;

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use case::Case;
use holdfast_testkit::{Cluster, free_port};
use run::Target;

/// Number of cases that run concurrently.
const WORKERS: usize = 4;

/// Serializes the tests in this file, each of which needs the whole machine.
static SERIAL: Mutex<()> = Mutex::new(());

/// Starts a cluster, and returns a follower, or the only member.
fn start(members: usize) -> (Cluster, Target) {
    let mut cluster = Cluster::new(members).election_timeout(5000).with_api();
    for (flags, api) in cluster.flags.iter_mut().zip(&cluster.apis) {
        let secure = format!("https://127.0.0.1:{}", free_port());
        flags.push(format!("--listen-api-urls=http://{api},{secure}"));
    }
    cluster.start_all();
    let index = (cluster.leader() + 1) % members;
    let target = Target {
        api: cluster.apis[index].clone(),
        etcd: cluster.node(index).endpoint.clone(),
        pki: cluster.path(index).join("pki"),
    };
    (cluster, target)
}

/// Runs the selected cases and panics with all failures. `shard` (0 or 1) selects half of the cases, so that each runs
/// once, on either one node or three. With `LONG` or `CASES` set, every case runs on both.
fn run_cases(target: &Target, shard: usize) {
    let run_all = ["CASES", "LONG"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let filter_text = std::env::var("CASES").unwrap_or_default();
    let cases: Vec<Case> = case::all()
        .into_iter()
        .filter(|case| case.title().contains(&filter_text))
        .enumerate()
        .filter(|(index, _)| run_all || index % 2 == shard)
        .map(|(_, case)| case)
        .collect();
    assert!(!cases.is_empty(), "no case matches {filter_text:?}");
    let next = AtomicUsize::new(0);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some(case) = cases.get(index) else {
                        break;
                    };
                    if let Err(error) = run::run(case, index, target) {
                        let report = format!("{}\n{error}", case.title());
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
    let _serial = SERIAL
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner());
    let (_cluster, target) = start(1);
    run_cases(&target, 0);
}

#[test]
fn kubectl_works_through_a_follower_of_three() {
    let _serial = SERIAL
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner());
    let (_cluster, follower) = start(3);
    run_cases(&follower, 1);
}

/// Validates the cases themselves. Only those that need no controller manager can pass.
#[test]
#[ignore = "needs kube-apiserver: make compare-api"]
fn selected_cases_pass_on_kube_apiserver() {
    let mut upstream = crate::api::differential::upstream::Upstream::start();
    run_cases(
        &Target {
            api: std::mem::take(&mut upstream.endpoint),
            etcd: String::new(),
            pki: std::path::PathBuf::new(),
        },
        0,
    );
}
