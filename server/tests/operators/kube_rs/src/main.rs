//! Exercises the server as an operator would, with the `kube` crate: `kube-rs-check [TASK]`. Runs all tasks by default.
//!
//! `KUBECONFIG` must be set to a path. The program prints a line for each check that passes, and exits with 0 if all
//! do. Otherwise it describes the failure.

mod check;
mod controller;
mod custom;
mod discovery;
mod objects;
mod proxy;
mod session;
mod watches;

use anyhow::{Context, Result, bail};
use session::Session;

const TASKS: [&str; 9] = [
    "objects",
    "patches",
    "conflicts",
    "pages",
    "discovery",
    "watchers",
    "cut",
    "controller",
    "custom",
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut tasks: Vec<&str> = arguments.iter().map(String::as_str).collect();
    if tasks.is_empty() {
        tasks.extend(TASKS);
    }
    for name in tasks {
        println!("{name}");
        run_task(name).await.with_context(|| name.to_owned())?;
    }
    Ok(())
}

async fn run_task(name: &str) -> Result<()> {
    match name {
        "objects" => objects::objects(&Session::start(name).await?).await,
        "patches" => objects::patches(&Session::start(name).await?).await,
        "conflicts" => objects::conflicts(&Session::start(name).await?).await,
        "pages" => objects::pages(&Session::start(name).await?).await,
        "discovery" => discovery::discovery(&Session::start(name).await?).await,
        "watchers" => watches::watchers().await,
        "cut" => watches::cut().await,
        "controller" => controller::controller().await,
        "custom" => custom::custom(&Session::start(name).await?).await,
        other => bail!("unknown task {other}; expected one of {TASKS:?}"),
    }
}
