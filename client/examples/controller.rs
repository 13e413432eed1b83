//! A controller that syncs text files with the desired state in the store. See the README.
#![allow(clippy::print_stdout, reason = "the example prints its progress")]

use std::error::Error;
use std::{env, fs};

use holdfast_client::{Client, Controller, Item};
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
struct Page {
    text: String,
}

/// Called with the desired and actual state of each page that has changed.
async fn reconcile(mut page: Item<Page, Page>) -> Result<(), Box<dyn Error>> {
    let file = format!(
        "pages/{}.txt",
        page.name.replace('%', "%25").replace('/', "%2F")
    );
    match (page.desired.clone(), page.actual.clone()) {
        (Some(new), old) if old.as_ref().is_none_or(|old| old.text != new.text) => {
            fs::write(&file, &new.text)?;
            page.set_actual(&new).await?;
            println!("wrote {file}");
        }
        (None, Some(_)) => {
            if fs::exists(&file)? {
                fs::remove_file(&file)?;
            }
            page.clear_actual().await?;
            println!("removed {file}");
        }
        _ => {}
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init(); // Logs retries and their causes.
    fs::create_dir_all("pages")?;
    let address = env::args().nth(1).unwrap_or("127.0.0.1:2379".to_owned());
    let client = Client::connect(address).await?;
    let controller = Controller::new(&client, "pages");
    controller.run(reconcile, tokio::signal::ctrl_c()).await?;
    Ok(())
}
