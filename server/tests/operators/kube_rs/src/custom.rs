//! A custom resource defined in Rust, and its controller, which writes a ConfigMap with the books of each shelf.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::controller::Action;
use kube::runtime::wait::{await_condition, conditions};
use kube::runtime::{Controller, watcher};
use kube::{Client, CustomResource, CustomResourceExt, Resource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::{ensure_equal, ensure_rejected, wait_until, with_timeout};
use crate::session::{Session, config_map, pairs};

/// The desired state of a shelf.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "books.example.com",
    version = "v1",
    kind = "Shelf",
    plural = "shelves",
    shortname = "sh",
    namespaced,
    status = "ShelfStatus",
    selectable = ".spec.room",
    scale(
        spec_replicas_path = ".spec.copies",
        status_replicas_path = ".status.copies"
    ),
    printcolumn(name = "Room", type_ = "string", json_path = ".spec.room")
)]
pub(crate) struct ShelfSpec {
    #[schemars(length(max = 3))]
    books: Vec<String>,
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 9))]
    copies: i32,
    #[serde(default)]
    room: Room,
}

fn one() -> i32 {
    1
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum Room {
    #[default]
    Cellar,
    Attic,
}

/// The observed state of a shelf.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ShelfStatus {
    copies: i32,
    generation: i64,
}

async fn reconcile(shelf: Arc<Shelf>, client: Arc<Client>) -> kube::Result<Action> {
    let (name, namespace) = (shelf.name_any(), shelf.namespace().unwrap_or_default());
    let maps: Api<ConfigMap> = Api::namespaced(Client::clone(&client), &namespace);
    let books = shelf.spec.books.join(", ");
    let mut list = config_map(&name, &[], &[("books", &books)]);
    list.metadata.owner_references = shelf.controller_owner_ref(&()).map(|owner| vec![owner]);
    match maps.get_opt(&name).await? {
        None => drop(maps.create(&PostParams::default(), &list).await?),
        Some(old) if old.data == list.data => {}
        Some(_) => drop(maps.replace(&name, &PostParams::default(), &list).await?),
    }
    let status = ShelfStatus {
        copies: shelf.spec.copies,
        generation: shelf.metadata.generation.unwrap_or_default(),
    };
    if shelf.status.as_ref() != Some(&status) {
        let shelves: Api<Shelf> = Api::namespaced(Client::clone(&client), &namespace);
        let patch = Patch::Merge(json!({ "status": status }));
        shelves
            .patch_status(&name, &PatchParams::default(), &patch)
            .await?;
    }
    Ok(Action::await_change())
}

fn error_policy(_: Arc<Shelf>, error: &kube::Error, _: Arc<Client>) -> Action {
    println!("  reconcile failed, retrying: {error}");
    Action::requeue(Duration::from_millis(100))
}

pub(crate) async fn custom(session: &Session) -> Result<()> {
    let crds: Api<CustomResourceDefinition> = Api::all(session.client.clone());
    let created = crds.create(&PostParams::default(), &Shelf::crd()).await?;
    let established = conditions::is_crd_established();
    let established = await_condition(crds.clone(), Shelf::crd_name(), established);
    with_timeout("the CRD is established", established).await??;

    let shelves = session.api::<Shelf>();
    let run = Controller::new(shelves.clone(), watcher::Config::default())
        .owns(session.maps(), watcher::Config::default())
        .run(reconcile, error_policy, Arc::new(session.client.clone()))
        .for_each(|_| async {});
    let run = tokio::spawn(run);
    check_schema(session, &shelves).await?;
    check_reconciliation(session, &shelves).await?;

    shelves.delete("one", &DeleteParams::default()).await?;
    wait_until(
        "the list of a deleted shelf is garbage collected",
        async || Ok(session.maps().get_opt("one").await?.is_none()),
    )
    .await?;
    run.abort();
    let uid = created.uid().context("no uid")?;
    crds.delete(Shelf::crd_name(), &DeleteParams::default())
        .await?;
    let gone = await_condition(crds, Shelf::crd_name(), conditions::is_deleted(&uid));
    with_timeout("the CRD is deleted", gone).await??;
    wait_until(
        "its objects are gone, and the resource is not served",
        async || {
            let listed = shelves.list(&ListParams::default()).await;
            Ok(matches!(listed, Err(kube::Error::Api(status)) if status.code == 404))
        },
    )
    .await
}

/// Waits until the controller has reconciled the current generation of a shelf.
async fn wait_until_reconciled(shelves: &Api<Shelf>, name: &str) -> Result<()> {
    wait_until(&format!("shelf {name} is reconciled"), async || {
        let shelf = shelves.get(name).await?;
        let seen = shelf.status.map(|status| status.generation);
        Ok(seen == shelf.metadata.generation)
    })
    .await
}

/// Checks defaulting and schema validation.
async fn check_schema(session: &Session, shelves: &Api<Shelf>) -> Result<()> {
    let resource = Shelf::api_resource();
    let untyped: Api<DynamicObject> =
        Api::namespaced_with(session.client.clone(), &session.namespace, &resource);
    let shelf =
        |name: &str, spec| DynamicObject::new(name, &resource).data(json!({ "spec": spec }));
    let one = shelf("one", json!({"books": ["Emma", "Ulysses"]}));
    untyped.create(&PostParams::default(), &one).await?;
    let spec = shelves.get("one").await?.spec;
    ensure_equal("copies by default", spec.copies, 1)?;
    ensure_equal("room by default", spec.room, Room::Cellar)?;
    let two = ShelfSpec {
        books: Vec::new(),
        copies: 2,
        room: Room::Attic,
    };
    shelves
        .create(&PostParams::default(), &Shelf::new("two", two))
        .await?;
    for (description, spec) in [
        ("a shelf without books", json!({})),
        ("too many books", json!({"books": ["a", "b", "c", "d"]})),
        ("too many copies", json!({"books": [], "copies": 10})),
        ("an unknown room", json!({"books": [], "room": "Garden"})),
    ] {
        let outcome = untyped
            .create(&PostParams::default(), &shelf("bad", spec))
            .await;
        ensure_rejected(description, outcome, 422, "Invalid")?;
    }
    let attic = ListParams::default().fields("spec.room=Attic");
    let attic = shelves.list(&attic).await?.items;
    let names: Vec<String> = attic.iter().map(ResourceExt::name_any).collect();
    ensure_equal("shelves in the attic", names, ["two"])
}

/// Checks that the controller follows spec changes and repairs the objects it owns.
async fn check_reconciliation(session: &Session, shelves: &Api<Shelf>) -> Result<()> {
    wait_until_reconciled(shelves, "one").await?;
    wait_until_reconciled(shelves, "two").await?;
    let list = session.maps().get("one").await?;
    let owner = shelves.get("one").await?.controller_owner_ref(&());
    ensure_equal(
        "the data of the list",
        list.data.clone(),
        pairs(&[("books", "Emma, Ulysses")]),
    )?;
    ensure_equal(
        "its owner",
        list.owner_references(),
        [owner.context("no owner")?],
    )?;
    session
        .maps()
        .delete("one", &DeleteParams::default())
        .await?;
    wait_until("a deleted list is recreated", async || {
        Ok(session.maps().get_opt("one").await?.is_some())
    })
    .await?;
    let more = Patch::Merge(json!({"spec": {"replicas": 5}}));
    shelves
        .patch_scale("one", &PatchParams::default(), &more)
        .await?;
    wait_until_reconciled(shelves, "one").await?;
    let scale = shelves.get_scale("one").await?;
    let counts = (
        scale.spec.and_then(|spec| spec.replicas),
        scale.status.map(|status| status.replicas),
    );
    ensure_equal("copies after scaling", counts, (Some(5), Some(5)))
}
