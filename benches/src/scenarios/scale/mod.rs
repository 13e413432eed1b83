//! Scale and soak tests: large data sets, large responses, churn and long write loads, each on a fresh server.

mod leases;
mod phases;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde_json::{Map, Value, json};

use crate::args::{self, reject_if};
use crate::console::{self, note};
use crate::report;
use crate::servers::{RunDir, Server, ServerArgs, ServerKind, ServerSpec};

/// Options of `scale`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The parts to run, each on a new server; the default takes two hours
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "count,hash,stream,compaction,churn,steady"
    )]
    parts: Vec<Part>,
    /// The server to measure
    #[arg(long, default_value = "holdfast")]
    server: ServerKind,
    /// Holdfast's --memory-budget (default: 512MiB; for big: 1GiB)
    #[arg(long, value_name = "SIZE")]
    budget: Option<String>,
    /// Override the number of keys or leases
    #[arg(long, value_name = "N", value_parser = args::at_least::<u64>(1))]
    keys: Option<u64>,
    /// Override the duration of churn and steady
    #[arg(long, value_parser = args::positive)]
    minutes: Option<f64>,
    /// Override the puts per second of hash, leases and steady
    #[arg(long, value_name = "N", value_parser = args::positive)]
    rate: Option<f64>,
    /// Where churn and steady write their plots (default: target)
    #[arg(long, value_name = "DIR")]
    plots: Option<PathBuf>,
    /// Write all results as JSON
    #[arg(long, value_name = "FILE", value_parser = report::output_file)]
    json: Option<String>,
    #[command(flatten)]
    local: ServerArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Count 1,000,000 keys
    Count,
    /// HashKV of 500,000 keys, with and without concurrent writes
    Hash,
    /// RangeStream of 1,000,000 keys of 1 KiB, and its memory usage
    Stream,
    /// The effect of a compaction on writers
    Compaction,
    /// 1,000,000 leases: memory, restart, and 50,000 that expire together
    Leases,
    /// Create and delete a prefix for ten minutes: list latency and database size
    Churn,
    /// 10 GiB of 4 KiB values: load, gets, lists, restarts and memory
    Big,
    /// An hour of puts: latency and database size over time
    Steady,
}

/// The settings of all parts.
struct Settings {
    kind: ServerKind,
    plots: PathBuf,
    keys: Option<u64>,
    minutes: Option<f64>,
    rate: Option<f64>,
    budget: String,
}

impl Settings {
    fn minutes(&self, default: f64) -> Duration {
        Duration::from_secs_f64(60.0 * self.minutes.unwrap_or(default))
    }
}

pub(crate) fn main(args: &Args) -> Result<()> {
    let kind = args.server;
    let runs_any = |parts: &[Part]| parts.iter().any(|part| args.parts.contains(part));
    args.local.check(kind == ServerKind::Holdfast)?;
    reject_if(
        args.budget.is_some() && kind != ServerKind::Holdfast,
        "--budget only applies to holdfast",
    )?;
    reject_if(
        (args.minutes.is_some() || args.plots.is_some()) && !runs_any(&[Part::Churn, Part::Steady]),
        "--minutes and --plots only apply to churn and steady",
    )?;
    reject_if(
        args.rate.is_some() && !runs_any(&[Part::Hash, Part::Leases, Part::Steady]),
        "--rate only applies to hash, leases and steady",
    )?;
    let (spec, parent) = (
        ServerSpec::new(kind, &args.local)?,
        RunDir::new(&args.local)?,
    );
    let dir = parent.path.join("server");
    let plots = args.plots.clone().unwrap_or_else(|| "target".into());
    fs::create_dir_all(&plots)?;
    let mut report = Map::new();
    for &selected in &args.parts {
        let part = format!("{selected:?}").to_lowercase();
        let default_budget = if selected == Part::Big {
            "1GiB"
        } else {
            "512MiB"
        };
        let settings = Settings {
            kind,
            plots: plots.clone(),
            keys: args.keys,
            minutes: args.minutes,
            rate: args.rate,
            budget: args.budget.as_deref().unwrap_or(default_budget).to_owned(),
        };
        let mut arguments = Vec::new();
        if kind == ServerKind::Holdfast {
            // The quota must not stop the run.
            arguments.push("--quota-backend-bytes=-1".to_owned());
            arguments.push(format!("--memory-budget={}", settings.budget));
        }
        note!("holdfast-bench: {part} on {}", kind.name());
        let outcome = spec.run(&dir, &arguments, |server: &mut Server| match selected {
            Part::Count => phases::count(&settings, server),
            Part::Hash => phases::hash(&settings, server),
            Part::Stream => phases::stream(&settings, server),
            Part::Compaction => phases::compaction(&settings, server),
            Part::Leases => leases::leases(&settings, server),
            Part::Churn => phases::churn(&settings, server, &dir),
            Part::Big => phases::big(&settings, server, &dir),
            Part::Steady => phases::steady(&settings, server, &dir),
        });
        let outcome = outcome.with_context(|| format!("part {part}"))?;
        console::print(format_args!("{:#}", json!({ &part: outcome })))?;
        report.insert(part, outcome);
    }
    if let Some(file) = &args.json {
        fs::write(file, serde_json::to_string_pretty(&Value::Object(report))?)?;
    }
    Ok(())
}

/// Returns the total size of the files under `dir`, ignoring those that are deleted concurrently.
fn dir_size(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else {
        return 0;
    };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => dir_size(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

/// Fails unless the server has the expected number of keys.
fn ensure_keys(found: u64, expected: u64) -> Result<()> {
    ensure!(found == expected, "found {found} keys, not {expected}");
    Ok(())
}
