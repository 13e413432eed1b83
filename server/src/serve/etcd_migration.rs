//! What to tell somebody who starts Holdfast on the data folder of an etcd.

use std::path::Path;

use crate::config::Config;

/// How to copy the data of etcd's folder `member`, so that a start with the same flags is the same member.
pub(super) fn advice(config: &Config, member: &Path) -> String {
    let own = quoted(&member.join("snap/db").to_string_lossy());
    let mut new = "--data-dir NEW".to_owned();
    if config.store.wal_dir.is_some() {
        new.push_str(" --wal-dir NEW-WAL");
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
        .map(|(flag, value)| format!(" --{flag} {}", quoted(value)))
        .collect();
    let restore = |file: &str| {
        format!(
            "run `holdfast snapshot restore {file} --skip-hash-check {new}{flags}`, and start holdfast with {new}"
        )
    };
    // Members that were restored from different files would differ.
    let steps = if config
        .store
        .initial_cluster
        .iter()
        .any(|(name, _)| *name != config.store.name)
    {
        format!(
            "To copy the data, stop the clients, and then all members with SIGTERM. All members need the same file: copy {own} \
             of one member to each machine, as FILE. On this machine, {}",
            restore("FILE")
        )
    } else {
        format!(
            "To copy the data, stop etcd with SIGTERM, {}. That makes a cluster of one: if etcd has more members, follow \
             docs/migrate.md instead",
            restore(&own)
        )
    };
    format!(
        "{steps}. If etcd has crashed, first start it again and wait until it answers: otherwise the copy lacks its last \
         writes. etcd's folder stays as it is"
    )
}

/// A word as a shell takes it.
fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/.,:=_-".contains(letter);
    if word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
