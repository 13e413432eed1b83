//! Describes the benchmark environment, so that readers can interpret and reproduce the results.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_testkit::delay::Delays;
use serde::{Deserialize, Serialize};

/// The machine, the server versions and the date.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Environment {
    /// The commit of the checkout that this program was built in, from which `make bench` also builds the server.
    pub(crate) commit: String,
    /// The CPU model.
    pub(crate) cpu: String,
    /// Cores shared by the servers and the load generator.
    pub(crate) cores: usize,
    /// Memory of the machine.
    pub(crate) memory_mib: u64,
    /// Kernel release.
    pub(crate) kernel: String,
    /// File system of the data directories.
    pub(crate) file_system: String,
    /// The one-minute load average at the start. A value well above 0 indicates a shared machine.
    pub(crate) load_average: f64,
    /// Versions of the servers.
    pub(crate) servers: Vec<String>,
    /// UTC.
    pub(crate) date: String,
    /// Whether clients used mutual TLS.
    pub(crate) has_tls: bool,
    pub(crate) delays: Delays,
}

impl Environment {
    /// Inspects the environment. Fields that cannot be read are left empty or 0.
    pub(crate) fn now<'a>(dir: &Path, binaries: impl Iterator<Item = &'a PathBuf>) -> Environment {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let first = |text: String| {
            text.split_whitespace()
                .next()
                .unwrap_or_default()
                .to_owned()
        };
        let mut servers: Vec<_> = binaries
            .map(|binary| server_version(&output(binary, &["--version"])))
            .filter(|version| !version.is_empty())
            .collect();
        servers.dedup();
        Environment {
            commit: commit(),
            cpu: field(&read("/proc/cpuinfo"), "model name"),
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            memory_mib: first(field(&read("/proc/meminfo"), "MemTotal"))
                .parse()
                .map_or(0, |kib: u64| kib / 1024),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            file_system: file_system(&read("/proc/mounts"), dir),
            load_average: first(read("/proc/loadavg")).parse().unwrap_or(0.0),
            servers,
            date: output(Path::new("date"), &["+%F %R %Z"]),
            has_tls: false,
            delays: Delays::default(),
        }
    }

    /// Returns the load generator's environment, for a run against the cluster that `server` describes.
    pub(crate) fn for_existing_cluster(server: &str) -> Environment {
        Environment {
            servers: vec![server.to_owned()],
            file_system: String::new(),
            ..Environment::now(Path::new("."), std::iter::empty())
        }
    }

    /// Formats the environment as one line.
    pub(crate) fn line(&self) -> String {
        let Environment {
            commit: _,
            cpu,
            cores,
            memory_mib,
            kernel,
            file_system,
            load_average,
            servers,
            date,
            has_tls,
            delays,
        } = self;
        let tls = match has_tls {
            true => " Clients used mutual TLS 1.3 (AES-128-GCM, ECDSA P-256).",
            false => "",
        };
        let delays = match *delays == Delays::default() {
            true => String::new(),
            false => format!(" Added delays: {delays}."),
        };
        let disk = match file_system.as_str() {
            "" => String::new(),
            file_system => format!(" {file_system},"),
        };
        format!(
            "{date}; {cpu}, {cores} cores, {memory_mib} MiB, Linux {kernel},{disk} load average at the start \
             {load_average}. {}.{tls}{delays}",
            servers.join("; ")
        )
    }
}

/// Returns the value from the first line of the form `name : value`.
fn field(text: &str, name: &str) -> String {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.trim_start().strip_prefix(':'));
    line.unwrap_or_default().trim().to_owned()
}

/// Returns the type of the file system that contains `dir`, from the longest matching mount point.
fn file_system(mounts: &str, dir: &Path) -> String {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?, fields.next()?))
    });
    let ancestors = mounts.filter(|(point, _)| dir.starts_with(point));
    ancestors
        .max_by_key(|(point, _)| point.len())
        .map_or_else(String::new, |(_, kind)| kind.to_owned())
}

/// Returns the abbreviated commit, with `-dirty` if anything but the results has changed. Empty outside of a checkout.
fn commit() -> String {
    let git = |arguments: &[&str]| {
        let arguments = [&["-C", env!("CARGO_MANIFEST_DIR")], arguments].concat();
        output(Path::new("git"), &arguments)
    };
    let changes = git(&["status", "--porcelain", "-uno", ":/", ":!results"]);
    git(&["rev-parse", "--short=8", "HEAD"]) + if changes.is_empty() { "" } else { "-dirty" }
}

/// Runs a program and returns its standard output.
fn output(program: &Path, arguments: &[&str]) -> String {
    let output = Command::new(program)
        .args(arguments)
        .env("TZ", "UTC")
        .output();
    let output = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    output.unwrap_or_default()
}

/// Extracts the version from `--version` output. Holdfast prints the etcd version first, and its own on a later line.
fn server_version(text: &str) -> String {
    let own = text.lines().find(|line| line.starts_with("Holdfast"));
    own.or_else(|| text.lines().next())
        .unwrap_or_default()
        .trim()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{field, file_system, server_version};

    #[test]
    fn the_holdfast_version_is_shown_if_there_is_one() {
        assert_eq!(
            server_version("etcd Version: 3.7.1\nGit SHA: x\nHoldfast Version: 0.1.0\n"),
            "Holdfast Version: 0.1.0"
        );
        assert_eq!(
            server_version("etcd Version: 3.5.1\nGit SHA: x\n"),
            "etcd Version: 3.5.1"
        );
    }

    #[test]
    fn the_file_system_comes_from_the_longest_matching_mount_point() {
        let mounts = "none / ext4 rw 0 0\nnone /no xfs rw 0 0\nnone /no/such tmpfs rw 0 0\n";
        assert_eq!(file_system(mounts, Path::new("/no/such/dir")), "tmpfs");
        assert_eq!(file_system(mounts, Path::new("/nose/dir")), "ext4");
        assert_eq!(
            field("flags : x\nmodel name\t: A CPU\n", "model name"),
            "A CPU"
        );
    }
}
