//! Prints the keys under a prefix and then every change, surviving disconnects and restarts.
//!
//! `cargo run -p holdfast-client --example follow -- 127.0.0.1:2379 config/`
#![allow(clippy::print_stdout, reason = "the example prints its output")]

use std::env;

use holdfast_client::{Client, Error, Keys, Update};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut arguments = env::args().skip(1);
    let endpoints = arguments.next().unwrap_or("127.0.0.1:2379".to_owned());
    let prefix = arguments.next().unwrap_or_default();
    let client = Client::connect(endpoints).await?;
    let mut watch = client.list_and_watch(Keys::prefix(prefix));
    loop {
        match watch.recv().await? {
            Update::State {
                revision,
                kvs,
                reason,
                ..
            } => {
                println!("{} keys at revision {revision} ({reason:?})", kvs.len());
                for kv in kvs {
                    println!("{} = {}", kv.key.escape_ascii(), kv.value.escape_ascii());
                }
            }
            Update::Changes(events) => {
                for event in events {
                    let key = event.key().escape_ascii();
                    match event.kv() {
                        Some(kv) => println!("{key} = {}", kv.value.escape_ascii()),
                        None => println!("{key} deleted"),
                    }
                }
            }
            _ => {}
        }
    }
}
