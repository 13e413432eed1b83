//! Runs the operator, with failover between members and leader election among its replicas.
//!
//! `KUBECONFIG=admin.kubeconfig cargo run -p operator-example -- https://10.0.0.1:6443,https://10.0.0.2:6443`

use std::error::Error;
use std::time::Duration;
use std::{env, process};

use operator_example::election::Election;
use operator_example::{NAME, install_crd, run};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let servers = env::args().nth(1);
    let client =
        holdfast_client::kube(servers.ok_or("usage: operator-example <server URLs>")?).await?;
    install_crd(&client).await?;

    let identity = format!(
        "{}-{}",
        env::var("HOSTNAME").unwrap_or_default(),
        process::id()
    );
    let mut election = Election::new(&client, NAME, &identity, Duration::from_secs(15));
    loop {
        tokio::select! {
            _ = election.run(run(client.clone())) => eprintln!("lost leadership"),
            interrupted = tokio::signal::ctrl_c() => return Ok(interrupted?),
        }
    }
}
