//! The admission plugins, under the names of their kube-apiserver counterparts.

pub(crate) mod certificates;
pub(crate) mod defaultingressclass;
pub(crate) mod defaultstorageclass;
pub(crate) mod defaulttolerationseconds;
pub(crate) mod limitranger;
pub(crate) mod mutatingadmissionpolicy;
pub(crate) mod mutatingadmissionwebhook;
pub(crate) mod namespacelifecycle;
pub(crate) mod nodedeclaredfeaturevalidator;
pub(crate) mod noderestriction;
pub(crate) mod persistentvolumeclaimresize;
pub(crate) mod podresizevalidator;
pub(crate) mod podsecurity;
pub(crate) mod podtopologylabels;
pub(crate) mod priority;
pub(crate) mod resourcequota;
pub(crate) mod runtimeclass;
pub(crate) mod serviceaccount;
pub(crate) mod storageobjectinuseprotection;
pub(crate) mod taintnodesbycondition;
pub(crate) mod validatingadmissionpolicy;
pub(crate) mod validatingadmissionwebhook;

use std::cmp::Reverse;

use holdfast_machinery::json::Value;

use crate::meta;

/// Returns the name of the newest class that has one of these annotations set to `true`.
fn default_class(classes: &[Value], annotations: &[&str]) -> Option<Value> {
    let is_default = |class: &&Value| {
        annotations
            .iter()
            .any(|key| class["metadata"]["annotations"][key] == "true")
    };
    let defaults = classes.iter().filter(is_default);
    let newest = defaults.max_by_key(|class| {
        (
            meta::field(class, "creationTimestamp"),
            Reverse(meta::field(class, "name")),
        )
    })?;
    Some(newest["metadata"]["name"].clone())
}
