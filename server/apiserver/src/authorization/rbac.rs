//! The RBAC authorizer, and its index of roles and bindings. The index may lag behind the store, so each of its
//! decisions carries [`AuthPreconditions`].

use holdfast_machinery::auth::rbac::{RbacIndex, Source};
use holdfast_machinery::auth::{Attributes, UserInfo, rbac};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::Scheme;
use parking_lot::{RwLock, RwLockReadGuard};

use super::{Authorizer, Decision, is_public};
use crate::authentication::preconditions::AuthPreconditions;
use crate::storage::client::StorageClient;
use crate::storage::codec;
use crate::storage::reflector::{Delta, Reflector};

pub(crate) struct RbacCache {
    rbac: RwLock<RbacIndex>,
    /// One for ClusterRoles and their bindings, and one for Roles and theirs.
    reflectors: [Reflector; 2],
}

impl RbacCache {
    pub(crate) fn new() -> Self {
        Self {
            rbac: RwLock::default(),
            reflectors: ["/registry/clusterrole", "/registry/role"].map(Reflector::new),
        }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, RbacIndex> {
        self.rbac.read()
    }

    /// Waits until the index includes every write that was acknowledged before the call.
    pub(crate) async fn catch_up(&self, storage: &StorageClient) -> Result<(), Status> {
        let result = storage.read_barrier_if_leader_known().await;
        // Without a leader, it catches up at least with the local state.
        let revision = storage.snapshot().revision;
        let [cluster_scoped, namespaced] = &self.reflectors;
        tokio::try_join!(
            cluster_scoped.wait_for_revision(revision),
            namespaced.wait_for_revision(revision)
        )?;
        result
    }

    /// Keeps the index up to date. Never returns.
    pub(crate) async fn run(&self, storage: &StorageClient) {
        let [cluster_scoped, namespaced] = self.reflectors.each_ref().map(|reflector| {
            reflector.run(storage, |delta| {
                self.apply(reflector.prefix, &delta);
                Ok(())
            })
        });
        tokio::join!(cluster_scoped, namespaced);
    }

    fn apply(&self, prefix: &str, delta: &Delta<'_>) {
        if delta.is_relist {
            self.rbac.write().remove_prefix(prefix);
        }
        for item in &delta.items {
            let key = String::from_utf8_lossy(item.key);
            // The keys of a custom group such as `roles.example.com` have the same prefix.
            let plural = key.split('/').nth(2).unwrap_or_default();
            let Some(resource) = Scheme::builtin().find_resource(rbac::GROUP, "v1", plural) else {
                continue;
            };
            let object = item
                .value
                .map(|value| codec::decode(value, item.revision, resource));
            if let Some(Err(error)) = &object {
                tracing::warn!(%key, error = error.message, "cannot decode a role or binding; it grants no permissions");
            }
            match object {
                Some(Ok(object)) => self.rbac.write().put(
                    &Source {
                        key: key.into(),
                        revision: item.revision,
                    },
                    &object,
                ),
                _ => self.rbac.write().remove(&key),
            }
        }
    }
}

/// How often the index is queried again after a stale result.
const MAX_INDEX_ATTEMPTS: usize = 5;

/// The role that grants everyone access to the health and version endpoints.
const PUBLIC_ROLE: &str = "/registry/clusterroles/system:public-info-viewer";

impl Authorizer {
    /// Returns `None` if no role allows the request, or if the index is stale.
    pub(crate) fn authorize_from_index(
        &self,
        user: &UserInfo,
        attrs: &Attributes<'_>,
    ) -> Option<Decision> {
        let rbac = self.rbac.read();
        let Some((binding, role)) = rbac.authorize(user, attrs) else {
            // Health checks must work before the cluster has its first leader.
            return (is_public(attrs) && rbac.role(PUBLIC_ROLE).is_none())
                .then(|| Decision::allow(AuthPreconditions::default()));
        };
        let mut preconditions = AuthPreconditions::default();
        preconditions.require_unmodified(&binding.source);
        preconditions.require_unmodified(&role.source);
        Some(Decision {
            reason: Some(binding.reason.clone()),
            ..Decision::allow(preconditions.verified(&self.storage)?)
        })
    }

    /// Retries after catching up, because this member may not have applied a new permission yet. Without a leader, the
    /// local state decides.
    pub(crate) async fn authorize_from_latest_index(
        &self,
        user: &UserInfo,
        attrs: &Attributes<'_>,
    ) -> Decision {
        for _ in 0..MAX_INDEX_ATTEMPTS {
            let is_latest = self.rbac.catch_up(&self.storage).await.is_ok();
            if let Some(decision) = self.authorize_from_index(user, attrs) {
                return decision;
            }
            if !is_latest || self.rbac.read().authorize(user, attrs).is_none() {
                break;
            }
        }
        match self
            .rbac
            .read()
            .missing_roles_message(user, attrs.namespace)
            .as_str()
        {
            "" => Decision::default(),
            missing_roles => Decision::no_opinion(&format!("RBAC: {missing_roles}")),
        }
    }
}
