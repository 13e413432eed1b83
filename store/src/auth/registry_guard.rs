//! The replicated marker that indicates that a store holds the objects of Holdfast's own Kubernetes API.
//!
//! It is an ordinary key, so it is replicated and included in snapshots and backups. Every member guards `/registry/`
//! based on it, whether or not that member serves the API. kube-apiserver never writes below `/registry/holdfast/`.

use holdfast_state::View;
use holdfast_state::mvcc::range::Interval;

/// Written together with the API's first write.
pub const KEY: &str = "/registry/holdfast/api";

/// The key that signs service account tokens. It is not an object, so no RBAC role can reveal it.
pub const SIGNING_KEY: &str = "/registry/holdfast/signing-key";

/// Returns whether the store is marked. The signing key also counts, because data that predates the marker has only
/// that.
pub fn is_set(view: &View) -> bool {
    let own_keys = Interval {
        start: b"/registry/holdfast/",
        end: Some(b"/registry/holdfast0"),
    };
    view.index.count(&own_keys) > 0
}

/// Whether a rule about `/registry/` applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Enforcement {
    /// It does not apply.
    #[default]
    Never,
    /// It applies while the store is marked.
    IfMarked,
    /// It applies, because this member serves the Kubernetes API.
    Always,
}

/// The requirement on a watch's client, beyond its certificate. It is rechecked, because roles can change during a
/// watch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchRule {
    /// When the client must authenticate as an etcd user.
    pub enforcement: Enforcement,
    /// Whether that user needs the role `root`.
    pub needs_root: bool,
}

impl Enforcement {
    /// Returns whether the rule applies to this state.
    pub fn applies(self, view: &View) -> bool {
        self == Self::Always || self == Self::IfMarked && is_set(view)
    }
}
