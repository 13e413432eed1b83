//! A file system becomes read-only under load, and is still read-only at the next start. The server must exit with an
//! error and lose no data.
//!
//! Requires root.

use anyhow::ensure;
use holdfast_testkit::seed;

use super::{run_expecting_pass, single_member};

#[test]
fn a_node_on_a_read_only_mount_reports_it_and_loses_no_data_as_root() -> anyhow::Result<()> {
    let mut config = single_member(&["disk-read-only"], seed())?;
    config.seconds = 4;
    let (_, log) = run_expecting_pass(&config)?;
    for text in [
        "the node stops because of a fatal error",
        "mounted read-only; mount it writable, or choose another directory",
    ] {
        ensure!(
            log.contains(text),
            "the log does not contain `{text}`:\n{log}"
        );
    }
    Ok(())
}
