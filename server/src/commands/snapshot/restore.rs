//! `holdfast snapshot restore`: creates a data directory from a snapshot file.

use holdfast_store::backup::Failure;
use holdfast_store::backup::restore::{self, Options};

use super::reporter;
use crate::config::RestoreOptions;

pub(super) fn run(options: &RestoreOptions) -> Result<(), Failure> {
    let restore = Options {
        skips_hash_check: options.skips_hash_check,
        bump_revision: options.bump_revision,
    };
    restore::restore(&options.file, &options.config, restore, &mut reporter())
}
