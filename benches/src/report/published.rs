//! Generates the figures in the documentation from the `--json` files in `benches/results`.
//!
//! A page shows `NAME.json` between the lines `<!-- results: NAME -->` and `<!-- end -->`. The name `summary` stands
//! for a selection from all files, and `failures` for the first table and plot of `failover.json`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

use crate::report::Part;
use crate::servers::Environment;

const PAGES: [&str; 2] = ["README.md", "docs/reference/benchmarks.md"];
const BEGIN: &str = "<!-- results: ";
const END: &str = "<!-- end -->";

/// The rows of the summary: a label, and the file, the row and the column of its figures.
#[rustfmt::skip]
const SUMMARY: [[&str; 4]; 8] = [
    ["Write latency at 600 per second, in three zones: p50, ms", "latency-zones", "600 writes/s", "p50 ms"],
    ["… p99, ms", "latency-zones", "600 writes/s", "p99 ms"],
    ["… until the watch event: p99, ms", "latency-zones", "events of 600 writes/s", "p99 ms"],
    ["… bytes written to disk", "latency-zones", "600 writes/s", "disk ratio"],
    ["From a write to its events at 1,000 watchers: p99, ms", "fanout", "1000", "p99 ms"],
    ["CPU to start 3,000 pods, s; etcd with kube-apiserver", "control-plane", "server CPU during rollout, s", ""],
    ["… peak memory, MB", "control-plane", "peak server memory, MB", ""],
    ["CPU of an idle member, % of a core", "idle", "CPU without watchers, % of a core", ""],
];

/// The part of a `--json` file that is published.
#[derive(Deserialize)]
struct Results {
    command: String,
    options: String,
    fault: Option<String>,
    conditions: Environment,
    report: Vec<Part>,
}

/// The path and the contents of a generated file.
type File = (PathBuf, String);

/// Rewrites the pages and their images.
pub(crate) fn write() -> Result<()> {
    for (path, text) in generate()? {
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(())
}

fn repository_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(path)
}

fn generate() -> Result<Vec<File>> {
    let mut files = Vec::new();
    for page in PAGES {
        let path = repository_path(page);
        let old = fs::read_to_string(&path).with_context(|| format!("reading {page}"))?;
        let mut pieces = old.split(BEGIN);
        let mut new = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (Some((name, _)), Some((_, rest))) =
                (piece.split_once(" -->"), piece.split_once(END))
            else {
                bail!("{page} has a `{BEGIN}` without an `{END}`");
            };
            let text = match name {
                "summary" => summary()?,
                "failures" => failures()?,
                _ => Results::read(name)?.to_markdown(name, &mut files)?,
            };
            new += &format!("{BEGIN}{name} -->\n{text}\n{END}{rest}");
        }
        files.push((path, new));
    }
    Ok(files)
}

fn failures() -> Result<String> {
    let results = Results::read("failover")?;
    let table = results.report.iter().find_map(|part| match part {
        Part::Table(table) => Some(table.to_markdown()),
        _ => None,
    });
    let table = table.context("failover.json has no table")?;
    Ok(format!(
        "{table}\n\n![The latency of writes during three faults](docs/images/failover-1.svg)"
    ))
}

fn summary() -> Result<String> {
    let mut text = "| Lower is better | Holdfast | etcd 3.7 |\n|---|---:|---:|".to_owned();
    for [label, name, row, column] in SUMMARY {
        let results = Results::read(name)?;
        let cells = results.report.iter().flat_map(|part| match part {
            Part::Table(table) => table.cells(row, column),
            _ => Vec::new(),
        });
        let (ours, theirs) = match cells.collect::<Vec<_>>()[..] {
            [ratio] if column.ends_with("ratio") => (ratio, "1x"),
            [ours, theirs, ..] => (ours, theirs),
            _ => bail!("{name}.json has no figures for `{row}` `{column}`"),
        };
        text += &format!("\n| {label} | {ours} | {theirs} |");
    }
    Ok(text)
}

impl Results {
    fn read(name: &str) -> Result<Results> {
        let path = repository_path(&format!("benches/results/{name}.json"));
        let text = fs::read_to_string(path).with_context(|| format!("reading {name}.json"))?;
        Results::parse(&text).with_context(|| format!("{name}.json cannot be published"))
    }

    fn parse(text: &str) -> Result<Results> {
        let results: Results = serde_json::from_str(text)?;
        let Environment { commit, cpu, .. } = &results.conditions;
        ensure!(results.fault.is_none(), "the run failed");
        ensure!(!cpu.is_empty(), "it does not name its machine");
        ensure!(
            !commit.is_empty() && !commit.ends_with("-dirty"),
            "it was not measured on a commit; commit your changes, and run it again"
        );
        Ok(results)
    }

    /// Formats the results for a page in `docs/reference`, and adds their plots to `files`.
    fn to_markdown(&self, name: &str, files: &mut Vec<File>) -> Result<String> {
        let (mut paragraphs, mut plots) = (Vec::new(), 0);
        for part in &self.report {
            paragraphs.push(match part {
                Part::Paragraph(text) => text.clone(),
                Part::Table(table) => table.to_markdown(),
                Part::Plot { plot, .. } => {
                    plots += 1;
                    let image = format!("images/{name}-{plots}.svg");
                    files.push((repository_path(&format!("docs/{image}")), plot.to_svg()?));
                    format!("![{}](../{image})", plot.title)
                }
            });
        }
        let Environment {
            commit,
            cpu,
            cores,
            date,
            ..
        } = &self.conditions;
        let command = format!("{} {}", self.command, self.options);
        paragraphs.push(format!(
            "[`{}`](../../benches/results/{name}.json) at commit {commit}, {date}; {cpu}, {cores} cores.",
            command.trim_end()
        ));
        Ok(paragraphs.join("\n\n"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Results, generate};

    #[test]
    fn the_documentation_shows_the_checked_in_results() {
        for (path, text) in generate().unwrap() {
            assert!(
                std::fs::read_to_string(&path).is_ok_and(|found| found == text),
                "{path:?} differs from benches/results; run `target/debug/holdfast-bench docs`"
            );
        }
    }

    #[test]
    fn only_a_successful_run_on_a_commit_is_published() {
        let parse = |commit: &str, fault: Option<&str>| {
            let conditions = json!({"commit": commit, "cpu": "AMD EPYC"});
            let results = json!({"command": "put", "options": "", "fault": fault, "conditions": conditions, "report": []});
            Results::parse(&results.to_string()).is_ok()
        };
        assert!(parse("0123abcd", None));
        assert!(!parse("0123abcd", Some("an event was lost")));
        assert!(!parse("0123abcd-dirty", None) && !parse("", None));
    }
}
