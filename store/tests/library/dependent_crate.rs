//! The store as a dependency of a project outside of this workspace.

use std::fs;
use std::path::Path;
use std::process::Command;

const PROGRAM: &str = r#"
use holdfast_client::{Action, Client, Controller, Error, Item};

async fn double(mut item: Item<u32, u32>) -> Result<Action, Error> {
    if let (Some(desired), None) = (item.desired.clone(), &item.actual) {
        item.set_actual(&(desired.value * 2)).await?;
    }
    Ok(Action::await_change())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let store = holdfast_store::Store::builder().in_memory().start().await?;
    let client = match std::env::args().nth(1) {
        Some(endpoint) => Client::connect(endpoint).await?,
        None => Client::embedded(&store),
    };
    client.put("numbers/desired/a", "21").await?;
    let controller = Controller::new(&client, "numbers");
    let mut changes = controller.actual().changes();
    controller.run(double, changes.recv()).await?;
    println!("{}", client.get_json::<u32>("numbers/actual/a").await?.unwrap().value);
    Ok(())
}
"#;

/// No workspace setting reaches that project: not the lock file, profiles or the features of other crates.
#[test]
#[ignore = "builds all dependencies again: make test-long PARTS=library"]
fn a_controller_runs_embedded_and_remote_in_a_foreign_project() {
    let store = Path::new(env!("CARGO_MANIFEST_DIR"));
    let client = store.join("../client");
    let project = tempfile::tempdir().unwrap();
    let manifest = format!(
        r#"
        [package]
        name = "foreign"
        edition = "2024"

        [dependencies]
        holdfast-store = {{ path = {store:?}, default-features = false }}
        holdfast-client = {{ path = {client:?} }}
        tokio = {{ version = "1", features = ["macros", "rt", "time"] }}

        [profile.dev]
        debug = false
        "#
    );
    fs::write(project.path().join("Cargo.toml"), manifest).unwrap();
    fs::create_dir(project.path().join("src")).unwrap();
    fs::write(project.path().join("src/main.rs"), PROGRAM).unwrap();

    let mut server = holdfast_testkit::Cluster::new(1);
    server.start_all();
    for arguments in [&[][..], &server.clients[..]] {
        let output = Command::new(env!("CARGO"))
            .args(["run", "--target-dir"])
            .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("foreign"))
            .args(arguments)
            .current_dir(&project)
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.stdout, b"42\n", "{stderr}");
    }
}
