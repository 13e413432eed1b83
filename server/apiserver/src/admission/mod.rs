//! Admission control: the plugins, policies and webhooks that mutate or reject a write.
//!
//! - `chain`: runs the plugins for one write, in upstream's order. `plugin`: one module for each of them.
//! - `configuration`: the stored policies and webhooks, compiled. `hooks`: what their four plugins share.
//! - `write_check`, `escalation`: the permissions that depend on the object.
//!
//! Plugins read from the local replica. Where a stale read would matter, they add a compare to the transaction.

mod chain;
mod configuration;
mod escalation;
mod hooks;
pub(crate) mod plugin;
mod write_check;

use std::sync::Arc;

use holdfast_machinery::admission::podsecurity;
use holdfast_net::offload::Offload;

pub(crate) use self::chain::Chain;
use self::configuration::ConfigurationCache;
use self::write_check::WriteCheck;
use crate::authorization::Authorizer;
use crate::discovery::ResourceSetCache;
use crate::options::{AdmissionPlugin, AuthOptions};
use crate::storage::client::StorageClient;

/// How many policies that run long are evaluated concurrently.
const MAX_LONG_EVALUATIONS: usize = 1;

/// What all writes share.
pub(crate) struct Admission {
    storage: StorageClient,
    authorizer: Arc<Authorizer>,
    resource_sets: Arc<ResourceSetCache>,
    auth_options: Arc<AuthOptions>,
    pod_security: podsecurity::Configuration,
    /// See [`Options::runs_controllers`](crate::options::Options::runs_controllers).
    runs_controllers: bool,
    configurations: ConfigurationCache,
    long_evaluations: Offload,
}

impl Admission {
    pub(crate) fn new(
        storage: StorageClient,
        authorizer: Arc<Authorizer>,
        resource_sets: Arc<ResourceSetCache>,
        auth_options: Arc<AuthOptions>,
        pod_security: podsecurity::Configuration,
        runs_controllers: bool,
    ) -> Self {
        Self {
            storage,
            authorizer,
            resource_sets,
            auth_options,
            pod_security,
            runs_controllers,
            configurations: ConfigurationCache::default(),
            long_evaluations: Offload::new(MAX_LONG_EVALUATIONS),
        }
    }

    fn is_enabled(&self, plugin: AdmissionPlugin) -> bool {
        !self.auth_options.disabled_plugins.contains(&plugin)
    }
}
