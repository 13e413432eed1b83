//! The roles and bindings that every cluster has, and cluster roles that are made of others.

use holdfast_machinery::auth::{bootstrap_policy, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::scheme::kind::Kinds;

use super::garbage;
use crate::resource::objects::Change;
use crate::resource::objects::stored::{self, Stored};
use crate::resource::{Api, error, meta};

/// Creates those that are missing, and gives the others back what they lack. The new ones share a few transactions: a write
/// for each would make the first start several times as long.
pub(super) async fn furnish(api: &Api) -> Result<(), Status> {
    let (mut change, mut bytes) = (Change::default(), 0);
    for mut builtin in bootstrap_policy::builtin() {
        let kind = Kinds::builtin().named(
            rbac::GROUP,
            "v1",
            builtin["kind"].as_str().unwrap_or_default(),
        );
        let kind = kind.ok_or_else(error::broken)?;
        let (namespace, name) = (
            meta::text(&builtin, "namespace"),
            meta::text(&builtin, "name"),
        );
        let key = kind.key(namespace, name);
        if let Some(found) = api.registry.look(&key)? {
            let old = found.apart(kind)?.value;
            let mut new = old.clone();
            bootstrap_policy::top_up(&mut new, &builtin);
            if new != old {
                garbage::change(api, kind, namespace, name, &|stored| {
                    bootstrap_policy::top_up(stored, &builtin)
                })
                .await?;
            }
            continue;
        }
        defaulting::fill(kind, &mut builtin);
        builtin["metadata"]["uid"] = uuid::Uuid::new_v4().to_string().into();
        builtin["metadata"]["creationTimestamp"] = meta::timestamp(api.registry.now()).into();
        let value = stored::keep(kind, &builtin);
        bytes += value.len() + 2 * key.len();
        change.only_at(&key, 0).put(&key, value, 0);
        if bytes > api.registry.most_bytes / 2 {
            commit(api, std::mem::take(&mut change)).await?;
            bytes = 0;
        }
    }
    if bytes > 0 {
        commit(api, change).await?;
    }
    Ok(())
}

async fn commit(api: &Api, change: Change) -> Result<(), Status> {
    match api.registry.commit(change, "").await? {
        Some(_) => Ok(()),
        None => Err(meta::too_busy(
            api.kind(rbac::GROUP, "v1", "clusterroles"),
            "",
        )),
    }
}

/// Gives each cluster role that is made of others their rules. False if it must be tried again.
pub(super) async fn aggregate(api: &Api) -> Result<bool, Status> {
    let kind = api.kind(rbac::GROUP, "v1", "clusterroles");
    let records = api
        .registry
        .all_at(&api.registry.reader().view(), &kind.key("", ""))?;
    // There may be thousands, and this thread serves clients, too.
    let compare = tokio::task::spawn_blocking(move || {
        let all = records
            .iter()
            .filter_map(|record| Stored::of(record).apart(kind).ok());
        let all: Vec<Value> = all.map(|role| role.value).collect();
        (bootstrap_policy::aggregate(&all), all)
    });
    let (changed, all) = compare.await.map_err(|_| error::broken())?;
    let mut is_done = true;
    for (place, rules) in changed {
        let seen = &all[place];
        let edit = |role: &mut Value| {
            // If it has changed since, its event brings us back here.
            if role["metadata"]["resourceVersion"] == seen["metadata"]["resourceVersion"] {
                role["rules"] = rules.clone();
                role.as_object_mut()
                    .into_iter()
                    .for_each(|fields| fields.retain(|_, field| !field.is_null()));
            }
        };
        is_done &= garbage::change(api, kind, "", meta::text(seen, "name"), &edit).await?;
    }
    Ok(is_done)
}
