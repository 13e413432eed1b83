//! Collects the warnings and audit annotations of a request. Unlike its result, they also accompany an error.

use std::sync::Arc;

use parking_lot::Mutex;

/// The maximum number of warnings, and of annotations, of one request.
const MAX_NOTES: usize = 256;

#[derive(Default)]
pub(crate) struct Notes {
    pub(crate) warnings: Vec<String>,
    /// Pairs of key and value.
    pub(crate) annotations: Vec<(String, String)>,
}

/// Shared by all clones of a request. The default value discards everything.
#[derive(Clone, Default)]
pub(crate) struct Recorder(Option<Arc<Mutex<Notes>>>);

impl Recorder {
    pub(crate) fn new() -> Self {
        Self(Some(Arc::default()))
    }

    pub(crate) fn record(&self, notes: Notes) {
        let is_empty = notes.warnings.is_empty() && notes.annotations.is_empty();
        let Some(mut recorded) = self
            .0
            .as_ref()
            .filter(|_| !is_empty)
            .map(|shared| shared.lock())
        else {
            return;
        };
        recorded.warnings.extend(notes.warnings);
        recorded.warnings.truncate(MAX_NOTES);
        recorded.annotations.extend(notes.annotations);
        recorded.annotations.truncate(MAX_NOTES);
    }

    pub(crate) fn take(&self) -> Notes {
        let shared = self.0.as_ref();
        shared
            .map(|shared| std::mem::take(&mut *shared.lock()))
            .unwrap_or_default()
    }
}
