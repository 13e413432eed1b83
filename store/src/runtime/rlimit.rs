//! Limits that the system sets for the process: open files, which are shared out here, and address space.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// With fewer open files, a node cannot work.
const NEEDED: u64 = 128;
/// With fewer, a node works only for a small database and few clients.
const WISHED: u64 = 1024;
/// From this limit on, the database may keep all its tables open.
const PLENTY: u64 = 65_536;
/// Files for the log, threads, listeners, and whatever is open for a moment.
const OWN: u64 = 64;
/// The ports that share the files for connections: two for clients, and those for metrics, resource API and peers.
const PORTS: u64 = 5;

/// Address space that is needed besides the budgeted memory: code, stacks, and the allocator's reserves, which are 32 MiB
/// for each thread.
const BESIDE: u64 = 1280 << 20;

/// How the open files are shared out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    /// How many files the process may have open.
    pub limit: u64,
    /// How many tables the database may keep open; none for all.
    pub database: Option<i32>,
    /// Connections that may be open on each port.
    pub connections: usize,
}

/// Raises the limit of open files as far as the system allows, for the whole process.
pub fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some() && current != maximum {
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            tracing::warn!(%error, "cannot raise the limit of open files as far as the system allows");
        }
    }
}

/// Shares out how many files may be open. Too low a limit is an error that says what to do.
pub fn open_files() -> io::Result<OpenFiles> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if limit < NEEDED {
        return Err(io::Error::other(format!(
            "this process may have only {limit} files open, and a node needs {NEEDED} or more: run `ulimit -n {WISHED}` \
             first, or set LimitNOFILE={WISHED} in the unit file"
        )));
    }
    if limit < WISHED {
        tracing::warn!(
            limit,
            "few files may be open; with many clients or much data, run `ulimit -n {WISHED}` first, or set \
             LimitNOFILE={WISHED} in the unit file"
        );
    }
    Ok(share(limit))
}

/// Fails if the address space has no room for the budgeted memory: the database may hang if it gets none.
pub fn address_space(budget: u64) -> io::Result<()> {
    const MIB: u64 = 1 << 20;
    let needed = budget.saturating_add(BESIDE);
    match getrlimit(Resource::As).current {
        Some(limit) if limit < needed => Err(io::Error::other(format!(
            "this process may have only {} MiB of address space, and a node with a memory budget of {} MiB needs {} MiB \
             or more: run `ulimit -v unlimited` first, or give it a smaller --memory-budget",
            limit / MIB,
            budget / MIB,
            needed / MIB,
        ))),
        _ => Ok(()),
    }
}

fn share(limit: u64) -> OpenFiles {
    let half = (limit - OWN) / 2;
    OpenFiles {
        limit,
        database: (limit < PLENTY).then(|| i32::try_from(half).unwrap_or(i32::MAX)),
        connections: usize::try_from(half / PORTS).unwrap_or(usize::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_stay_below_the_limit() {
        for limit in [NEEDED, WISHED, PLENTY - 1] {
            let shares = share(limit);
            let database = u64::try_from(shares.database.unwrap()).unwrap();
            assert!(database + PORTS * shares.connections as u64 + OWN <= limit);
            assert!(database >= 32, "{limit}");
        }
        assert_eq!(share(PLENTY).database, None);
        assert_eq!(share(u64::MAX).limit, u64::MAX);
    }
}
