//! Member and cluster IDs, computed as in etcd, because tools and operators compare them.

use sha1::{Digest, Sha1};

/// Returns the ID of an initial member.
pub(crate) fn bootstrap_member_id(peer_urls: &[String], token: &str) -> u64 {
    member_id(peer_urls, token, None)
}

/// Returns the ID of a member added at the given Unix time. A member that is added again gets a new ID.
pub(crate) fn added_member_id(peer_urls: &[String], token: &str, unix_seconds: i64) -> u64 {
    member_id(peer_urls, token, Some(unix_seconds))
}

/// Returns the ID of a cluster with these initial members.
pub(crate) fn cluster_id(members: &[u64]) -> u64 {
    let mut members = members.to_vec();
    members.sort_unstable();
    let mut hash = Sha1::new();
    members
        .iter()
        .for_each(|member| hash.update(member.to_be_bytes()));
    truncate(hash)
}

/// Returns the ID of the cluster that a recovery creates from a member of `previous`. The timestamp ensures that
/// recovering a copy of the same data directory yields a different cluster.
pub fn recovered_cluster_id(previous: u64, member: u64, unix_nanos: u128) -> u64 {
    let mut hash = Sha1::new();
    hash.update(b"recovered");
    hash.update(previous.to_be_bytes());
    hash.update(member.to_be_bytes());
    hash.update(unix_nanos.to_be_bytes());
    // Zero is not a valid ID.
    truncate(hash).max(1)
}

/// Returns the ID of a cluster that is restored from a snapshot. With several members, the ID depends on the snapshot's
/// digest and the revision bump, because all members must start with the same data. Otherwise, a
/// member of the old cluster that returns with its data directory, URLs and token would be accepted into this one.
pub(crate) fn restored_cluster_id(members: &[u64], digest: &[u8], raised_by: i64) -> u64 {
    let base_id = cluster_id(members);
    if members.len() < 2 {
        return base_id;
    }
    let mut hash = Sha1::new();
    hash.update(b"restored");
    hash.update(base_id.to_be_bytes());
    hash.update(digest);
    hash.update(raised_by.to_be_bytes());
    truncate(hash).max(1)
}

fn member_id(peer_urls: &[String], token: &str, unix_seconds: Option<i64>) -> u64 {
    let mut urls: Vec<_> = peer_urls.iter().map(String::as_str).collect();
    urls.sort_unstable();
    let mut hash = Sha1::new();
    urls.iter().for_each(|url| hash.update(url.as_bytes()));
    hash.update(token.as_bytes());
    if let Some(seconds) = unix_seconds {
        hash.update(seconds.to_string().as_bytes());
    }
    truncate(hash)
}

/// Returns the first eight bytes of the digest.
fn truncate(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    digest
        .iter()
        .take(8)
        .fold(0, |id, byte| id << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_node_has_the_same_ids_as_in_etcd() {
        let member = bootstrap_member_id(&["http://localhost:2380".to_owned()], "etcd-cluster");
        assert_eq!(member, 0x8e9e_05c5_2164_694d);
        assert_eq!(cluster_id(&[member]), 0xcdf8_1819_4e3a_8c32);
    }

    #[test]
    fn the_order_of_addresses_and_members_does_not_matter() {
        let (a, b) = (
            "http://10.0.0.1:2380".to_owned(),
            "http://10.0.0.2:2380".to_owned(),
        );
        assert_eq!(
            bootstrap_member_id(&[a.clone(), b.clone()], "t"),
            bootstrap_member_id(&[b, a], "t")
        );
        assert_eq!(cluster_id(&[1, 2]), cluster_id(&[2, 1]));
    }

    #[test]
    fn token_and_time_change_the_id() {
        let urls = ["http://10.0.0.1:2380".to_owned()];
        assert_ne!(
            bootstrap_member_id(&urls, "a"),
            bootstrap_member_id(&urls, "b")
        );
        assert_ne!(
            added_member_id(&urls, "a", 1),
            added_member_id(&urls, "a", 2)
        );
        let restored = restored_cluster_id(&[1], b"a", 0);
        assert_eq!(restored, cluster_id(&[1]));
        let restored = restored_cluster_id(&[1, 2], b"a", 0);
        assert_ne!(restored, restored_cluster_id(&[1, 2], b"b", 0));
        assert_ne!(restored, restored_cluster_id(&[1, 2], b"a", 1));
        let recovered = recovered_cluster_id(1, 2, 3);
        for other in [(7, 2, 3), (1, 7, 3), (1, 2, 7)] {
            assert_ne!(recovered_cluster_id(other.0, other.1, other.2), recovered);
        }
    }
}
