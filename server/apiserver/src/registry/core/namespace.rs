//! Namespaces.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::{Txn, codec};

/// The namespaces that cannot be deleted.
const IMMORTAL_NAMESPACES: [&str; 3] = ["default", "kube-system", "kube-public"];

pub(crate) struct NamespaceStrategy;

impl Strategy for NamespaceStrategy {
    fn defaults_depend_on_metadata(&self) -> bool {
        true
    }

    fn prepare_for_create(
        &self,
        registry: &Registry,
        _request: &Request,
        object: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        create_default_service_account(registry, meta::field(object, "name"), txn)
    }

    /// Only the `finalize` subresource changes the finalizers in the spec.
    fn prepare_for_update(
        &self,
        _registry: &Registry,
        old: &Value,
        new: &mut Value,
        subresource: &str,
    ) {
        if subresource.is_empty() {
            new["spec"] = old["spec"].clone();
        }
    }

    fn validate_delete(
        &self,
        _registry: &Registry,
        resource: &ApiResource,
        object: &Value,
    ) -> Result<(), Status> {
        let name = meta::field(object, "name");
        if IMMORTAL_NAMESPACES.contains(&name) {
            let object_ref = meta::object_ref(resource, name);
            return Err(Status::forbidden(
                object_ref,
                "this namespace may not be deleted",
            ));
        }
        Ok(())
    }

    fn delays_deletion(&self, object: &Value) -> bool {
        object["spec"]["finalizers"]
            .as_array()
            .is_some_and(|finalizers| !finalizers.is_empty())
    }

    fn mark_terminating(&self, object: &mut Value) {
        object["status"]["phase"] = json!("Terminating");
    }
}

/// Adds the `default` service account to the transaction that creates a namespace.
fn create_default_service_account(
    registry: &Registry,
    namespace: &str,
    txn: &mut Txn,
) -> Result<(), Status> {
    let accounts = meta::builtin("", "v1", "serviceaccounts");
    let key = accounts.key(namespace, "default");
    if registry.options.runs_controllers && registry.storage.get(&key)?.is_none() {
        let account = json!({
            "kind": "ServiceAccount",
            "apiVersion": "v1",
            "metadata": {
                "name": "default",
                "namespace": namespace,
                "uid": uuid::Uuid::new_v4().to_string(),
                "creationTimestamp": meta::timestamp(registry.storage.now()),
            },
        });
        txn.compare_mod_revision(&key, 0);
        txn.put(&key, codec::encode(accounts, &account), 0);
    }
    Ok(())
}
