//! IPAddresses, which mark the cluster IPs of Services as allocated.

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;

pub(crate) struct IpAddressStrategy;

impl Strategy for IpAddressStrategy {
    /// Upstream allows the delete and recreates the object. In between, a second Service could get the address.
    fn validate_delete(
        &self,
        registry: &Registry,
        resource: &ApiResource,
        object: &Value,
    ) -> Result<(), Status> {
        let (address, parent) = (meta::field(object, "name"), &object["spec"]["parentRef"]);
        let (namespace, name) = (parent["namespace"].text(), parent["name"].text());
        let storage = &registry.storage;
        let (_, service) =
            storage.get_builtin(&storage.snapshot(), ("", "services"), namespace, name)?;
        if service["spec"]["clusterIP"] != address {
            return Ok(());
        }
        Err(Status::forbidden(
            meta::object_ref(resource, address),
            &format!(
                "it is the cluster IP of the Service {namespace}/{name}, and is deleted with it"
            ),
        ))
    }
}
