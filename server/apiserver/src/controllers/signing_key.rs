//! The stored key that signs service account tokens. During a rotation, the value is a list of PEM keys: the first one
//! signs, and all verify.

use holdfast_machinery::meta::status::{Reason, Status};

use crate::error;
use crate::registry::Registry;
use crate::storage::keys::SIGNING_KEY;
use crate::storage::{Txn, codec};

const END_OF_KEY: &str = "-----END PRIVATE KEY-----\n";

fn generate() -> Result<String, Status> {
    let key = rcgen::KeyPair::generate().map_err(|_| error::no_signing_key())?;
    Ok(key.serialize_pem())
}

/// Generates the key, unless a flag names one.
pub(super) async fn ensure(registry: &Registry) -> Result<(), Status> {
    let stored = registry.storage.get(SIGNING_KEY)?;
    let mut txn = Txn::default();
    txn.compare_mod_revision(
        SIGNING_KEY,
        stored.as_ref().map_or(0, |stored| stored.revision),
    );
    match stored {
        // A key that the flags have retired may be compromised. It must not become valid again after a restart without
        // them.
        Some(stored)
            if registry
                .authenticator
                .service_account_keys()?
                .rejects(&codec::decode_opaque(&stored.encoded)) =>
        {
            txn.delete(SIGNING_KEY)
        }
        // The encryption key was rotated.
        Some(stored)
            if codec::is_decrypted(&stored.encoded)
                && registry.storage.is_stale(SIGNING_KEY)? =>
        {
            txn.put(SIGNING_KEY, stored.encoded, 0)
        }
        None if registry.auth_options.signing_key_file.is_none() => {
            txn.put(SIGNING_KEY, codec::encode_opaque(generate()?), 0)
        }
        _ => return Ok(()),
    };
    // If another member won the race, its key is used.
    registry.storage.commit(txn, "").await.map(drop)
}

/// Makes a new key the signing one, or with `retires_old_keys`, removes all others.
pub(crate) async fn rotate(registry: &Registry, retires_old_keys: bool) -> Result<(), Status> {
    if registry.auth_options.signing_key_file.is_some() {
        let message =
            "tokens are signed with --service-account-signing-key-file; replace that file instead";
        return Err(Status::bad_request(message));
    }
    registry.storage.read_barrier().await?;
    let stored = registry.storage.get(SIGNING_KEY)?;
    let stored = stored.filter(|stored| codec::is_decrypted(&stored.encoded));
    let stored = stored.ok_or_else(error::no_signing_key)?;
    let old = String::from_utf8_lossy(&codec::decode_opaque(&stored.encoded)).into_owned();
    let new = match retires_old_keys {
        true => old.split_inclusive(END_OF_KEY).take(1).collect(),
        false => generate()? + &old,
    };
    let mut txn = Txn::default();
    txn.compare_mod_revision(SIGNING_KEY, stored.revision).put(
        SIGNING_KEY,
        codec::encode_opaque(new),
        0,
    );
    let committed = registry.storage.commit(txn, "").await?;
    let conflict = || Status::new(Reason::Conflict, "the signing key was rotated concurrently");
    committed.map(drop).ok_or_else(conflict)
}
