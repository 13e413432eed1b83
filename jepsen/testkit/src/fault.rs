//! Injects disk errors and latency into a node.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::{Node, eventually};

/// An strace process attached to a running node, which fails or delays selected system calls. Detaches when dropped.
pub struct Fault(Child);

impl Fault {
    /// Applies `injection` (in the syntax of `strace -e inject`) to `calls` on `files`, or on all files if `files` is
    /// empty.
    pub fn new(node: &Node, files: &[&Path], calls: &str, injection: &str) -> Fault {
        let mut command = Command::new("strace");
        command.args(["-f", "-o", "/dev/null", "-p", &node.pid().to_string()]);
        for file in files {
            command.arg("-P").arg(file);
        }
        command.args(["-e", &format!("trace={calls}")]);
        command.args(["-e", &format!("inject={calls}:{injection}")]);
        let child = command.stderr(Stdio::null()).spawn();
        let fault = Fault(child.expect("strace is missing: run `.ci/tools.sh test`"));
        // strace is ready when every thread has a tracer.
        let tasks = format!("/proc/{}/task", node.pid());
        let is_traced = || {
            std::fs::read_dir(&tasks).unwrap().all(|task| {
                let status = task.unwrap().path().join("status");
                let status = std::fs::read_to_string(status).unwrap_or_default();
                !status.contains("TracerPid:\t0\n")
            })
        };
        eventually(
            "strace to attach, which needs root or kernel.yama.ptrace_scope=0",
            is_traced,
        );
        fault
    }
}

impl Drop for Fault {
    fn drop(&mut self) {
        // The node keeps running, untraced.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a wrapper command that runs a node under strace to fail or delay some `fdatasync` calls. strace counts calls
/// per thread, and only the WAL writer syncs often enough to reach the count.
pub fn traced(inject: &str) -> Vec<&str> {
    let mut wrapper = vec!["strace", "-D", "-f", "-qq", "-o", "/dev/null"];
    wrapper.extend(["-e", "trace=fdatasync", "-e", inject]);
    wrapper
}
