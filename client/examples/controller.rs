//! A controller that syncs text files with the desired state in the store. See `docs/guides/write-a-controller.md`.
#![allow(clippy::print_stdout, reason = "the example prints its progress")]

use std::error::Error;

use holdfast_client::{Action, Client, Controller, Item};
use serde::{Deserialize, Serialize};
use tokio::fs;

#[derive(Deserialize, Serialize)]
struct Page {
    text: String,
}

/// Called with the desired and actual state of each page that has changed.
async fn reconcile(mut page: Item<Page, Page>) -> Result<Action, Box<dyn Error + Send + Sync>> {
    let file = format!(
        "pages/{}.txt",
        page.name.replace('%', "%25").replace('/', "%2F")
    );
    match (page.desired.clone(), page.actual.clone()) {
        (Some(new), old) if old.as_ref().is_none_or(|old| old.text != new.text) => {
            fs::write(&file, &new.text).await?;
            page.set_actual(&new).await?;
            println!("wrote {file}");
        }
        (None, Some(_)) => {
            if fs::try_exists(&file).await? {
                fs::remove_file(&file).await?;
            }
            page.clear_actual().await?;
            println!("removed {file}");
        }
        _ => {}
    }
    Ok(Action::await_change())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init(); // Logs retries and their causes.
    fs::create_dir_all("pages").await?;
    let client = Client::from_env().await?; // Reads ETCDCTL_ENDPOINTS and so on.
    let controller = Controller::new(&client, "pages");
    controller.run(reconcile, tokio::signal::ctrl_c()).await??;
    Ok(())
}
