//! The replicated TTL of a lease.

pub(crate) type Seconds = i64;

/// The TTL and generation of a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTtl {
    /// The granted TTL.
    pub ttl: Seconds,
    /// The remaining TTL at the last checkpoint; 0 if there was none since the last keep-alive.
    pub remaining: Seconds,
    /// Distinguishes grants of the same id: the index of the granting entry, or 0 for a lease from a backup.
    pub generation: u64,
}

impl LeaseTtl {
    /// The remaining TTL according to the replicated state.
    pub fn remaining_ttl(&self) -> Seconds {
        if self.remaining > 0 {
            self.remaining
        } else {
            self.ttl
        }
    }
}
