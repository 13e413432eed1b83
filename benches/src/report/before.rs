//! The figures of an earlier run, from the file that it wrote for `--json`.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cli::{Invocation, UsageError};
use crate::report::{Found, Layout};

/// Who the figures of this run and those of the earlier one belong to.
pub(super) const NOW: &str = "now";
pub(super) const BEFORE: &str = "before";

/// An earlier report.
pub(crate) struct Before {
    report: Value,
    /// What it was, in a sentence.
    pub(super) about: String,
}

impl Before {
    /// Reads the result of the same command. With other options it is shown, too, but this is said.
    pub(super) fn read(file: &str, invocation: &Invocation) -> Result<Before> {
        let text = fs::read_to_string(file).with_context(|| format!("reading {file}"))?;
        let mut value: Value =
            serde_json::from_str(&text).with_context(|| format!("reading {file}"))?;
        ensure!(
            value["report"].is_array(),
            "{file} is no result of this program: --json writes one"
        );
        let text = |value: &Value| value.as_str().unwrap_or("?").to_owned();
        let Invocation { command, options } = invocation;
        let (old_command, old_options) = (text(&value["command"]), text(&value["options"]));
        if old_command != *command {
            let fault =
                format!("--compare: {file} is a result of `{old_command}`, not of `{command}`");
            return Err(UsageError(fault).into());
        }
        let conditions = &value["conditions"];
        let mut about = format!(
            "`before` is {file}, measured {} on {}.",
            text(&conditions["date"]),
            text(&conditions["servers"][0])
        );
        if old_options != *options {
            let shown = |options: &str| match options.is_empty() {
                true => "none".to_owned(),
                false => format!("`{options}`"),
            };
            about += &format!(
                " CAREFUL: the options were different, so the ratios may compare different loads. Before: {}. Now: {}.",
                shown(&old_options),
                shown(options)
            );
        }
        Ok(Before {
            report: value["report"].take(),
            about,
        })
    }

    /// What the earlier run found for a table. Figures that it did not have are missing.
    pub(super) fn found(&self, layout: &Layout<'_>) -> Vec<Found> {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let parts = list(&self.report);
        let Some(table) = parts.iter().find(|part| part["head"][0] == layout.rows) else {
            return Vec::new();
        };
        let known = list(&table["columns"]);
        let rows = list(&table["rows"]);
        let rows = rows.iter().filter_map(|row| {
            let values = layout.columns.iter().map(|column| {
                let place = known.iter().position(|known| known == column)?;
                row["figures"][0][place]["median"].as_f64()
            });
            Some(Found {
                row: row["cells"][0].as_str()?.to_owned(),
                server: BEFORE,
                values: values.collect(),
            })
        });
        rows.collect()
    }
}
