//! The core API group.

pub(crate) mod componentstatus;
pub(crate) mod limitrange;
pub(crate) mod location;
pub(crate) mod namespace;
pub(crate) mod persistentvolume;
pub(crate) mod pod;
pub(crate) mod replicationcontroller;
pub(crate) mod resourcequota;
pub(crate) mod secret;
pub(crate) mod service;
pub(crate) mod serviceaccount;
