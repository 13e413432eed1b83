//! Runs a case and reports mismatches.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use holdfast_testkit::{http, retry};
use serde_json::json;
use tempfile::TempDir;

use super::case::{Case, Step, words};
use super::expected::output_matches;

/// How long to wait for an expected condition.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a command may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait for the first output of a command.
const FIRST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

/// The server under test.
pub(crate) struct Target {
    /// The address of the Kubernetes API.
    pub(crate) api: String,
    /// The address of the etcd API.
    pub(crate) etcd: String,
    /// The directory with the certificates that let etcd clients read objects.
    pub(crate) pki: PathBuf,
}

/// A running case.
struct Run<'a> {
    target: &'a Target,
    namespace: String,
    dir: TempDir,
    /// Values saved by earlier steps, by name.
    saved: Vec<(String, String)>,
}

/// A running command. Killed on drop.
struct Running {
    child: Child,
    out: Output,
    err: Output,
}

/// A file that captures a command's output.
struct Output(File);

/// The result of a command.
struct Outcome {
    /// `None` if the command had to be killed.
    exit: Option<i32>,
    out: String,
    err: String,
}

/// Runs a case to its end, or to the first step that fails.
pub(crate) fn run(case: &Case, number: usize, target: &Target) -> Result<(), String> {
    let mut run = Run {
        target,
        // All namespaces have the same length, so column widths are stable.
        namespace: format!("case-{number:03}"),
        dir: tempfile::tempdir().unwrap(),
        saved: Vec::new(),
    };
    run.prepare(case)?;
    case.steps.iter().try_for_each(|step| run.step(step))
}

impl Run<'_> {
    fn prepare(&self, case: &Case) -> Result<(), String> {
        let home = self.dir.path();
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "local", "cluster": {"server": self.server()}}],
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": "", "namespace": self.namespace}}],
            "current-context": "local",
        });
        self.write(home.join(".kube/config"), &config.to_string());
        for (name, text) in &case.files {
            self.write(home.join(name), &self.expand(text));
        }
        let namespace = json!({"metadata": {"name": self.namespace}}).to_string();
        let headers = [("content-type", "application/json")];
        let path = "/api/v1/namespaces";
        let response = http::call(&self.target.api, "POST", path, &headers, &namespace);
        match response.status {
            201 => Ok(()),
            _ => Err(format!(
                "failed to create the namespace: {}\n",
                response.body
            )),
        }
    }

    fn write(&self, path: PathBuf, text: &str) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn server(&self) -> String {
        format!("http://{}", self.target.api)
    }

    /// Expands variables such as `$NS` in a string of the case.
    fn expand(&self, text: &str) -> String {
        let saved = self.saved.iter();
        let text = saved.fold(text.to_owned(), |text, (name, value)| {
            text.replace(&format!("${name}"), value)
        });
        text.replace("$NS", &self.namespace)
            .replace("$SERVER", &self.server())
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        let mut attempt = || {
            let outcome = match step.meanwhile.as_slice() {
                [] => self.start(step).finish(COMMAND_TIMEOUT),
                meanwhile => self.run_concurrently(step, meanwhile)?,
            };
            match self.mismatch(step, &outcome) {
                None => Ok(outcome),
                Some(mismatch) => Err(self.report(step, &mismatch, &outcome)),
            }
        };
        let outcome = if step.eventually {
            retry(WAIT_TIMEOUT, attempt)?
        } else {
            attempt()?
        };
        if let Some(name) = &step.save {
            let value = outcome.out.trim().to_owned();
            self.saved.push((name.clone(), value));
        }
        Ok(())
    }

    fn start(&self, step: &Step) -> Running {
        let home = self.dir.path();
        let mut words = words(&self.expand(&step.run));
        let is_etcdctl = words.first().is_some_and(|word| word == "etcdctl");
        let mut command = if is_etcdctl {
            words.remove(0);
            let mut command = Command::new(holdfast_testkit::tool("etcdctl"));
            command.args(crate::api::harness::etcdctl_flags(
                &self.target.etcd,
                &self.target.pki,
            ));
            command
        } else {
            Command::new(holdfast_testkit::tool("kubectl"))
        };
        // Unlike a pipe, a file can hold all input before the command starts reading.
        let stdin = Output::new();
        let text = self.expand(&step.stdin);
        stdin.0.write_all_at(text.as_bytes(), 0).unwrap();
        let (out, err) = (Output::new(), Output::new());
        command
            .args(words)
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", home)
            // These processes are short-lived, and would spend much of their time on garbage collection.
            .env("GOGC", "1000")
            .env("TMPDIR", home)
            // These settings save a third of the CPU time of a short-lived Go program.
            .envs([("GOGC", "off"), ("GOMAXPROCS", "1")])
            .envs(
                step.env
                    .iter()
                    .map(|(name, value)| (name, self.expand(value))),
            )
            .current_dir(home)
            .stdin(stdin.stdio())
            .stdout(out.stdio())
            .stderr(err.stdio());
        let child = command.spawn().unwrap();
        Running { child, out, err }
    }

    /// Starts a step and runs other steps while it is running.
    fn run_concurrently(&mut self, step: &Step, meanwhile: &[Step]) -> Result<Outcome, String> {
        let mut running = self.start(step);
        running.wait(FIRST_OUTPUT_TIMEOUT, |running| {
            !running.out.text().is_empty()
        });
        for other in meanwhile {
            self.step(other)?;
        }
        if step.ends {
            return Ok(running.finish(WAIT_TIMEOUT));
        }
        let expected = self.expand(step.out.as_deref().unwrap_or_default());
        let is_seen = running.wait(WAIT_TIMEOUT, |running| {
            output_matches(&expected, &running.out.text())
        });
        let mut outcome = running.finish(Duration::ZERO);
        if is_seen {
            outcome.exit = Some(step.exit);
        }
        Ok(outcome)
    }

    /// Describes how the outcome differs from the expectation, if it does.
    fn mismatch(&self, step: &Step, outcome: &Outcome) -> Option<String> {
        let Some(exit) = outcome.exit else {
            return Some("the command timed out".to_owned());
        };
        if exit != step.exit {
            return Some(format!("exit code {exit}, not {}", step.exit));
        }
        let expected = step.out.as_deref().map(|out| self.expand(out));
        if let Some(expected) = expected.filter(|expected| !output_matches(expected, &outcome.out))
        {
            return Some(format!("expected stdout:\n{}", indented(&expected)));
        }
        let silent = (exit == 0).then_some("");
        let expected = step.err.as_deref().or(silent);
        let expected = expected.map(|err| self.expand(err));
        let other = expected.filter(|expected| !output_matches(expected, &outcome.err));
        other.map(|expected| format!("expected stderr:\n{}", indented(&expected)))
    }

    fn report(&self, step: &Step, mismatch: &str, outcome: &Outcome) -> String {
        format!(
            "  $ {}\n  {}\n  stdout:\n{}\n  stderr:\n{}\n",
            self.expand(&step.run),
            mismatch,
            indented(&outcome.out),
            indented(&outcome.err)
        )
    }
}

fn indented(text: &str) -> String {
    let lines = text.trim_end().lines();
    let lines: Vec<String> = lines.map(|line| format!("      {line}")).collect();
    lines.join("\n")
}

impl Running {
    /// Waits until a condition holds. Returns false on timeout or if the command exits first.
    fn wait(&mut self, timeout: Duration, condition: impl Fn(&Self) -> bool) -> bool {
        let done = retry(timeout, || {
            let has_exited = self.child.try_wait().unwrap().is_some();
            let holds = condition(self);
            (holds || has_exited).then_some(holds)
        });
        done.unwrap_or(false)
    }

    /// Waits for the command to exit, and kills it after `timeout`.
    fn finish(mut self, timeout: Duration) -> Outcome {
        self.wait(timeout, |_| false);
        let status = self.child.try_wait().unwrap();
        Outcome {
            // A command killed by a signal has no exit code. No case expects -1.
            exit: status.map(|status| status.code().unwrap_or(-1)),
            out: self.out.text(),
            err: self.err.text(),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The command may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Output {
    fn new() -> Self {
        Self(tempfile::tempfile().unwrap())
    }

    fn stdio(&self) -> Stdio {
        self.0.try_clone().unwrap().into()
    }

    /// Returns the whole content. Uses a positional read, because the command shares the file offset.
    fn text(&self) -> String {
        let length = self.0.metadata().unwrap().len();
        let mut bytes = vec![0; usize::try_from(length).unwrap()];
        self.0.read_exact_at(&mut bytes, 0).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
