//! Checks of the repository itself: its dependencies, and the claims of its documentation.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod architecture;
mod documents;

use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
