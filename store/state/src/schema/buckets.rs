//! Column family `meta`: items in the format of etcd's buckets, such as leases, users and roles.

use holdfast_proto::command::Lease;
use holdfast_proto::etcd::authpb::{Role, User};
use prost::Message as _;

use crate::types::error::StoreError;
use crate::types::lease_ttl::LeaseTtl;

/// Returns the `meta` key prefix for items of an etcd bucket. The item's own key follows; the value is unchanged.
pub(crate) fn bucket_prefix(bucket: &str) -> Vec<u8> {
    [b"etcd/", bucket.as_bytes(), b"/"].concat()
}

/// Appends the `meta` key of a lease: the same as for an item of etcd's bucket `lease`.
pub(crate) fn put_lease_key(out: &mut Vec<u8>, id: i64) {
    out.extend_from_slice(LEASE_PREFIX);
    out.extend_from_slice(&id.to_be_bytes());
}

/// The key prefix of leases: [`bucket_prefix`] of `lease`.
const LEASE_PREFIX: &[u8] = b"etcd/lease/";

/// Returns the half-open key range of all leases.
pub(crate) fn lease_bounds() -> (Vec<u8>, Vec<u8>) {
    let mut end = LEASE_PREFIX.to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    (LEASE_PREFIX.to_vec(), end)
}

/// Appends the `meta` value of a lease, in etcd's form.
pub(crate) fn put_lease(out: &mut Vec<u8>, id: i64, lease_ttl: LeaseTtl) {
    let lease = Lease {
        id,
        ttl: lease_ttl.ttl,
        remaining_ttl: lease_ttl.remaining,
        generation: lease_ttl.generation,
    };
    out.extend_from_slice(&lease.encode_to_vec());
}

/// Reads a lease.
pub(crate) fn lease(key: &[u8], stored: &[u8]) -> Result<(i64, LeaseTtl), StoreError> {
    let corrupt = || StoreError::corrupt("a lease in column family meta cannot be read");
    let id = key
        .strip_prefix(LEASE_PREFIX)
        .and_then(|id| id.try_into().ok());
    let id = i64::from_be_bytes(id.ok_or_else(corrupt)?);
    let lease = Lease::decode(stored).map_err(|_| corrupt())?;
    if lease.id != id || lease.ttl < 0 || lease.remaining_ttl < 0 {
        return Err(corrupt());
    }
    let lease_ttl = LeaseTtl {
        ttl: lease.ttl,
        remaining: lease.remaining_ttl,
        generation: lease.generation,
    };
    Ok((id, lease_ttl))
}

/// An item of etcd's buckets `auth`, `authUsers` and `authRoles`, stored in `meta` with etcd's key and value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AuthItem {
    /// Whether authentication is enabled.
    Enabled(bool),
    /// Counts the changes of users and roles.
    Revision(u64),
    User(User),
    Role(Role),
}

impl AuthItem {
    /// Its bucket, and its key there.
    pub(crate) fn name(&self) -> (&'static str, &[u8]) {
        match self {
            Self::Enabled(_) => ("auth", b"authEnabled"),
            Self::Revision(_) => ("auth", b"authRevision"),
            Self::User(user) => ("authUsers", &user.name),
            Self::Role(role) => ("authRoles", &role.name),
        }
    }

    pub(crate) fn value(&self) -> Vec<u8> {
        match self {
            Self::Enabled(is_enabled) => vec![u8::from(*is_enabled)],
            Self::Revision(revision) => revision.to_be_bytes().to_vec(),
            Self::User(user) => user.encode_to_vec(),
            Self::Role(role) => role.encode_to_vec(),
        }
    }
}

/// Appends the `meta` key of an item.
pub(crate) fn put_auth_key(out: &mut Vec<u8>, item: &AuthItem) {
    let (bucket, key) = item.name();
    out.extend_from_slice(&bucket_prefix(bucket));
    out.extend_from_slice(key);
}

/// Returns the half-open key range of all auth data.
pub(crate) fn auth_bounds() -> (Vec<u8>, Vec<u8>) {
    (b"etcd/auth".to_vec(), b"etcd/auti".to_vec())
}

/// Reads an item of the auth data.
pub(crate) fn auth_item(key: &[u8], stored: &[u8]) -> Result<AuthItem, StoreError> {
    let within = |bucket| key.strip_prefix(&*bucket_prefix(bucket));
    let item = if let Some(name) = within("auth") {
        match (name, stored) {
            (b"authEnabled", [is_enabled]) => Some(AuthItem::Enabled(*is_enabled == 1)),
            (b"authRevision", _) => {
                let revision = stored.try_into().map(u64::from_be_bytes);
                revision.ok().map(AuthItem::Revision)
            }
            _ => None,
        }
    } else if let Some(name) = within("authUsers") {
        let user = User::decode(stored).ok();
        user.filter(|user| user.name == name).map(AuthItem::User)
    } else if let Some(name) = within("authRoles") {
        let role = Role::decode(stored).ok();
        role.filter(|role| role.name == name).map(AuthItem::Role)
    } else {
        None
    };
    item.ok_or_else(|| {
        StoreError::corrupt("an item of the auth data in column family meta cannot be read")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_items_round_trip() {
        let user = User {
            name: "ann".into(),
            roles: vec!["team".to_owned()],
            ..User::default()
        };
        let role = Role {
            name: "team".into(),
            ..Role::default()
        };
        let (start, end) = auth_bounds();
        for item in [
            AuthItem::Enabled(true),
            AuthItem::Enabled(false),
            AuthItem::Revision(1 << 40),
            AuthItem::User(user),
            AuthItem::Role(role),
        ] {
            let mut key = Vec::new();
            put_auth_key(&mut key, &item);
            assert!(key >= start && key < end, "{item:?}");
            assert_eq!(auth_item(&key, &item.value()).unwrap(), item);
            assert!(auth_item(&key, b"\x0a\x09").is_err(), "{item:?}");
            assert!(auth_item(&[&key[..], b"x"].concat(), &item.value()).is_err());
        }
    }
}
