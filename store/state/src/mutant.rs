//! Failpoints that break a guarantee on purpose, to show that a test notices. `jepsen/mutants.sh` lists them.
//!
//! They exist only with the cargo feature `mutants`, which no shipped build has.

/// Returns whether a mutant is enabled; always false in this build.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn is_enabled(_name: &str) -> bool {
    false
}

/// Whether the variable `HOLDFAST_MUTANT` names this mutant.
#[cfg(feature = "mutants")]
#[allow(
    clippy::disallowed_methods,
    reason = "only in builds for mutation tests"
)]
pub fn is_enabled(name: &str) -> bool {
    static CHOSEN: std::sync::LazyLock<String> =
        std::sync::LazyLock::new(|| std::env::var("HOLDFAST_MUTANT").unwrap_or_default());
    *CHOSEN == name
}
