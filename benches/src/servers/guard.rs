//! Child processes that cannot outlive their parent.
//!
//! A child starts as this program, sets SIGKILL as its parent-death signal, and then execs the real program. It is
//! therefore killed even if the parent dies from SIGKILL.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use rustix::process::{Signal, getppid, set_parent_process_death_signal};

/// The hidden subcommand that runs [`exec_guarded`].
pub(crate) const COMMAND: &str = "guarded";

/// Builds a command that runs `program` with a parent-death signal. The signal fires when the spawning *thread* exits,
/// so spawn from a thread that outlives the child.
pub(crate) fn command(program: &Path) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe().context("finding this program")?);
    command
        .arg(COMMAND)
        .arg(std::process::id().to_string())
        .arg(program);
    Ok(command)
}

/// Runs in the child. `args` holds the parent's process ID, the program, and its arguments.
pub(crate) fn exec_guarded(args: &[String]) -> Result<()> {
    let [parent, program, arguments @ ..] = args else {
        bail!("{COMMAND} is for internal use")
    };
    set_parent_process_death_signal(Some(Signal::KILL)).context("setting the death signal")?;
    // The parent may have died before the signal was set.
    let actual = getppid().map(|pid| pid.as_raw_nonzero().get().to_string());
    if actual.as_ref() != Some(parent) {
        bail!("the parent has exited");
    }
    let error = Command::new(program).args(arguments).exec();
    Err(error).with_context(|| format!("starting {program}"))
}
