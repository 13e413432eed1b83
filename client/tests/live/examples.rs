//! Runs the examples, and checks that the guide contains the same code.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use holdfast_testkit::eventually;

use super::servers::{self, Kind};

/// A running example, killed on drop.
struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs an example in a directory.
fn run(name: &str, endpoint: &str, arguments: &[&str], dir: &Path) -> Program {
    let mut command = Command::new(holdfast_testkit::workspace_binary("examples").join(name));
    let command = command
        .args(arguments)
        .env("ETCDCTL_ENDPOINTS", endpoint)
        .current_dir(dir);
    Program(command.stdout(Stdio::piped()).spawn().unwrap())
}

#[tokio::test]
async fn the_controller_of_the_guide_writes_and_removes_files() {
    let (cluster, client) = servers::start(Kind::Holdfast, 1).await;
    let dir = tempfile::tempdir().unwrap();
    let mut controller = run("controller", &cluster.clients[0], &[], dir.path());
    let page = dir.path().join("pages/hello.txt");
    let desired = r#"{"text": "Hello"}"#;
    client.put("pages/desired/hello", desired).await.unwrap();
    eventually("the page", || {
        std::fs::read_to_string(&page).is_ok_and(|text| text == "Hello")
    });
    client.delete("pages/desired/hello").await.unwrap();
    eventually("the page to be removed", || !page.exists());
    let pid = controller.0.id().to_string();
    let interrupted = Command::new("kill").args(["-INT", &pid]).status();
    assert!(interrupted.unwrap().success());
    assert!(controller.0.wait().unwrap().success(), "it stops cleanly");
}

#[test]
fn the_guide_has_the_code_of_the_controller() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let code = std::fs::read_to_string(dir.join("examples/controller.rs")).unwrap();
    let guide = std::fs::read_to_string(dir.join("../docs/guides/write-a-controller.md")).unwrap();
    let (_, code) = code.split_once("\n\n").unwrap();
    assert!(guide.contains(&format!("```rust\n{code}```\n")));
}

#[tokio::test]
async fn follow_prints_the_state_and_every_change() {
    let (cluster, client) = servers::start(Kind::Holdfast, 1).await;
    client.put("config/a", "1").await.unwrap();
    let arguments = [&cluster.clients[0], "config/"];
    let mut follow = run("follow", "", &arguments, Path::new("."));
    let mut lines = BufReader::new(follow.0.stdout.take().unwrap()).lines();
    let mut line = || lines.next().unwrap().unwrap();
    assert!(line().starts_with("1 keys at revision "));
    assert_eq!(line(), "config/a = 1");
    client.put("config/b", "2").await.unwrap();
    client.delete("config/a").await.unwrap();
    assert_eq!([line(), line()], ["config/b = 2", "config/a deleted"]);
}
