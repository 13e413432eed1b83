//! `holdfast recover`: makes one survivor of a lost majority the only member of a new cluster, with the data it has.
//!
//! It works on the folder of a stopped member. `survey` reads what is there and changes nothing; `report` says what that
//! means and what will be lost; `steps` does it. Decisions, and why:
//!
//! - **Entries after the last one known to be committed stay.** They may have been acknowledged, and nobody is left who
//!   could tell. Dropping them could lose what a client was promised. Keeping them can only carry out requests that got
//!   no answer, and clients must expect that anyway.
//! - **The cluster id is new.** Members send it in every call, and refuse calls from another cluster. So an old member
//!   that comes back can neither vote for the recovered one, nor lead or follow it, whatever its log says. To remove
//!   the ids of the old members would not be enough: an old majority that comes back does not know that it was removed.
//!   The id has the time in it: if two survivors are recovered by mistake, they are two clusters, never one.
//! - **The segments of the log stay as they are**, under the former cluster's id, which the identity remembers. They
//!   cannot all be rewritten in one step.
//! - **The rest is done by log entries, as in any cluster**: commands remove the others from the table of members, so
//!   that their ids are never used again, and a membership entry makes this member the only voter. Both have a term
//!   above every other. The member elects itself at its next start, and applies them after everything before.
//! - **The order of the steps** makes a crash harmless. First the identity says that a recovery has begun: from then on
//!   no node starts. Last it says that the recovery has ended. Everything in between can be done again. The membership
//!   entry is the last one in the log: without it, the log alone would not make a leader either.
//! - **Revisions are not raised**, so lost ones are given again. `snapshot restore` can raise them; the report says
//!   when that is better.

mod report;
mod steps;
mod survey;
#[cfg(test)]
mod tests;

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use holdfast_store::storage::data_dir::{DataDirError, Recovering};

use self::survey::{Survey, Verdict};
use crate::config::RecoverOptions;

/// What went wrong; the text is for whoever ran the command.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Carries out the command; says on standard error why it failed.
pub fn run(options: &RecoverOptions) -> ExitCode {
    match recover(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(
                io::stderr(),
                "holdfast recover: {}",
                holdfast_store::types::error_chain(&*error)
            );
            ExitCode::FAILURE
        }
    }
}

fn recover(options: &RecoverOptions) -> Result<(), Failure> {
    let data_dir = &options.data_dir;
    let opened = if options.is_dry_run {
        Recovering::look(data_dir)
    } else {
        Recovering::open(data_dir)
    };
    let mut folder = opened.map_err(|error| match error {
        DataDirError::InUse { path, holder } => Failure::from(format!(
            "{} is in use by {holder}: only a stopped member can be recovered; stop it first",
            path.display()
        )),
        other => other.into(),
    })?;
    let survey = Survey::of(&folder)?;
    let mut output = io::stdout();
    output.write_all(report::standing(data_dir, &survey).as_bytes())?;
    if let Some(reason) = folder.quarantined()? {
        output.write_all(report::quarantined(&reason).as_bytes())?;
    }
    let work = match survey.verdict()? {
        Verdict::NothingToDo => {
            output.write_all(report::NOTHING.as_bytes())?;
            return Ok(());
        }
        Verdict::Recover(work) => work,
    };
    output.write_all(report::plan(data_dir, &survey, &work).as_bytes())?;
    if options.is_dry_run {
        output.write_all(b"\nThis was a dry run: nothing was changed.\n")?;
        return Ok(());
    }
    if !options.is_agreed {
        ask(&mut output, survey.identity.cluster_id)?;
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.unwrap_or(Duration::ZERO);
    steps::all(&mut folder, &survey, &work, now)?;
    output.write_all(report::done(data_dir, &folder, &survey).as_bytes())?;
    Ok(())
}

/// Asks a person to agree.
fn ask(output: &mut io::Stdout, cluster_id: u64) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(
            "nothing was changed: standard input is not a terminal, so nobody can confirm. Run this in a terminal, or \
             add --yes if you agree with everything above"
                .into(),
        );
    }
    write!(
        output,
        "\nTo do this, type yes or the old cluster's id ({cluster_id:x}); anything else cancels: "
    )?;
    output.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if is_agreement(&answer, cluster_id) {
        Ok(())
    } else {
        Err("nothing was changed, because you did not agree".into())
    }
}

fn is_agreement(answer: &str, cluster_id: u64) -> bool {
    let answer = answer.trim();
    answer.eq_ignore_ascii_case("yes") || answer.eq_ignore_ascii_case(&format!("{cluster_id:x}"))
}
