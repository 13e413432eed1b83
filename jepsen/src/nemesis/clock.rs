//! Clock skew: a preloaded library adds an offset from a file to the wall clock. The monotonic clock is unaffected.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use rand::RngExt;

use super::{Injection, Nemesis, sleep};
use crate::node::name;
use crate::shell;

const LIBRARY: &str = include_str!("clock.c");
/// The maximum jump, forwards or backwards.
const MAX_JUMP_NS: i64 = 3_600_000_000_000;
const JUMPS: u32 = 4;
/// The file offset of the counter of skewed clock reads.
const COUNT_OFFSET: u64 = 8;

/// Returns why this fault is unsupported on this machine, if it is.
pub(super) fn unsupported_reason(binary: &Path) -> Option<String> {
    if shell::run("cc --version").is_err() {
        return Some("install the package gcc".to_owned());
    }
    (!is_dynamically_linked(binary))
        .then(|| "the server is linked statically: no library can change its clock".to_owned())
}

pub(super) fn is_dynamically_linked(binary: &Path) -> bool {
    let bytes = fs::read(binary).unwrap_or_default();
    // A dynamically linked program names its linker near the start of the file.
    let head = &bytes[..bytes.len().min(4_096)];
    head.windows(8).any(|word| word == b"ld-linux")
}

fn file(dir: &Path) -> PathBuf {
    dir.join("clock")
}

/// Creates the library and the offset file in a member's directory. Returns the member's environment variables.
pub(super) fn environment(dir: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let library = dir.join("clock.so");
    let line = format!("cc -shared -fPIC -O2 -x c - -o {}", library.display());
    shell::run_with_input(&line, LIBRARY)?;
    fs::write(file(dir), [0; 16])?;
    Ok(vec![
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        ("JEPSEN_CLOCK".to_owned(), file(dir).display().to_string()),
    ])
}

impl Nemesis {
    /// Skews each member's clock by its own random offset, several times in a row.
    pub(super) async fn clock(&mut self, duration: Duration) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let before = self.skewed_reads(&members)?;
        let begin = self.begin("clock skew:", &members);
        let mut jumps = Vec::new();
        for _ in 0..JUMPS {
            for &node in &members {
                let offset = self.rng.random_range(-MAX_JUMP_NS..=MAX_JUMP_NS);
                self.set_clock(node, offset)?;
                jumps.push(format!("{:+} s", offset / 1_000_000_000));
            }
            sleep(duration / JUMPS).await;
        }
        let end = self.world.now();
        for &node in &members {
            self.set_clock(node, 0)?;
        }
        let after = self.skewed_reads(&members)?;
        let skewed_reads: Vec<u64> = after
            .iter()
            .zip(&before)
            .map(|(after, before)| after - before)
            .collect();
        let counts: Vec<String> = members
            .iter()
            .zip(&skewed_reads)
            .map(|(&node, count)| format!("{} {count}", name(node)))
            .collect();
        Ok(Injection {
            begin,
            end,
            // One is enough: Holdfast followers never read the wall clock. `skewed_reads` verified the preload.
            injected: skewed_reads.iter().any(|&count| count > 0),
            evidence: format!(
                "skewed clock reads: {}; offsets: {}",
                counts.join(", "),
                jumps.join(", ")
            ),
            nodes: members,
            ..Injection::default()
        })
    }

    fn set_clock(&self, node: usize, offset: i64) -> anyhow::Result<()> {
        let path = file(&self.cluster.nodes[node].setup.dir);
        let file = OpenOptions::new().write(true).open(path)?;
        Ok(file.write_all_at(&offset.to_ne_bytes(), 0)?)
    }

    /// Returns how often each member has read a skewed time so far.
    fn skewed_reads(&self, members: &[usize]) -> anyhow::Result<Vec<u64>> {
        let count = |&node: &usize| {
            let dir = &self.cluster.nodes[node].setup.dir;
            let maps =
                fs::read_to_string(format!("/proc/{}/maps", self.cluster.nodes[node].pid()?))?;
            ensure!(
                maps.contains("/clock.so"),
                "{} runs without the library",
                name(node)
            );
            let mut bytes = [0; 8];
            let file = fs::File::open(file(dir)).context("a clock file")?;
            file.read_exact_at(&mut bytes, COUNT_OFFSET)?;
            Ok(u64::from_ne_bytes(bytes))
        };
        members.iter().map(count).collect()
    }
}
