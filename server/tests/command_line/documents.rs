//! Runs the transcripts of the README and of the tutorial. Each gets its own network, because they name fixed ports.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use holdfast_testkit::{check, eventually, holdfast, tools};

use crate::api::kubectl::expected::output_matches;

/// Ends the output of a command.
const MARKER: &str = "exit status ";

/// Runs `setup`, and then the commands in the `console` blocks of a document, in one shell. Like a reader, it repeats a
/// command until the output is as shown.
fn run(document: &str, setup: &str) {
    let text = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(document),
    )
    .unwrap();
    let blocks = text
        .split("```console")
        .skip(1)
        .map(|rest| rest.split_once("\n```").unwrap().0);
    let steps: Vec<_> = blocks
        .flat_map(|block| block.split("\n$ ").skip(1))
        .collect();
    assert!(steps.len() > 5, "{steps:?}");
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(holdfast(), dir.path().join("holdfast")).unwrap();
    // All processes of the namespace end with the shell, and the shell ends with its input.
    let mut shell = Command::new("unshare")
        .args(["--net", "--pid", "--fork", "--mount-proc", "bash"])
        .env(
            "PATH",
            format!(
                "{}:{}/bin:{}:/sbin",
                dir.path().display(),
                tools().display(),
                env::var("PATH").unwrap()
            ),
        )
        .env("HOME", dir.path())
        .current_dir(dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut input, mut lines) = (
        shell.stdin.take().unwrap(),
        BufReader::new(shell.stdout.take().unwrap()).lines(),
    );
    writeln!(input, "ip link set lo up; {setup}").unwrap();
    for step in steps {
        let (command, expected) = step.split_once('\n').unwrap_or((step, ""));
        let expected = expected.replace(" ...", " <any>");
        // Background jobs print warnings at any time.
        let errors = if command.ends_with('&') {
            "2>/dev/null"
        } else {
            "2>&1"
        };
        eventually(command, || {
            writeln!(
                input,
                "{{ {command}\n}} {errors} </dev/null; echo {MARKER}$?"
            )
            .unwrap();
            let mut output = String::new();
            let has_failed = loop {
                let line = lines.next().unwrap().unwrap();
                match line.split_once(MARKER) {
                    Some((_, status)) => break status != "0",
                    None => output += &(line + "\n"),
                }
            };
            check(
                has_failed == expected.contains("Error:") && output_matches(&expected, &output),
                output,
            )
        });
    }
    drop(input);
    shell.wait().unwrap();
}

#[test]
fn the_quick_start_works_as_root() {
    run("README.md", "holdfast dev --nodes 3 >/dev/null &");
}

#[test]
fn the_tutorial_works_as_root() {
    run("docs/tutorial.md", "");
}
