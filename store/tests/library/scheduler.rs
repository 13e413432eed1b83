//! The scheduler example, in three processes.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use holdfast_testkit::{NAMES, PartitionProxy, check, eventually, free_port, workspace_binary};

/// Three running processes, which are killed on drop.
struct Schedulers {
    processes: Vec<Child>,
    /// The lines that they have printed, each with the index of its process.
    output: Arc<Mutex<Vec<(usize, String)>>>,
    proxy: PartitionProxy,
    _directory: tempfile::TempDir,
}

impl Schedulers {
    fn start() -> Self {
        let (proxy, directory) = (PartitionProxy::new().unwrap(), tempfile::tempdir().unwrap());
        let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let members =
            [0, 1, 2].map(|index| format!("{}=http://{}", NAMES[index], addresses[index]));
        let output = Arc::<Mutex<Vec<_>>>::default();
        let start = |index: usize| {
            let listening = ([127, 0, 0, 1], free_port()).into();
            proxy.forward(&addresses[index], index, listening).unwrap();
            let mut process = Command::new(workspace_binary("examples").join("scheduler"))
                .args([
                    NAMES[index],
                    &members.join(","),
                    &format!("http://{listening}"),
                ])
                .current_dir(&directory)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            proxy.set_pid(index, process.id());
            let (lines, output) = (
                BufReader::new(process.stdout.take().unwrap()).lines(),
                output.clone(),
            );
            std::thread::spawn(move || {
                for line in lines.map_while(Result::ok) {
                    output.lock().unwrap().push((index, line));
                }
            });
            process
        };
        Self {
            processes: (0..3).map(start).collect(),
            output,
            proxy,
            _directory: directory,
        }
    }

    fn submit(&self, process: usize, jobs: std::ops::Range<usize>) {
        for job in jobs {
            writeln!(self.processes[process].stdin.as_ref().unwrap(), "{job}").unwrap();
        }
    }

    /// Waits until these jobs are in lines with this first word. Returns the processes that printed each job.
    fn wait_for(&self, word: &str, jobs: std::ops::Range<usize>) -> BTreeMap<usize, Vec<usize>> {
        let mut found = BTreeMap::<usize, Vec<usize>>::new();
        eventually(&format!("{word} {jobs:?}"), || {
            found.clear();
            let output = self.output.lock().unwrap();
            for (process, line) in output.iter().filter(|(_, line)| line.starts_with(word)) {
                let job = line.split(' ').nth(1).unwrap().parse().unwrap();
                found.entry(job).or_default().push(*process);
            }
            check(
                jobs.clone().all(|job| found.contains_key(&job)),
                output.clone(),
            )
        });
        found
    }
}

impl Drop for Schedulers {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

#[test]
fn no_job_is_assigned_twice_when_the_leader_is_cut_off() {
    let schedulers = Schedulers::start();
    schedulers.submit(0, 0..1);
    let leader = schedulers.wait_for("assigned", 0..1)[&0][0];
    let other = (leader + 1) % 3;

    // The partition begins while the leader is assigning jobs, and both sides get more.
    schedulers.submit(other, 1..100);
    schedulers.wait_for("assigned", 1..10);
    schedulers.proxy.partition(&[leader]);
    schedulers.submit(leader, 110..120);
    schedulers.submit(other, 100..110);
    let assigned = schedulers.wait_for("assigned", 100..110);
    assert!(
        (100..110).all(|job| assigned[&job] != [leader]),
        "{assigned:?}"
    );

    schedulers.proxy.partition(&[]);
    // An assignment whose response was lost is not printed, but its job runs.
    for (word, jobs) in [("running", 0..120), ("assigned", 0..1)] {
        let found = schedulers.wait_for(word, jobs);
        assert!(found.values().all(|by| by.len() == 1), "{word}: {found:?}");
    }
}
