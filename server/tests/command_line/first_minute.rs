//! What a new user sees.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use holdfast_testkit::{Node, etcdctl, free_port, holdfast};

/// Returns whether the command succeeded, and all of its output.
fn run(arguments: &[&str]) -> (bool, String) {
    let output = Command::new(holdfast()).args(arguments).output().unwrap();
    (
        output.status.success(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn short_help_fits_on_a_screen_and_mistakes_get_suggestions() {
    let (_, help) = run(&["-h"]);
    assert!(
        help.lines().count() <= 30 && help.contains("init"),
        "{help}"
    );
    assert!(run(&["--help"]).1.contains("--listen-client-urls"));
    assert_eq!(run(&["-v"]), run(&["version"]));
    let (is_success, error) = run(&["stauts"]);
    assert!(!is_success && error.contains("'status'"), "{error}");
    assert!(run(&["completion", "bash"]).1.contains("--tls-san"));
    let dir = tempfile::tempdir().unwrap();
    assert!(run(&["man", dir.path().to_str().unwrap()]).0);
    assert!(dir.path().join("holdfast-join.1").exists());
}

#[test]
fn on_a_terminal_the_banner_comes_first_and_the_log_is_text() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("http://127.0.0.1:{}", free_port());
    let node = format!(
        "exec {} --listen-client-urls={url} --advertise-client-urls={url} --enable-pprof",
        holdfast().display()
    );
    let mut script = Command::new("script");
    script
        .args(["-qec", &node, "/dev/null"])
        .current_dir(dir.path());
    let mut terminal = script
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut seen, mut lines) = (
        String::new(),
        BufReader::new(terminal.stdout.take().unwrap()).lines(),
    );
    while !(seen.contains("WARN  this setting") && seen.contains("is ready on")) {
        seen += &(lines.next().unwrap().unwrap() + "\n");
    }
    std::io::Write::write_all(terminal.stdin.as_mut().unwrap(), b"\x03").unwrap();
    terminal.wait().unwrap();
    // A start that takes seconds shows its whole log instead.
    assert!(
        seen.starts_with("Holdfast ") || seen.contains("INFO  starting"),
        "{seen}"
    );
    assert!(
        seen.contains(&format!("data in {}", dir.path().display())) && !seen.contains('{'),
        "{seen}"
    );
}

#[test]
fn a_denied_snapshot_prints_a_command_that_works() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(
        &dir.path().join("my data"),
        &["--listen-api-urls=https://127.0.0.1:0"],
    );
    let shell = |command: &str| {
        let path = format!("{}:/usr/bin:/bin", etcdctl().parent().unwrap().display());
        let mut shell = Command::new("sh");
        shell
            .args(["-c", command])
            .env("PATH", path)
            .current_dir(dir.path())
            .output()
            .unwrap()
    };
    let denied = shell(&format!(
        "etcdctl --endpoints {} snapshot save snapshot.db",
        node.endpoint
    ));
    let error = String::from_utf8(denied.stderr).unwrap();
    let (_, command) = error
        .rsplit_once("Run: ")
        .unwrap_or_else(|| panic!("{error}"));
    let saved = shell(command);
    assert!(
        saved.status.success() && dir.path().join("snapshot.db").exists(),
        "{saved:?}"
    );
}
