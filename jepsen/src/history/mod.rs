//! The history of a run: JSON Lines files of operations, watch responses, statuses and faults.
//!
//! All times are nanoseconds since the start of the run, on one monotonic clock. All clients run in the harness, so the
//! real-time order of any two records is exact.

mod watch;

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::watch::{Delivery, Record, ResponseKind, WatchSpec, Watcher};
use super::model::{Body, Change, Op};

/// The outcome of an operation: Jepsen's `:ok`, `:fail` and `:info`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// The operation succeeded.
    Ok,
    /// The operation definitely did not take effect, and never will.
    #[serde(rename = "definite")]
    Failed,
    /// The operation may have taken effect, or may still do so.
    #[serde(rename = "indefinite")]
    Indeterminate,
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Operation {
    /// The logical process. A client switches to a new one after an indeterminate operation, which may still be in
    /// flight.
    pub(crate) process: u64,
    /// The index of the member that received the request.
    pub(crate) node: usize,
    /// The member's incarnation at invocation and at completion. Each start of its process begins a new one, counted
    /// from 1.
    #[serde(rename = "life")]
    pub(crate) incarnation: (u64, u64),
    pub(crate) invoke: u64,
    #[serde(rename = "return")]
    pub(crate) returned: u64,
    pub(crate) op: Op,
    pub(crate) outcome: Outcome,
    /// The revision in the response header, or 0 without a response.
    #[serde(default)]
    pub(crate) revision: i64,
    #[serde(default)]
    pub(crate) term: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) body: Option<Body>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// A member's response to a status request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) time: u64,
    pub(crate) node: usize,
    /// The incarnation of the member.
    #[serde(rename = "life")]
    pub(crate) incarnation: u64,
    pub(crate) member: u64,
    /// The leader that it knows of, or 0.
    pub(crate) leader: u64,
    pub(crate) term: u64,
    pub(crate) revision: i64,
}

impl Status {
    pub(crate) fn leads(&self) -> bool {
        self.leader == self.member && self.member != 0
    }
}

/// An injected fault and its evidence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fault {
    pub(crate) kind: String,
    /// The affected members.
    pub(crate) nodes: Vec<usize>,
    /// The fault was in effect from `begin`, and was definitely healed at `end`.
    pub(crate) begin: u64,
    pub(crate) end: u64,
    /// When every member had served a linearizable read after the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) recovered: Option<u64>,
    /// When all members had the same hash at one revision after the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) converged: Option<u64>,
    /// A failure to make progress during the fault, or to recover from it.
    #[serde(rename = "damage", default, skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
    /// The leader just before the fault.
    pub(crate) leader: Option<usize>,
    /// Whether the fault made the leader unavailable.
    #[serde(rename = "took_leader")]
    pub(crate) deposed_leader: bool,
    /// Members that had no contact with a majority, in either direction, for all of `begin..end`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) minority: Vec<usize>,
    #[serde(rename = "happened")]
    pub(crate) injected: bool,
    /// Evidence that the fault took effect, or the reason why it did not.
    #[serde(rename = "proof")]
    pub(crate) evidence: String,
}

/// The state of the members at the end of the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinalState {
    /// When the last request completed.
    #[serde(rename = "quiet")]
    pub(crate) quiesced_at: u64,
    /// The revision of a linearizable read on each member after that.
    pub(crate) revisions: Vec<i64>,
    /// The hash of each member at the highest of these revisions.
    pub(crate) hashes: Vec<u32>,
    /// Errors reading the final state, unexpected process exits, and log lines that indicate a bug.
    #[serde(rename = "alarming", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) unexpected_errors: Vec<String>,
}

/// Everything recorded during a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Operation>,
    pub(crate) watch: Record,
    pub(crate) statuses: Vec<Status>,
    pub(crate) faults: Vec<Fault>,
    /// The changes that each member served to a final watch. The compacted part comes from the recorders.
    pub(crate) logs: Vec<Vec<Change>>,
    pub(crate) final_state: FinalState,
}

const OPERATIONS: &str = "history.jsonl";
const STATUSES: &str = "status.jsonl";
const FAULTS: &str = "faults.jsonl";
const FINAL_STATE: &str = "ending.json";

fn log_name(node: usize) -> String {
    format!("log-n{}.jsonl", node + 1)
}

impl History {
    /// Writes all files. Until then the history is only in memory, and is lost if the harness exits early.
    pub(crate) fn save(&self, dir: &Path) -> anyhow::Result<()> {
        write_lines(&dir.join(OPERATIONS), &self.operations)?;
        self.watch.save(dir)?;
        write_lines(&dir.join(STATUSES), &self.statuses)?;
        write_lines(&dir.join(FAULTS), &self.faults)?;
        for (node, log) in self.logs.iter().enumerate() {
            write_lines(&dir.join(log_name(node)), log)?;
        }
        write_json(&dir.join(FINAL_STATE), &self.final_state)
    }

    pub(crate) fn load(dir: &Path) -> anyhow::Result<History> {
        let mut logs = Vec::new();
        while dir.join(log_name(logs.len())).exists() {
            logs.push(read_lines(&dir.join(log_name(logs.len())))?);
        }
        Ok(History {
            operations: read_lines(&dir.join(OPERATIONS))?,
            watch: Record::load(dir)?,
            statuses: read_lines(&dir.join(STATUSES))?,
            faults: read_lines(&dir.join(FAULTS))?,
            logs,
            final_state: read_json(&dir.join(FINAL_STATE))?,
        })
    }
}

/// Writes one JSON value per line.
pub(crate) fn write_lines<T: Serialize>(
    path: &Path,
    lines: impl IntoIterator<Item = T>,
) -> anyhow::Result<()> {
    let mut file = BufWriter::new(create(path)?);
    for line in lines {
        serde_json::to_writer(&mut file, &line)?;
        file.write_all(b"\n")?;
    }
    Ok(file.flush()?)
}

/// Reads what [`write_lines`] wrote.
pub(crate) fn read_lines<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Vec<T>> {
    let file = BufReader::new(open(path)?);
    file.lines()
        .enumerate()
        .map(|(index, line)| {
            serde_json::from_str(&line?)
                .with_context(|| format!("{}, line {}", path.display(), index + 1))
        })
        .collect()
}

/// Writes one value as pretty-printed JSON.
pub(crate) fn write_json<T: Serialize>(path: &Path, value: &T) -> anyhow::Result<()> {
    let mut file = BufWriter::new(create(path)?);
    serde_json::to_writer_pretty(&mut file, value)?;
    file.write_all(b"\n")?;
    Ok(file.flush()?)
}

/// Reads what [`write_json`] wrote.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    serde_json::from_reader(BufReader::new(open(path)?))
        .with_context(|| format!("{} has unexpected content", path.display()))
}

fn create(path: &Path) -> anyhow::Result<File> {
    File::create(path).with_context(|| format!("cannot write {}", path.display()))
}

fn open(path: &Path) -> anyhow::Result<File> {
    File::open(path).with_context(|| {
        format!(
            "cannot read {}: is that the directory of a run?",
            path.display()
        )
    })
}

/// Returns `dir` if it holds a run, or else its subdirectories that do, sorted.
pub(crate) fn runs_below(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if dir.join(OPERATIONS).exists() {
        return Ok(vec![dir.to_owned()]);
    }
    let mut runs = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        if path.join(OPERATIONS).exists() {
            runs.push(path);
        }
    }
    runs.sort();
    Ok(runs)
}
