//! The admission plugins, under the names of their kube-apiserver counterparts.

pub(crate) mod certificates;
pub(crate) mod defaulttolerationseconds;
pub(crate) mod limitranger;
pub(crate) mod namespacelifecycle;
pub(crate) mod noderestriction;
pub(crate) mod priority;
pub(crate) mod resourcequota;
pub(crate) mod serviceaccount;
pub(crate) mod storageobjectinuseprotection;
