//! Emulates the network and the disks of a real deployment on one machine, for any server.

mod proxy;

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

pub use proxy::DelayProxy;
use serde::{Deserialize, Serialize};

/// The delays that are added to the machine's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Delays {
    /// The round trip between any two members. Clients are not delayed.
    pub round_trip_ms: f64,
    /// The time added to each fsync and fdatasync.
    pub sync_ms: f64,
}

impl Delays {
    /// The delays, in milliseconds, that servers tolerate with their default election timeouts.
    pub const RANGE: std::ops::RangeInclusive<f64> = 0.0..=1000.0;

    /// Starts a proxy for peer ports, unless the network has no delay.
    pub fn proxy(self) -> io::Result<Option<DelayProxy>> {
        let one_way = Duration::from_secs_f64(self.round_trip_ms / 2e3);
        (!one_way.is_zero())
            .then(|| DelayProxy::new(one_way))
            .transpose()
    }

    /// Returns the command line that runs `binary`, under strace if syncs are delayed.
    pub fn command_line(self, binary: &Path) -> Vec<OsString> {
        if self.sync_ms == 0.0 {
            return vec![binary.into()];
        }
        // With -D, the server remains the child process. The seccomp filter lets all other system calls pass untraced,
        // but strace stops a new thread at each of them until its first traced call. So the calls with which glibc and
        // Go start a thread are traced too.
        let strace = format!(
            "strace -D -f --seccomp-bpf -qq -o /dev/null -e signal=none \
             -e trace=fdatasync,fsync,set_robust_list,sigaltstack \
             -e inject=fdatasync,fsync:delay_exit={:.0}",
            self.sync_ms * 1e3
        );
        let words = strace.split(' ').map(OsString::from);
        words.chain([binary.into()]).collect()
    }
}

impl fmt::Display for Delays {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Delays {
            round_trip_ms,
            sync_ms,
        } = self;
        write!(
            out,
            "{round_trip_ms} ms round trip between members, {sync_ms} ms per sync"
        )
    }
}
