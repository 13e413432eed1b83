//! Runs external commands to completion.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

/// Runs a command line, split at whitespace, and returns its standard output.
pub(crate) fn run(line: &str) -> anyhow::Result<String> {
    run_with_input(line, "")
}

/// Like [`run`], with `input` as standard input.
pub(crate) fn run_with_input(line: &str, input: &str) -> anyhow::Result<String> {
    let mut words = line.split_whitespace();
    let program = words.next().context("an empty command")?;
    let mut child = Command::new(program)
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run `{program}`: install it first"))?;
    let mut stdin = child.stdin.take().context("stdin is not piped")?;
    stdin.write_all(input.as_bytes())?;
    drop(stdin);
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "`{line}` failed: {}",
        stderr.trim_end()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Like [`run`], but ignores errors. Used to remove things that may not exist.
pub(crate) fn try_run(line: &str) {
    let _: anyhow::Result<String> = run(line);
}
