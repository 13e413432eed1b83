//! CRUD, patches, conflicts and pagination.

use anyhow::{Context, Result, anyhow, bail};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{
    Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions, VersionMatch,
};
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};
use serde_json::json;

use crate::check::{ensure_equal, ensure_rejected, ensure_true, wait_until};
use crate::controller::deployment;
use crate::session::{Session, config_map, pairs};

/// Create, read, replace, delete.
pub(crate) async fn objects(session: &Session) -> Result<()> {
    let (maps, post) = (session.maps(), PostParams::default());
    let one = config_map("one", &[("app", "x")], &[("a", "1")]);
    let created = maps.create(&post, &one).await?;
    ensure_true(
        "a new object has uid, resourceVersion, creationTimestamp",
        created.uid().is_some()
            && created.resource_version().is_some()
            && created.creation_timestamp().is_some(),
    )?;
    ensure_equal(
        "a get returns the create response",
        maps.get("one").await?,
        created.clone(),
    )?;
    let status = ensure_rejected(
        "the same name again",
        maps.create(&post, &one).await,
        409,
        "AlreadyExists",
    )?;
    ensure_equal(
        "the message",
        &*status.message,
        "configmaps \"one\" already exists",
    )?;
    ensure_rejected(
        "a bad name",
        maps.create(&post, &config_map("No", &[], &[])).await,
        422,
        "Invalid",
    )?;
    ensure_rejected("a missing object", maps.get("two").await, 404, "NotFound")?;
    ensure_equal(
        "get_opt of a missing object",
        maps.get_opt("two").await?,
        None,
    )?;
    let elsewhere: Api<ConfigMap> = Api::namespaced(session.client.clone(), "nowhere");
    ensure_rejected(
        "a missing namespace",
        elsewhere.create(&post, &one).await,
        404,
        "NotFound",
    )?;

    let mut changed = created.clone();
    changed.data = pairs(&[("a", "2")]);
    let replaced = maps.replace("one", &post, &changed).await?;
    ensure_true(
        "a replaced object has a new resourceVersion and the same uid",
        replaced.resource_version() != created.resource_version()
            && replaced.uid() == created.uid(),
    )?;
    let meta: PartialObjectMeta<ConfigMap> = maps.get_metadata("one").await?;
    ensure_equal("metadata alone", meta.metadata, replaced.metadata.clone())?;
    let dry_run_params = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    maps.create(&dry_run_params, &config_map("tried", &[], &[]))
        .await?;
    ensure_equal(
        "a dry run creates nothing",
        maps.get_opt("tried").await?,
        None,
    )?;

    let other = DeleteParams::default().preconditions(Preconditions {
        uid: Some("other".to_owned()),
        resource_version: None,
    });
    ensure_rejected(
        "delete another uid",
        maps.delete("one", &other).await,
        409,
        "Conflict",
    )?;
    let deleted = maps.delete("one", &DeleteParams::default()).await?;
    let status = deleted.right().context("no Status for a deletion")?;
    let uid = status.details.map(|details| details.uid);
    ensure_equal("the uid in the delete response", uid, created.uid())?;
    ensure_rejected("a deleted object", maps.get("one").await, 404, "NotFound")?;
    ensure_rejected(
        "delete it again",
        maps.delete("one", &DeleteParams::default()).await,
        404,
        "NotFound",
    )?;

    for name in ["a", "b"] {
        maps.create(&post, &config_map(name, &[("many", "yes")], &[]))
            .await?;
    }
    let many = ListParams::default().labels("many=yes");
    maps.delete_collection(&DeleteParams::default(), &many)
        .await?;
    ensure_equal(
        "a collection is deleted",
        maps.list(&many).await?.items.len(),
        0,
    )?;
    let namespaces: Api<k8s_openapi::api::core::v1::Namespace> = Api::all(session.client.clone());
    namespaces
        .delete(&session.namespace, &DeleteParams::default())
        .await?;
    wait_until("a deleted namespace disappears", async || {
        Ok(namespaces.get_opt(&session.namespace).await?.is_none())
    })
    .await
}

/// Merge, JSON and strategic merge patch, status and scale.
pub(crate) async fn patches(session: &Session) -> Result<()> {
    let (maps, params) = (session.maps(), PatchParams::default());
    let created = config_map("one", &[], &[("a", "1"), ("b", "2")]);
    maps.create(&PostParams::default(), &created).await?;
    let merge = Patch::Merge(
        json!({"data": {"a": null, "c": "3"}, "metadata": {"annotations": {"k": "v"}}}),
    );
    let merged = maps.patch("one", &params, &merge).await?;
    ensure_equal(
        "data after a merge patch",
        &merged.data,
        &pairs(&[("b", "2"), ("c", "3")]),
    )?;
    let again = maps.patch("one", &params, &merge).await?;
    ensure_equal(
        "a patch that changes nothing writes nothing",
        again.resource_version(),
        merged.resource_version(),
    )?;
    let stale = Patch::Merge(json!({"metadata": {"resourceVersion": "1"}, "data": {"d": "4"}}));
    ensure_rejected(
        "a patch of another resourceVersion",
        maps.patch("one", &params, &stale).await,
        409,
        "Conflict",
    )?;
    let strict = PatchParams::default().validation_strict();
    let unknown = Patch::Merge(json!({"dat": {}}));
    let status = ensure_rejected(
        "an unknown field",
        maps.patch("one", &strict, &unknown).await,
        422,
        "Invalid",
    )?;
    ensure_true(
        "its message names the field",
        status.message.contains("unknown field \"dat\""),
    )?;
    ensure_rejected(
        "a patch of a missing object",
        maps.patch("two", &params, &merge).await,
        404,
        "NotFound",
    )?;
    let steps = json!([{"op": "test", "path": "/data/b", "value": "2"}, {"op": "remove", "path": "/data/b"}]);
    let steps: Patch<()> = Patch::Json(serde_json::from_value(steps)?);
    let stepped = maps.patch("one", &params, &steps).await?;
    ensure_equal(
        "data after a JSON patch",
        &stepped.data,
        &pairs(&[("c", "3")]),
    )?;
    ensure_rejected(
        "a JSON patch whose test fails",
        maps.patch("one", &params, &steps).await,
        422,
        "Invalid",
    )?;
    let meta = maps
        .patch_metadata(
            "one",
            &params,
            &Patch::Merge(json!({"metadata": {"labels": {"l": "1"}}})),
        )
        .await?;
    ensure_equal(
        "a patch with a metadata-only response",
        meta.metadata.labels,
        pairs(&[("l", "1")]),
    )?;

    let deployments: Api<Deployment> = session.api();
    deployments
        .create(&PostParams::default(), &deployment("web", 2))
        .await?;
    let image = json!({"spec": {"template": {"spec": {"containers": [{"name": "main", "image": "main:2"}]}}}});
    let web = deployments
        .patch("web", &params, &Patch::Strategic(image))
        .await?;
    ensure_equal(
        "a change of spec is a new generation",
        web.metadata.generation,
        Some(2),
    )?;
    let containers = web.spec.template.spec.context("no template")?.containers;
    ensure_equal(
        "the image after a strategic merge patch",
        containers[0].image.as_deref(),
        Some("main:2"),
    )?;
    ensure_equal(
        "other container fields are kept",
        containers[0].image_pull_policy.as_deref(),
        Some("IfNotPresent"),
    )?;
    let status =
        json!({"status": {"replicas": 2, "observedGeneration": 2}, "spec": {"replicas": 9}});
    let web = deployments
        .patch_status("web", &params, &Patch::Merge(status))
        .await?;
    let replicas = (
        web.spec.replicas,
        web.status.and_then(|status| status.replicas),
    );
    ensure_equal(
        "a patch of the status leaves the spec",
        replicas,
        (Some(2), Some(2)),
    )?;
    let scale = deployments.get_scale("web").await?;
    let selector = scale.status.and_then(|status| status.selector);
    ensure_equal(
        "the selector of a scale",
        selector.as_deref(),
        Some("app=web"),
    )?;
    let scaled = deployments
        .patch_scale(
            "web",
            &params,
            &Patch::Merge(json!({"spec": {"replicas": 5}})),
        )
        .await?;
    ensure_equal(
        "replicas of the scale",
        scaled.spec.and_then(|spec| spec.replicas),
        Some(5),
    )?;
    let web = deployments.get("web").await?;
    ensure_equal("replicas of the deployment", web.spec.replicas, Some(5))
}

/// Writes that conflict with concurrent changes.
pub(crate) async fn conflicts(session: &Session) -> Result<()> {
    let (maps, post) = (session.maps(), PostParams::default());
    let created = maps
        .create(&post, &config_map("one", &[], &[("a", "1")]))
        .await?;
    let mut changed = created.clone();
    changed.data = pairs(&[("a", "2")]);
    maps.replace("one", &post, &changed).await?;
    let status = ensure_rejected(
        "replace with a stale object",
        maps.replace("one", &post, &changed).await,
        409,
        "Conflict",
    )?;
    ensure_equal(
        "the message",
        &*status.message,
        "Operation cannot be fulfilled on configmaps \"one\": the object has been modified; \
         please apply your changes to the latest version and try again",
    )?;
    let mut entry = maps
        .entry("one")
        .await?
        .and_modify(|one| one.data = pairs(&[("a", "3")]))
        .or_insert(ConfigMap::default);
    maps.patch(
        "one",
        &PatchParams::default(),
        &Patch::Merge(json!({"data": {"b": "1"}})),
    )
    .await?;
    match entry.commit(&post).await {
        Err(kube::api::entry::CommitError::Save(error)) => {
            ensure_rejected("a stale entry", Err::<(), _>(error), 409, "Conflict")?
        }
        other => bail!("a stale entry: {other:?}, should be a conflict"),
    };
    let mut entry = maps
        .entry("two")
        .await?
        .or_insert(|| config_map("two", &[], &[]));
    entry.commit(&post).await?;
    entry.get_mut().data = pairs(&[("a", "1")]);
    entry.commit(&post).await?;
    ensure_equal(
        "an entry that is created and updated",
        maps.get("two").await?.data,
        pairs(&[("a", "1")]),
    )?;

    // Concurrent writers each read, increment and write, retrying on conflict.
    const WRITERS: usize = 6;
    const ROUNDS: usize = 8;
    maps.create(&post, &config_map("sum", &[], &[("sum", "0")]))
        .await?;
    let add = async || -> Result<usize> {
        let mut conflicts = 0;
        loop {
            let mut sum = maps.get("sum").await?;
            let data = sum.data.as_mut().context("no data")?;
            let number: usize = data["sum"].parse()?;
            data.insert("sum".to_owned(), (number + 1).to_string());
            match maps.replace("sum", &post, &sum).await {
                Ok(_) => return Ok(conflicts),
                Err(kube::Error::Api(status)) if status.is_conflict() => conflicts += 1,
                Err(error) => return Err(anyhow!(error)),
            }
        }
    };
    let writer = async || -> Result<usize> {
        let mut conflicts = 0;
        for _ in 0..ROUNDS {
            conflicts += add().await?;
        }
        Ok(conflicts)
    };
    let writers = futures::future::try_join_all((0..WRITERS).map(|_| writer())).await?;
    ensure_true(
        "concurrent writers get conflicts",
        writers.iter().sum::<usize>() > 0,
    )?;
    let sum = maps.get("sum").await?.data.context("no data")?;
    ensure_equal(
        "no addition is lost",
        &*sum["sum"],
        (WRITERS * ROUNDS).to_string(),
    )
}

/// Paginated lists at a single revision.
pub(crate) async fn pages(session: &Session) -> Result<()> {
    let (maps, post) = (session.maps(), PostParams::default());
    for number in 0..7 {
        let parity = if number % 2 == 0 { "even" } else { "odd" };
        maps.create(
            &post,
            &config_map(&format!("m{number}"), &[("parity", parity)], &[]),
        )
        .await?;
    }
    let selected = ListParams::default().labels("parity").limit(3);
    let first = maps.list(&selected).await?;
    ensure_equal(
        "remainingItemCount with a selector",
        first.metadata.remaining_item_count,
        None,
    )?;
    let whole = maps.list(&ListParams::default().limit(3)).await?;
    ensure_equal(
        "remainingItemCount without a selector",
        whole.metadata.remaining_item_count,
        Some(4),
    )?;
    maps.delete("m5", &DeleteParams::default()).await?;
    let mut sizes = Vec::new();
    let mut names = Vec::new();
    let mut page = first.clone();
    loop {
        sizes.push(page.items.len());
        names.extend(page.items.iter().map(ResourceExt::name_any));
        let Some(token) = page.metadata.continue_.filter(|token| !token.is_empty()) else {
            break;
        };
        page = maps.list(&selected.clone().continue_token(&token)).await?;
        let version = &page.metadata.resource_version;
        ensure_equal(
            "each page has the revision of the first",
            version,
            &first.metadata.resource_version,
        )?;
    }
    ensure_equal("sizes of pages", sizes, [3, 3, 1])?;
    ensure_equal(
        "names in pages, one deleted since",
        names,
        ["m0", "m1", "m2", "m3", "m4", "m5", "m6"],
    )?;
    ensure_rejected(
        "a bad token",
        maps.list(&selected.clone().continue_token("x")).await,
        400,
        "BadRequest",
    )?;
    ensure_rejected(
        "a bad selector",
        maps.list(&ListParams::default().labels("a in b")).await,
        400,
        "BadRequest",
    )?;
    ensure_rejected(
        "an unsupported field selector",
        maps.list(&ListParams::default().fields("data.a=1")).await,
        400,
        "BadRequest",
    )?;
    let version = first
        .metadata
        .resource_version
        .context("no resourceVersion")?;
    let then = ListParams::default()
        .labels("parity=odd")
        .at(&version)
        .matching(VersionMatch::Exact);
    let then = maps.list(&then).await?;
    ensure_equal(
        "a list at an older revision",
        then.iter().map(ResourceExt::name_any).collect::<Vec<_>>(),
        ["m1", "m3", "m5"],
    )?;
    let now = maps
        .list(
            &ListParams::default()
                .labels("parity notin (even),parity")
                .match_any(),
        )
        .await?;
    ensure_equal(
        "a list from now",
        now.iter().map(ResourceExt::name_any).collect::<Vec<_>>(),
        ["m1", "m3"],
    )?;
    let meta = maps
        .list_metadata(&ListParams::default().labels("parity=even").limit(10))
        .await?;
    ensure_equal("a list of metadata", meta.items.len(), 4)?;
    let everywhere: Api<ConfigMap> = Api::all(session.client.clone());
    let fields = format!("metadata.namespace={},metadata.name=m3", session.namespace);
    let found = everywhere
        .list(&ListParams::default().fields(&fields))
        .await?;
    ensure_equal("one of all namespaces", found.items.len(), 1)?;
    ensure_equal(
        "its namespace",
        found.items[0].meta().namespace.as_deref(),
        Some(&*session.namespace),
    )
}
