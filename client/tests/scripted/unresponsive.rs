//! Members that accept connections but never respond, like a hung host.

use std::future::ready;
use std::time::Duration;

use holdfast_client::{Action, Client, Controller, Error, ErrorKind, Item, Options, Outcome};
use tokio::net::TcpListener;

use super::fake::{Server, with_timeout};

/// Returns a listener whose connections the kernel accepts but nothing reads.
async fn silent() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[tokio::test]
async fn stalled_tls_handshake_times_out() {
    let (_listener, address) = silent().await;
    let options = Options::new()
        .ca_certificate("nobody")
        .connect_timeout(Duration::from_millis(100));
    let error = with_timeout(options.connect(address)).await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
}

#[tokio::test]
async fn login_fails_over_to_a_responsive_member() {
    let (_listener, silent) = silent().await;
    let server = Server::start().await;
    let client = Client::connect([&silent, &server.address]).await.unwrap();
    // One of the two attempts goes to the unresponsive member first. The other member does not implement
    // authentication.
    for _ in 0..2 {
        let rejected = with_timeout(client.authenticate("ann", "secret")).await;
        assert_eq!(rejected.unwrap_err().kind(), ErrorKind::Unimplemented);
    }
}

#[tokio::test]
async fn controller_stops_while_the_cluster_is_unresponsive() {
    let (_listener, address) = silent().await;
    let client = Client::connect(address).await.unwrap();
    let reconcile = |_: Item<u32, u32>| ready(Ok::<_, Error>(Action::await_change()));
    let controller = Controller::new(&client, "numbers");
    let ended = with_timeout(controller.run(reconcile, ready(()))).await;
    ended.unwrap();
}
