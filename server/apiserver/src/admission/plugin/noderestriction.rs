//! NodeRestriction: limits what a kubelet may write.

use holdfast_machinery::admission::noderestriction::{NodeRestrictionError, NodeWrite};
use holdfast_machinery::auth::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::WriteCheck;
use crate::meta;

impl WriteCheck<'_> {
    pub(crate) async fn restrict_node(
        &mut self,
        node: &str,
        new: Option<&Value>,
    ) -> Result<(), Status> {
        let result = {
            let snapshot = self.admission.storage.snapshot();
            // An unreadable object is treated as missing, which rejects the write.
            let find = |group: &str, plural: &str, name: &str| {
                let found = self.admission.storage.get_builtin(
                    &snapshot,
                    (group, plural),
                    self.attrs.namespace,
                    name,
                );
                found.map(|(_, object)| object).unwrap_or_default()
            };
            NodeWrite {
                node,
                attrs: self.attrs,
                old: self.old,
                new,
                find: &find,
            }
            .admit()
        };
        let Err(NodeRestrictionError {
            message,
            unless_authorized,
        }) = result
        else {
            return Ok(());
        };
        if let Some((verb, resource, name)) = unless_authorized
            && self
                .is_allowed(Attributes {
                    verb,
                    resource: &resource,
                    subresource: "",
                    name: &name,
                    ..self.attrs
                })
                .await
        {
            return Ok(());
        }
        let names = [
            self.attrs.name,
            new.map_or("", |new| meta::field(new, "generateName")),
        ];
        let name = names
            .into_iter()
            .find(|name| !name.is_empty())
            .unwrap_or("Unknown");
        Err(Status::forbidden(
            Attributes { name, ..self.attrs }.status_details(),
            &message,
        ))
    }
}
