//! The example from the README.

use holdfast_client::Client;
use holdfast_testing::Server;

#[tokio::test]
async fn a_color_is_kept() -> Result<(), holdfast_client::Error> {
    let server = Server::start();
    let client = Client::connect(server.endpoint()).await?;
    client.put("color", "blue").await?;
    let color = client.get("color").await?.expect("it was written");
    assert_eq!(color.value, "blue");
    Ok(())
}

#[test]
fn the_readme_has_this_code() {
    let (_, code) = include_str!("readme.rs").split_once("\n\n").unwrap();
    let (code, _) = code.split_once("\n\n#[test]").unwrap();
    assert!(include_str!("../README.md").contains(code));
}
