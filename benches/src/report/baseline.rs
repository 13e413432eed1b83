//! Loads the results of an earlier run from its `--json` file, for `--compare`.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::args::{Invocation, UsageError};
use crate::report::{Layout, Measurement};

/// The column names for the current run and the baseline.
pub(super) const NOW: &str = "now";
pub(super) const BEFORE: &str = "before";

/// The report of an earlier run.
pub(crate) struct Baseline {
    report: Value,
    /// A sentence that identifies the baseline.
    pub(super) description: String,
}

impl Baseline {
    /// Reads a report of the same subcommand. If its options differ, the description includes a warning.
    pub(super) fn read(file: &str, invocation: &Invocation) -> Result<Baseline> {
        let text = fs::read_to_string(file).with_context(|| format!("reading {file}"))?;
        let mut value: Value =
            serde_json::from_str(&text).with_context(|| format!("reading {file}"))?;
        ensure!(
            value["report"].is_array(),
            "{file} is not a report written by holdfast-bench --json"
        );
        let text = |value: &Value| value.as_str().unwrap_or("?").to_owned();
        let Invocation { command, options } = invocation;
        let (old_command, old_options) = (text(&value["command"]), text(&value["options"]));
        if old_command != *command {
            let error =
                format!("--compare: {file} is a result of `{old_command}`, not of `{command}`");
            return Err(UsageError(error).into());
        }
        let environment = &value["conditions"];
        let mut description = format!(
            "`before` is {file}, measured {} on {}.",
            text(&environment["date"]),
            text(&environment["servers"][0])
        );
        if old_options != *options {
            let describe = |options: &str| match options.is_empty() {
                true => "none".to_owned(),
                false => format!("`{options}`"),
            };
            description += &format!(
                " WARNING: the options were different, so the ratios may compare different loads. Before: {}. Now: {}.",
                describe(&old_options),
                describe(options)
            );
        }
        Ok(Baseline {
            report: value["report"].take(),
            description,
        })
    }

    /// Returns the baseline's measurements for a table. Metrics that it lacks are `None`.
    pub(super) fn measurements(&self, layout: &Layout<'_>) -> Vec<Measurement> {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let parts = list(&self.report);
        let Some(table) = parts.iter().find(|part| part["head"][0] == layout.rows) else {
            return Vec::new();
        };
        let known = list(&table["columns"]);
        let rows = list(&table["rows"]);
        let rows = rows.iter().filter_map(|row| {
            let values = layout.columns.iter().map(|column| {
                let index = known.iter().position(|known| known == column)?;
                row["figures"][0][index]["median"].as_f64()
            });
            Some(Measurement {
                row: row["cells"][0].as_str()?.to_owned(),
                server: BEFORE,
                values: values.collect(),
            })
        });
        rows.collect()
    }
}
