//! The roles and bindings that this member knows. The index may be a moment behind the store, so each of its answers comes with
//! a proof (`access/proof.rs`).

use holdfast_machinery::auth::rbac;
use holdfast_machinery::auth::rbac::{Rights, Source};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kinds;
use parking_lot::{RwLock, RwLockReadGuard};

use super::follower::{Follower, News};
use crate::resource::objects::{Registry, stored};

pub(crate) struct LiveRights {
    rights: RwLock<Rights>,
    /// Each follows roles and their bindings.
    followers: [Follower; 2],
}

impl LiveRights {
    pub(crate) fn new() -> Self {
        Self {
            rights: RwLock::default(),
            followers: ["/registry/clusterrole", "/registry/role"].map(Follower::new),
        }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Rights> {
        self.rights.read()
    }

    /// Returns once the index has all roles and bindings that were acknowledged before.
    pub(crate) async fn catch_up(&self, registry: &Registry) -> Result<(), Status> {
        let asked = registry.barrier_if_led().await;
        // Without a leader, it gets at least what this member has.
        let revision = registry.reader().view().revision;
        let [one, other] = &self.followers;
        tokio::try_join!(one.reach(revision), other.reach(revision))?;
        asked
    }

    /// Keeps the index up to date for as long as the node runs.
    pub(crate) async fn follow(&self, registry: &Registry) {
        let [one, other] = self.followers.each_ref().map(|follower| {
            follower.follow(registry, |news| {
                self.hear(follower.prefix, &news);
                Ok(())
            })
        });
        tokio::join!(one, other);
    }

    fn hear(&self, prefix: &str, news: &News<'_>) {
        if news.is_all {
            self.rights.write().remove_all(prefix);
        }
        for item in &news.items {
            let key = String::from_utf8_lossy(item.key);
            // The keys of a custom group such as `roles.example.com` have the same prefix.
            let plural = key.split('/').nth(2).unwrap_or_default();
            let Some(kind) = Kinds::builtin().at(rbac::GROUP, "v1", plural) else {
                continue;
            };
            let object = item
                .value
                .map(|value| stored::parse(value, item.revision, kind));
            if let Some(Err(error)) = &object {
                tracing::warn!(%key, error = error.message, "a role or binding cannot be read, and allows nothing");
            }
            match object {
                Some(Ok(object)) => self.rights.write().put(
                    &Source {
                        key: key.into(),
                        revision: item.revision,
                    },
                    &object,
                ),
                _ => self.rights.write().remove(&key),
            }
        }
    }
}
