//! Process resource limits: open files, which are divided among their users here, and memory.

use std::path::Path;
use std::{fs, io};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A node cannot run with fewer open files.
const MIN_OPEN_FILES: u64 = 128;
/// With fewer open files, a node supports only a small database and few clients.
const RECOMMENDED_OPEN_FILES: u64 = 1024;
/// From this limit on, the database may keep all its tables open.
const UNLIMITED_TABLES_THRESHOLD: u64 = 65_536;
/// Descriptors for the WAL, threads, listeners and short-lived files.
const RESERVED_FILES: u64 = 64;
/// The ports that share the connection descriptors: two for clients, and one each for metrics, the Kubernetes API and
/// peers.
const PORTS: u64 = 5;

/// The address space needed on top of the memory budget: code, stacks, and 32 MiB of allocator reserve per thread.
const ADDRESS_SPACE_OVERHEAD: u64 = 1280 << 20;

/// The division of the open file limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFiles {
    /// The limit of the process.
    pub limit: u64,
    /// How many tables the database may keep open. `None` means unlimited.
    pub database: Option<i32>,
    /// The maximum number of connections per port.
    pub connections: usize,
}

/// Raises the process's soft limit on open files to the hard limit.
pub fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some() && current != maximum {
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            tracing::warn!(%error, "cannot raise the open file limit to the hard limit");
        }
    }
}

/// Divides the open file limit. Fails with a remedy if the limit is too low.
pub fn open_files() -> io::Result<OpenFiles> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if limit < MIN_OPEN_FILES {
        return Err(io::Error::other(format!(
            "this process may have only {limit} files open, and a node needs {MIN_OPEN_FILES} or more: run \
             `ulimit -n {RECOMMENDED_OPEN_FILES}` first, or set LimitNOFILE={RECOMMENDED_OPEN_FILES} in the unit file"
        )));
    }
    if limit < RECOMMENDED_OPEN_FILES {
        tracing::warn!(
            limit,
            "the open file limit is low; with many clients or much data, run `ulimit -n {RECOMMENDED_OPEN_FILES}` \
             first, or set LimitNOFILE={RECOMMENDED_OPEN_FILES} in the unit file"
        );
    }
    Ok(divide(limit))
}

/// Fails if the address space limit is too low for the memory budget. The database may hang if an allocation fails.
pub fn address_space(budget: u64) -> io::Result<()> {
    const MIB: u64 = 1 << 20;
    let needed = budget.saturating_add(ADDRESS_SPACE_OVERHEAD);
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

/// Returns how many bytes of memory the machine, the control groups and the data limit allow this process.
pub fn memory() -> u64 {
    let limits = [
        system_memory(Path::new("/")),
        getrlimit(Resource::Data).current,
    ];
    limits.into_iter().flatten().min().unwrap_or(u64::MAX)
}

fn system_memory(root: &Path) -> Option<u64> {
    let field = |file, prefix| {
        let text = fs::read_to_string(root.join(file)).ok()?;
        text.lines()
            .find_map(|line| line.strip_prefix(prefix).map(str::to_owned))
    };
    let machine_kib: u64 = field("proc/meminfo", "MemTotal:")?
        .trim_end_matches("kB")
        .trim()
        .parse()
        .ok()?;
    let group = field("proc/self/cgroup", "0::/").unwrap_or_default();
    let groups = Path::new(&group).ancestors().filter_map(|group| {
        let limit = fs::read_to_string(root.join("sys/fs/cgroup").join(group).join("memory.max"));
        limit.ok()?.trim().parse().ok()
    });
    groups.chain([machine_kib * 1024]).min()
}

fn divide(limit: u64) -> OpenFiles {
    let half = (limit - RESERVED_FILES) / 2;
    OpenFiles {
        limit,
        database: (limit < UNLIMITED_TABLES_THRESHOLD)
            .then(|| i32::try_from(half).unwrap_or(i32::MAX)),
        connections: usize::try_from(half / PORTS).unwrap_or(usize::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_is_the_least_of_the_machine_and_the_enclosing_control_groups() {
        let root = tempfile::tempdir().unwrap();
        for (file, text, expected) in [
            ("proc/meminfo", "MemTotal:    8 kB\nMemFree: 1 kB\n", 8192),
            ("proc/self/cgroup", "0::/a.slice/b.service\n", 8192),
            ("sys/fs/cgroup/a.slice/b.service/memory.max", "max\n", 8192),
            ("sys/fs/cgroup/a.slice/memory.max", "4096\n", 4096),
            ("sys/fs/cgroup/memory.max", "1024\n", 1024),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            assert_eq!(system_memory(root.path()), Some(expected), "{file}");
        }
    }

    #[test]
    fn the_shares_stay_below_the_limit() {
        for limit in [
            MIN_OPEN_FILES,
            RECOMMENDED_OPEN_FILES,
            UNLIMITED_TABLES_THRESHOLD - 1,
        ] {
            let shares = divide(limit);
            let database = u64::try_from(shares.database.unwrap()).unwrap();
            assert!(database + PORTS * shares.connections as u64 + RESERVED_FILES <= limit);
            assert!(database >= 32, "{limit}");
        }
        assert_eq!(divide(UNLIMITED_TABLES_THRESHOLD).database, None);
        assert_eq!(divide(u64::MAX).limit, u64::MAX);
    }
}
