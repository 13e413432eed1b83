//! Rules for keys that another layer protects, such as the objects of an API that is built on the store.

use holdfast_state::View;
use holdfast_state::mvcc::range::Interval;

/// A key range in which a key marks the store as protected. The mark is replicated and included in backups, so it
/// applies on every member, however that member is configured.
#[derive(Debug, PartialEq, Eq)]
pub struct Marker {
    /// The first key of the range.
    pub start: &'static [u8],
    /// The key after the range.
    pub end: &'static [u8],
}

impl Marker {
    /// Returns whether the store is marked.
    pub fn is_set(&self, view: &View) -> bool {
        view.index.count(&Interval {
            start: self.start,
            end: Some(self.end),
        }) > 0
    }
}

/// Whether a rule applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Enforcement {
    /// It does not apply.
    #[default]
    Never,
    /// It applies while the store is marked. The marker must be that of [`Config::marker`](crate::config::Config::marker).
    IfMarked(&'static Marker),
    /// It always applies.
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
        self == Self::Always || matches!(self, Self::IfMarked(marker) if marker.is_set(view))
    }
}
