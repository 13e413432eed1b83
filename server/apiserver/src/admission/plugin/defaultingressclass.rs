//! DefaultIngressClass: sets the class of an Ingress that has none.

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;

pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    ingress: &mut Value,
) -> Result<(), Status> {
    if attrs.creates("networking.k8s.io", "ingresses")
        && ingress["spec"]["ingressClassName"].is_null()
        && ingress["metadata"]["annotations"]["kubernetes.io/ingress.class"].is_null()
        && let Some(name) = super::default_class(
            &chain.list(("networking.k8s.io", "ingressclasses"), "")?,
            &["ingressclass.kubernetes.io/is-default-class"],
        )
    {
        ingress["spec"]["ingressClassName"] = name;
    }
    Ok(())
}
