//! Runs a case, and reports what was not as expected.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use holdfast_testkit::{http, retry};
use serde_json::json;
use tempfile::TempDir;

use super::case::{Case, Step, words};
use super::expected::is_so;

/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(60);

/// How long to wait for the first output of a command.
const BEGINNING: Duration = Duration::from_secs(2);

/// The server under test.
pub(crate) struct Target {
    /// Where the resource API listens.
    pub(crate) api: String,
    /// Where clients of etcd are served.
    pub(crate) etcd: String,
    /// The certificates with which they may read objects.
    pub(crate) pki: PathBuf,
}

/// A case that runs.
struct Run<'a> {
    target: &'a Target,
    namespace: String,
    folder: TempDir,
    /// What steps have saved, by name.
    saved: Vec<(String, String)>,
}

/// A command that runs; killed when dropped.
struct Running {
    child: Child,
    out: Output,
    err: Output,
}

/// A file that takes what a command prints.
struct Output(File);

/// The result of a command.
struct Outcome {
    /// None if it did not end by itself.
    exit: Option<i32>,
    out: String,
    err: String,
}

/// Runs a case to its end, or to the first step that fails.
pub(crate) fn run(case: &Case, number: usize, target: &Target) -> Result<(), String> {
    let mut run = Run {
        target,
        // All names have the same length, and so have the columns that contain them.
        namespace: format!("case-{number:03}"),
        folder: tempfile::tempdir().unwrap(),
        saved: Vec::new(),
    };
    run.prepare(case)?;
    case.steps.iter().try_for_each(|step| run.step(step))
}

impl Run<'_> {
    fn prepare(&self, case: &Case) -> Result<(), String> {
        let home = self.folder.path();
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "local", "cluster": {"server": self.server()}}],
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": "", "namespace": self.namespace}}],
            "current-context": "local",
        });
        self.write(home.join(".kube/config"), &config.to_string());
        for (name, text) in &case.files {
            self.write(home.join(name), &self.filled(text));
        }
        let namespace = json!({"metadata": {"name": self.namespace}}).to_string();
        let headers = [("content-type", "application/json")];
        let path = "/api/v1/namespaces";
        let answer = http::call(&self.target.api, "POST", path, &headers, &namespace);
        match answer.status {
            201 => Ok(()),
            _ => Err(format!("its namespace was not made: {}\n", answer.body)),
        }
    }

    fn write(&self, path: PathBuf, text: &str) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn server(&self) -> String {
        format!("http://{}", self.target.api)
    }

    /// A text of the case, with names such as `$NS` replaced by their values.
    fn filled(&self, text: &str) -> String {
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
                [] => self.start(step).end(LIMIT),
                meanwhile => self.start_and_do(step, meanwhile)?,
            };
            match self.complaint(step, &outcome) {
                None => Ok(outcome),
                Some(complaint) => Err(self.report(step, &complaint, &outcome)),
            }
        };
        let outcome = if step.eventually {
            retry(PATIENCE, attempt)?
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
        let home = self.folder.path();
        let mut words = words(&self.filled(&step.run));
        let is_etcdctl = words.first().is_some_and(|word| word == "etcdctl");
        let mut command = if is_etcdctl {
            words.remove(0);
            let mut command = Command::new(holdfast_testkit::tool("etcdctl"));
            command.args(crate::shared::etcdctl_flags(
                &self.target.etcd,
                &self.target.pki,
            ));
            command
        } else {
            Command::new(holdfast_testkit::tool("kubectl"))
        };
        // A file, unlike a pipe, takes the whole text before the command reads.
        let stdin = Output::new();
        let text = self.filled(&step.stdin);
        stdin.0.write_all_at(text.as_bytes(), 0).unwrap();
        let (out, err) = (Output::new(), Output::new());
        command
            .args(words)
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", home)
            .env("TMPDIR", home)
            // A short run of a program in Go takes a third less CPU with these.
            .envs([("GOGC", "off"), ("GOMAXPROCS", "1")])
            .envs(
                step.env
                    .iter()
                    .map(|(name, value)| (name, self.filled(value))),
            )
            .current_dir(home)
            .stdin(stdin.stdio())
            .stdout(out.stdio())
            .stderr(err.stdio());
        let child = command.spawn().unwrap();
        Running { child, out, err }
    }

    /// Starts a step, and runs other steps meanwhile.
    fn start_and_do(&mut self, step: &Step, meanwhile: &[Step]) -> Result<Outcome, String> {
        let mut running = self.start(step);
        running.wait(BEGINNING, |running| !running.out.text().is_empty());
        for other in meanwhile {
            self.step(other)?;
        }
        if step.ends {
            return Ok(running.end(PATIENCE));
        }
        let expected = self.filled(step.out.as_deref().unwrap_or_default());
        let is_seen = running.wait(PATIENCE, |running| is_so(&expected, &running.out.text()));
        let mut outcome = running.end(Duration::ZERO);
        if is_seen {
            outcome.exit = Some(step.exit);
        }
        Ok(outcome)
    }

    /// What is not as expected.
    fn complaint(&self, step: &Step, outcome: &Outcome) -> Option<String> {
        let Some(exit) = outcome.exit else {
            return Some("it did not end".to_owned());
        };
        if exit != step.exit {
            return Some(format!("exit code {exit}, not {}", step.exit));
        }
        let expected = step.out.as_deref().map(|out| self.filled(out));
        if let Some(expected) = expected.filter(|expected| !is_so(expected, &outcome.out)) {
            return Some(format!("another stdout than\n{}", indented(&expected)));
        }
        let silent = (exit == 0).then_some("");
        let expected = step.err.as_deref().or(silent);
        let expected = expected.map(|err| self.filled(err));
        let other = expected.filter(|expected| !is_so(expected, &outcome.err));
        other.map(|expected| format!("another stderr than\n{}", indented(&expected)))
    }

    fn report(&self, step: &Step, complaint: &str, outcome: &Outcome) -> String {
        format!(
            "  $ {}\n  {}\n  stdout:\n{}\n  stderr:\n{}\n",
            self.filled(&step.run),
            complaint,
            indented(&outcome.out),
            indented(&outcome.err)
        )
    }
}

/// Removes the warnings that kube-apiserver does not give: that a kind has no effect here yet.
fn without_own_warnings(text: &str) -> String {
    let lines = text.split_inclusive('\n');
    let is_own =
        |line: &&str| line.starts_with("Warning: ") && line.contains(" has no effect yet: ");
    lines.filter(|line| !is_own(line)).collect()
}

fn indented(text: &str) -> String {
    let lines = text.trim_end().lines();
    let lines: Vec<String> = lines.map(|line| format!("      {line}")).collect();
    lines.join("\n")
}

impl Running {
    /// Waits until a condition holds; false if the time is over, or the command has ended.
    fn wait(&mut self, time: Duration, is_so: impl Fn(&Self) -> bool) -> bool {
        let done = retry(time, || {
            let has_ended = self.child.try_wait().unwrap().is_some();
            let holds = is_so(self);
            (holds || has_ended).then_some(holds)
        });
        done.unwrap_or(false)
    }

    /// Waits until the command ends, and kills it after this time.
    fn end(mut self, time: Duration) -> Outcome {
        self.wait(time, |_| false);
        let status = self.child.try_wait().unwrap();
        Outcome {
            // A command that a signal ended has no exit code. No case expects -1.
            exit: status.map(|status| status.code().unwrap_or(-1)),
            out: self.out.text(),
            err: without_own_warnings(&self.err.text()),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The command may have ended already.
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

    /// The whole content. It is read at an offset, as the command uses the file's own position.
    fn text(&self) -> String {
        let length = self.0.metadata().unwrap().len();
        let mut bytes = vec![0; usize::try_from(length).unwrap()];
        self.0.read_exact_at(&mut bytes, 0).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
