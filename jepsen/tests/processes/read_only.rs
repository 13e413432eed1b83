//! A file system that becomes read-only under load, and is mounted so at the next start: the server ends with a message
//! and loses nothing.
//!
//! Needs root for the mount.

use anyhow::ensure;
use holdfast_testkit::seed;

use super::{is_skipped, one_member, pass};

#[test]
fn a_node_on_a_read_only_mount_reports_it_and_loses_no_data() -> anyhow::Result<()> {
    let mut conditions = one_member(&["disk-read-only"], seed())?;
    if is_skipped(&conditions) {
        return Ok(());
    }
    conditions.seconds = 4;
    let (_, log) = pass(&conditions)?;
    for text in [
        "the node stops: it cannot keep its promises any more",
        "mounted read-only; mount it writable, or choose another folder",
    ] {
        ensure!(log.contains(text), "it did not say `{text}`:\n{log}");
    }
    Ok(())
}
