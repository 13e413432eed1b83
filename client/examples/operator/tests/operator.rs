//! Tests the operator against in-memory servers, and shows what fault injection finds.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use holdfast_testing::{Fault, Faults, Server};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams, PostParams};
use kube::runtime::controller::{Action, Controller};
use kube::runtime::wait::await_condition;
use kube::runtime::watcher;
use kube::{Api, Client, Config, ResourceExt};
use operator_example::election::Election;
use operator_example::{NAME, Website, WebsiteSpec, install_crd, run};
use serde_json::json;
use tokio::sync::mpsc;

const WEBSITES: usize = 20;

/// Returns a client that identifies itself as `user_agent`. Nothing listens on its first URL, so it must fail over.
fn client(server: &Server, user_agent: &str) -> Client {
    let mut config = Config::new(server.api().parse().unwrap());
    config
        .headers
        .push(("user-agent".parse().unwrap(), user_agent.parse().unwrap()));
    holdfast_client::kube_from_config(&config, ["http://127.0.0.1:1", &server.api()]).unwrap()
}

async fn within_timeout<T>(work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(Duration::from_secs(120), work).await;
    done.expect("timed out")
}

async fn apply_website(client: &Client, name: &str, html: &str) {
    let website = Website::new(name, WebsiteSpec { html: html.into() });
    let websites = Api::<Website>::default_namespaced(client.clone());
    websites
        .patch(name, &PatchParams::apply("test"), &Patch::Apply(website))
        .await
        .unwrap();
}

async fn await_reconciled(client: &Client, name: &str) {
    let is_reconciled = |website: Option<&Website>| {
        website.is_some_and(|website| {
            let observed = website
                .status
                .as_ref()
                .and_then(|status| status.observed_generation);
            observed == website.metadata.generation
        })
    };
    let websites = Api::default_namespaced(client.clone());
    within_timeout(await_condition(websites, name, is_reconciled))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_website_owns_a_config_map() {
    let server = Server::start();
    let test = client(&server, "test");
    install_crd(&test).await.unwrap();
    tokio::spawn(run(client(&server, NAME)));
    let config_maps = Api::<ConfigMap>::default_namespaced(test.clone());

    for html in ["old", "new"] {
        apply_website(&test, "home", html).await;
        await_reconciled(&test, "home").await;
        let config_map = config_maps.get("home").await.unwrap();
        assert_eq!(config_map.data.unwrap()["index.html"], html);
    }

    // The server's garbage collector follows the owner reference.
    let websites = Api::<Website>::default_namespaced(test);
    websites
        .delete("home", &DeleteParams::default())
        .await
        .unwrap();
    let is_gone = |config_map: Option<&ConfigMap>| config_map.is_none();
    within_timeout(await_condition(config_maps, "home", is_gone))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_standby_takes_over_once_the_leader_has_stepped_down() {
    /// Reports the end of a replica's work.
    struct Working(mpsc::UnboundedSender<String>, &'static str);

    impl Drop for Working {
        fn drop(&mut self) {
            let _ = self.0.send(format!("{} stops", self.1));
        }
    }

    let server = Server::start();
    let (events, mut received) = mpsc::unbounded_channel();
    let replica = |identity: &'static str| {
        let (client, events) = (client(&server, NAME), events.clone());
        let mut election = Election::new(&client, NAME, identity, Duration::from_secs(3));
        let work = async move {
            events.send(format!("{identity} leads")).unwrap();
            let _working = Working(events, identity);
            pending::<()>().await;
        };
        tokio::spawn(async move { election.run(work).await })
    };
    let first = replica("a");
    assert_eq!(within_timeout(received.recv()).await.unwrap(), "a leads");
    let second = replica("b");
    first.abort();
    assert_eq!(within_timeout(received.recv()).await.unwrap(), "a stops");
    assert_eq!(within_timeout(received.recv()).await.unwrap(), "b leads");

    // A leader that cannot renew its Lease stops.
    drop(server);
    assert_eq!(within_timeout(second).await.unwrap(), None);
}

#[tokio::test]
async fn a_watch_that_is_cut_resumes_without_a_gap_or_another_list() {
    for config in [
        watcher::Config::default(),
        watcher::Config::default().streaming_lists(),
    ] {
        let faults = Faults::none().rate(Fault::WatchCut, 0.3).seed(1);
        let server = Server::builder().faults(faults.user_agent(NAME)).start();
        let test = client(&server, "test");
        install_crd(&test).await.unwrap();
        let mut events = watcher(Api::<Website>::all(client(&server, NAME)), config).boxed();
        let mut next = async || within_timeout(events.next()).await.unwrap().unwrap();
        while !matches!(next().await, watcher::Event::InitDone) {}
        for name in (0..WEBSITES).map(|number| format!("site-{number}")) {
            apply_website(&test, &name, "hello").await;
            assert!(
                matches!(next().await, watcher::Event::Apply(website) if website.name_any() == name)
            );
        }
    }
}

/// Creates Websites, lets an operator reconcile them, and counts the ConfigMaps.
async fn count_config_maps<F>(faults: Faults, operator: impl FnOnce(Client) -> F) -> usize
where
    F: Future<Output = ()> + Send + 'static,
{
    let server = Server::builder().faults(faults.user_agent(NAME)).start();
    let test = client(&server, "test");
    install_crd(&test).await.unwrap();
    let names: Vec<_> = (0..WEBSITES)
        .map(|number| format!("site-{number}"))
        .collect();
    for name in &names {
        apply_website(&test, name, "hello").await;
    }
    tokio::spawn(operator(client(&server, NAME)));
    for name in &names {
        await_reconciled(&test, name).await;
    }
    let config_maps = Api::<ConfigMap>::default_namespaced(test);
    config_maps
        .list(&ListParams::default())
        .await
        .unwrap()
        .items
        .len()
}

/// A plausible operator with a bug: it creates a ConfigMap with a generated name, and then records the name. If either
/// write fails, the next attempt creates another one.
async fn run_buggy(client: Client) {
    async fn reconcile(cached: Arc<Website>, client: Arc<Client>) -> kube::Result<Action> {
        let websites = Api::<Website>::default_namespaced(Client::clone(&client));
        let website = websites.get(&cached.name_any()).await?;
        if website.status.is_none() {
            let config_map = ConfigMap {
                metadata: ObjectMeta {
                    generate_name: Some(format!("{}-", website.name_any())),
                    ..ObjectMeta::default()
                },
                ..ConfigMap::default()
            };
            let config_maps = Api::default_namespaced(Client::clone(&client));
            let created = config_maps
                .create(&PostParams::default(), &config_map)
                .await?;
            let status = Patch::Merge(json!({
                "metadata": { "resourceVersion": website.resource_version() },
                "status": { "configMap": created.name_any(), "observedGeneration": 1 },
            }));
            websites
                .patch_status(&website.name_any(), &PatchParams::default(), &status)
                .await?;
        }
        Ok(Action::await_change())
    }

    let retry = |_, _: &_, _| Action::requeue(Duration::from_millis(100));
    Controller::new(Api::all(client.clone()), watcher::Config::default())
        .run(reconcile, retry, Arc::new(client))
        .for_each(async |_| ())
        .await;
}

#[tokio::test]
async fn the_operator_tolerates_all_faults() {
    assert_eq!(
        count_config_maps(Faults::all().seed(1), run).await,
        WEBSITES
    );
}

#[tokio::test]
async fn the_buggy_operator_passes_without_faults() {
    assert_eq!(count_config_maps(Faults::none(), run_buggy).await, WEBSITES);
}

#[tokio::test]
async fn the_buggy_operator_leaks_config_maps_with_faults() {
    for fault in [Fault::LostResponse, Fault::Conflict] {
        let faults = Faults::none().rate(fault, 0.3).seed(1);
        assert!(
            count_config_maps(faults, run_buggy).await > WEBSITES,
            "{fault}"
        );
    }
}
