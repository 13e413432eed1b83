//! Compares each member's CA with the leader's, which is in the ConfigMap `extension-apiserver-authentication`.

use std::time::Duration;

use holdfast_machinery::meta::status::Status;

use super::bootstrap::ensure_config_maps;
use crate::meta;
use crate::options::Host;
use crate::registry::Registry;

const INTERVAL: Duration = Duration::from_secs(1);

/// During a rotation, members briefly differ.
const MIN_MISMATCHES: usize = 3;

const END_OF_CERTIFICATE: &str = "-----END CERTIFICATE-----";

const WARNING: &str = "the CA of this member's Kubernetes API differs from the leader's, so no kubeconfig works with both. \
                       Copy ca.crt and ca.key from the leader's --api-cert-dir, and restart this member";

/// Keeps the ConfigMap up to date on the leader, and reports a mismatch on the other members.
pub(super) async fn run(registry: &Registry, host: &dyn Host) {
    let (mut known, mut mismatches) = (host.client_ca(), 0);
    while !known.is_empty() {
        tokio::time::sleep(INTERVAL).await;
        let own = host.client_ca();
        if own != known
            && (!registry.storage.is_leader() || ensure_config_maps(registry, &own).await.is_ok())
        {
            known.clone_from(&own);
        }
        let first = own
            .split_inclusive(END_OF_CERTIFICATE)
            .next()
            .unwrap_or_default();
        mismatches = match published(registry) {
            Ok(Some(published)) if !published.contains(first) => mismatches + 1,
            _ => 0,
        };
        if mismatches == MIN_MISMATCHES {
            tracing::warn!("{WARNING}");
        }
        host.set_warning((mismatches >= MIN_MISMATCHES).then_some(WARNING));
    }
}

fn published(registry: &Registry) -> Result<Option<String>, Status> {
    let maps = meta::builtin("", "v1", "configmaps");
    let key = maps.key("kube-system", "extension-apiserver-authentication");
    let Some(stored) = registry.storage.get(&key)? else {
        return Ok(None);
    };
    Ok(stored.value(maps)?["data"]["client-ca-file"]
        .as_str()
        .map(str::to_owned))
}
