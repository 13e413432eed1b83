//! `holdfast recover`: after a permanent loss of quorum, turns one survivor into a new single-member cluster.
//!
//! It operates on the data directory of a stopped member. `inspect` reads it, `report` explains the consequences, and
//! `steps` performs the recovery. Design decisions:
//!
//! - **Entries after the last known commit index are kept.** They may have been acknowledged, and no quorum is left
//!   to decide. Dropping them could lose acknowledged writes. Keeping them can only apply requests that got no
//!   response, which clients must expect anyway.
//! - **The cluster ID changes.** Members send it with every RPC and reject RPCs from other clusters. So an old
//!   member that returns can neither vote for the recovered one, nor lead or follow it, whatever its log contains.
//!   Removing the old member IDs would not suffice: an old majority that returns does not know of its removal.
//!   The ID includes the current time, so two survivors that are recovered by mistake form two separate clusters.
//! - **WAL segments are not rewritten**, because that cannot be done atomically. They keep the former cluster ID,
//!   which the identity file records.
//! - **Everything else is done by ordinary log entries.** Commands remove the other members from the member table,
//!   so that their IDs are never reused, and a membership entry makes this member the only voter. Both have a term
//!   higher than any seen. The member elects itself at its next start and applies them after all earlier entries.
//! - **The order of the steps makes it crash-safe.** The first write marks the recovery as in progress in the
//!   identity file, which prevents a node from starting. The last one clears the mark. All steps in between can be
//!   repeated. The membership entry comes last in the log: without it, the member cannot become leader.
//! - **The revision is raised and marked compacted**, so that lost revisions are not reused, and watchers list again.
//! - **The former cluster ID is recorded**, so that old members that call are told that they were superseded. A mistaken
//!   recovery would then stop a healthy cluster, so it is refused while a quorum is possible.

mod inspect;
mod report;
mod steps;
#[cfg(test)]
mod tests;

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use holdfast_store::data_dir::{DataDirError, RecoveryDir};

use self::inspect::{Decision, Inspection};
use crate::config::layout::Layout;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Create a new cluster from one surviving member after a permanent loss of quorum
///
/// Use this if a majority of the members is lost permanently, for example two of three. The command makes one stopped
/// survivor the only member of a new cluster. It keeps its data, and you can then add members as usual. If a majority
/// can be restarted, do that instead: no data is lost then.
///
/// Acknowledged writes that never reached the survivor are lost. Run the command with --dry-run on every survivor, and
/// recover the one with the highest last log entry (by term, then by index). This rule can be wrong if a survivor is
/// quarantined; the command then prints further instructions.
///
/// Fence the other members first: wipe them or keep them off, and remove them from DNS and the load balancer. Two old
/// members that reach each other, but not the survivor, still accept writes.
///
/// The revision is raised by 10^9 or more and marked compacted, so that clients list again.
///
/// The command prints the state of the data directory and its plan, and prompts for confirmation. If it is interrupted,
/// run it again: until then, the data directory is either unchanged or cannot be started. If there is nothing to
/// recover, nothing is changed. The exit code is 1 if the member cannot be recovered.
#[derive(Debug, clap::Args)]
pub(super) struct RecoverArgs {
    /// The data directory of the surviving member, which must be stopped [default: that of this machine's member, or default.etcd]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Recover even though enough other members listen on their peer ports to form a quorum
    #[arg(long)]
    force: bool,
    /// Print the state and the plan, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
}

/// Runs the command and reports a failure on standard error.
pub(super) fn run(args: &RecoverArgs) -> ExitCode {
    match recover(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(
                io::stderr(),
                "holdfast recover: {}",
                holdfast_api::error_chain(&*error)
            );
            ExitCode::FAILURE
        }
    }
}

fn recover(args: &RecoverArgs) -> Result<(), BoxError> {
    let layout = Layout::find(args.data_dir.as_deref());
    let data_dir = &layout.data_dir;
    let opened = if args.dry_run {
        RecoveryDir::inspect(data_dir)
    } else {
        layout.check_managed_owner()?;
        RecoveryDir::open(data_dir)
    };
    let mut dir = opened.map_err(|error| match error {
        DataDirError::InUse { path, holder } => BoxError::from(format!(
            "{} is in use by {holder}: only a stopped member can be recovered; stop it first",
            path.display()
        )),
        other => other.into(),
    })?;
    let inspection = Inspection::read(&dir)?;
    let mut output = io::stdout();
    output.write_all(report::summary(data_dir, &inspection).as_bytes())?;
    if let Some(reason) = dir.quarantined()? {
        output.write_all(report::quarantined(&reason).as_bytes())?;
    }
    let plan = match inspection.decide()? {
        Decision::NothingToDo => {
            output.write_all(report::NOTHING_TO_RECOVER.as_bytes())?;
            return Ok(());
        }
        Decision::Recover(plan) => plan,
    };
    output.write_all(report::plan(data_dir, &inspection, &plan).as_bytes())?;
    if !args.force
        && !inspection.has_begun
        && let Some(listening) = inspection.find_quorum()
    {
        let message = report::quorum_possible(&listening);
        match args.dry_run {
            true => writeln!(output, "\nWarning: {message}")?,
            false => return Err(format!("nothing was changed: {message}").into()),
        }
    }
    if args.dry_run {
        output.write_all(b"\nThis was a dry run: nothing was changed.\n")?;
        return Ok(());
    }
    if !args.yes {
        confirm(&mut output, inspection.identity.cluster_id)?;
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.unwrap_or(Duration::ZERO);
    steps::run_all(&mut dir, &inspection, &plan, now)?;
    output.write_all(report::done(&layout, &dir, &inspection).as_bytes())?;
    Ok(())
}

/// Prompts for confirmation.
fn confirm(output: &mut io::Stdout, cluster_id: u64) -> Result<(), BoxError> {
    if !io::stdin().is_terminal() {
        return Err(
            "nothing was changed: standard input is not a terminal, so there is no way to confirm. Run this in a terminal, or \
             pass --yes to accept the plan above"
                .into(),
        );
    }
    write!(
        output,
        "\nTo proceed, type yes or the old cluster ID ({cluster_id:x}); anything else cancels: "
    )?;
    output.flush()?;
    let mut input = String::new();
    io::stdin().lock().read_line(&mut input)?;
    if is_confirmation(&input, cluster_id) {
        Ok(())
    } else {
        Err("cancelled; nothing was changed".into())
    }
}

fn is_confirmation(input: &str, cluster_id: u64) -> bool {
    let input = input.trim();
    input.eq_ignore_ascii_case("yes") || input.eq_ignore_ascii_case(&format!("{cluster_id:x}"))
}
