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

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use case::Case;
use holdfast_testkit::{Cluster, free_port};
use run::Target;

/// Cases at the same time.
const WORKERS: usize = 4;

/// The tests of this file need the whole machine: they run one after the other.
static MACHINE: Mutex<()> = Mutex::new(());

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
    let (_cluster, target) = start(1);
    all_pass(&target, 0);
    if std::env::var_os("CASES").is_none() {
        table::compare(&case::all(), is_not_yet);
    }
}

#[test]
fn kubectl_works_through_a_follower_of_three() {
    let _machine = MACHINE.lock().unwrap_or_else(|held| held.into_inner());
    let (_cluster, follower) = start(3);
    all_pass(&follower, 1);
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
