//! Migration instructions for a user who starts Holdfast on an etcd data directory.

use std::path::Path;

use crate::config::Config;

/// Returns instructions for importing etcd's `member` directory, so that starting with the same flags keeps the
/// member's identity.
pub(super) fn instructions(config: &Config, member: &Path) -> String {
    let db_file = shell_quote(&member.join("snap/db").to_string_lossy());
    let mut new_dir_flags = "--data-dir NEW".to_owned();
    if config.store.wal_dir.is_some() {
        new_dir_flags.push_str(" --wal-dir NEW-WAL");
    }
    let members = config.store.initial_cluster.iter();
    let members: Vec<_> = members.map(|(name, url)| format!("{name}={url}")).collect();
    let flags = [
        ("name", config.store.name.clone()),
        ("initial-cluster", members.join(",")),
        (
            "initial-cluster-token",
            config.store.initial_cluster_token.clone(),
        ),
        (
            "initial-advertise-peer-urls",
            config.store.initial_advertise_peer_urls.join(","),
        ),
    ];
    let flags: String = flags
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(flag, value)| format!(" --{flag} {}", shell_quote(value)))
        .collect();
    let restore = |file: &str| {
        format!(
            "run `holdfast snapshot restore {file} --skip-hash-check {new_dir_flags}{flags}`, and start holdfast with {new_dir_flags}"
        )
    };
    // Members restored from different files would diverge.
    let steps = if config
        .store
        .initial_cluster
        .iter()
        .any(|(name, _)| *name != config.store.name)
    {
        format!(
            "To copy the data, stop the clients, and then all members with SIGTERM. All members need the same file: copy {db_file} \
             of one member to each machine, as FILE. On this machine, {}",
            restore("FILE")
        )
    } else {
        format!(
            "To copy the data, stop etcd with SIGTERM, {}. This creates a single-member cluster: if etcd has more members, follow \
             docs/operations/migrate-from-etcd.md instead",
            restore(&db_file)
        )
    };
    format!(
        "{steps}. If etcd has crashed, first start it again and wait until it responds: otherwise the copy lacks its last \
         writes. etcd's data directory is not modified"
    )
}

/// Quotes a word for the shell.
fn shell_quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/.,:=_-".contains(c);
    if word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
