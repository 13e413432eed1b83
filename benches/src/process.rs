//! Reads the resource usage of processes from `/proc`.

use std::fs;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// CPU time and memory of a process at one moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// User and system time since the process started.
    pub(crate) cpu_seconds: f64,
    /// Resident memory.
    pub(crate) rss_kib: u64,
    /// Anonymous resident memory. The remainder is mapped files.
    #[serde(rename = "rss_own_kib")]
    pub(crate) rss_anon_kib: u64,
    /// Peak resident memory.
    pub(crate) peak_rss_kib: u64,
    /// Bytes written to storage since the process started, if the kernel reports them.
    pub(crate) written_bytes: Option<u64>,
}

impl Usage {
    /// Reads the usage of a process.
    pub(crate) fn for_pid(pid: u32) -> Result<Usage> {
        Usage::read(&pid.to_string())
    }

    /// Returns the summed usage of several processes, or `None` if `pids` is empty.
    pub(crate) fn for_pids(pids: &[u32]) -> Result<Option<Usage>> {
        let usages = pids.iter().map(|pid| Usage::for_pid(*pid));
        let usages = usages.collect::<Result<Vec<_>>>()?;
        Ok(usages.into_iter().reduce(Usage::plus))
    }

    /// Adds two usages. The peaks may have occurred at different times, so their sum is an upper bound.
    fn plus(self, other: Usage) -> Usage {
        Usage {
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
            rss_kib: self.rss_kib + other.rss_kib,
            rss_anon_kib: self.rss_anon_kib + other.rss_anon_kib,
            peak_rss_kib: self.peak_rss_kib + other.peak_rss_kib,
            written_bytes: self
                .written_bytes
                .zip(other.written_bytes)
                .map(|(one, other)| one + other),
        }
    }

    /// Reads the usage of this process.
    pub(crate) fn for_self() -> Result<Usage> {
        Usage::read("self")
    }

    fn read(process: &str) -> Result<Usage> {
        let file = |name: &str| {
            let path = format!("/proc/{process}/{name}");
            fs::read_to_string(&path).with_context(|| format!("reading {path}"))
        };
        let ticks = rustix::param::clock_ticks_per_second();
        let usage = parse(&file("stat")?, &file("status")?, ticks);
        let io = file("io").unwrap_or_default();
        let written_bytes = io
            .lines()
            .find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        Ok(Usage {
            written_bytes,
            ..usage.with_context(|| format!("usage of process {process}"))?
        })
    }
}

/// Returns the precise CPU time of a process's live threads. [`Usage`] includes exited threads, but has 10 ms
/// resolution.
pub(crate) fn exact_cpu_seconds(pid: u32) -> Result<f64> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .with_context(|| format!("threads of process {pid}"))?;
    let nanoseconds = |thread: fs::DirEntry| {
        let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        text.split(' ').next()?.parse::<u64>().ok()
    };
    let sum: u64 = threads.flatten().filter_map(nanoseconds).sum();
    anyhow::ensure!(
        sum > 0,
        "this kernel does not report the CPU time of threads (schedstat)"
    );
    Ok(sum as f64 / 1e9)
}

/// User and system time.
fn cpu_ticks(stat: &str) -> Result<u64> {
    // The second field is the program name, which may contain spaces and parentheses.
    let (_, fields) = stat.rsplit_once(')').context("no name in stat")?;
    let mut fields = fields.split_whitespace().skip(11);
    let mut ticks = || {
        fields
            .next()
            .and_then(|field| field.parse::<u64>().ok())
            .context("no CPU time in stat")
    };
    Ok(ticks()? + ticks()?)
}

fn parse(stat: &str, status: &str, ticks_per_second: u64) -> Result<Usage> {
    let kib = |name: &str| {
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.and_then(|value| value.split_whitespace().next()?.parse().ok())
            .unwrap_or(0)
    };
    Ok(Usage {
        cpu_seconds: cpu_ticks(stat)? as f64 / ticks_per_second as f64,
        rss_kib: kib("VmRSS"),
        rss_anon_kib: kib("RssAnon"),
        peak_rss_kib: kib("VmHWM"),
        written_bytes: None,
    })
}

#[cfg(test)]
mod tests {
    use super::{Usage, parse};

    #[test]
    fn a_process_name_may_contain_spaces_and_parentheses() {
        let stat = "17 (a ) b) S 1 17 17 0 -1 4194560 1 2 3 4 250 50 0 0 20 0 9 0 1 2 3";
        let status = "Name:\ta\nVmHWM:\t  900 kB\nVmRSS:\t  800 kB\nRssAnon:\t 700 kB\n";
        let usage = parse(stat, status, 100).unwrap();
        assert_eq!(usage.cpu_seconds, 3.0);
        assert_eq!(
            (usage.rss_kib, usage.rss_anon_kib, usage.peak_rss_kib),
            (800, 700, 900)
        );
    }

    #[test]
    fn the_usage_of_several_processes_is_added_up() {
        let usage = Usage {
            cpu_seconds: 1.5,
            rss_kib: 800,
            rss_anon_kib: 700,
            peak_rss_kib: 900,
            written_bytes: None,
        };
        let sum = usage.clone().plus(usage);
        assert_eq!(sum.cpu_seconds, 3.0);
        assert_eq!(
            (sum.rss_kib, sum.rss_anon_kib, sum.peak_rss_kib),
            (1600, 1400, 1800)
        );
        assert!(Usage::for_pids(&[]).unwrap().is_none());
    }

    #[test]
    fn a_process_that_does_not_exist_is_an_error() {
        assert!(Usage::for_pid(u32::MAX).is_err());
        assert!(Usage::for_self().is_ok());
    }
}
