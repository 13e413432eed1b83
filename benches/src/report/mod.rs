//! The results of a subcommand: paragraphs, tables and plots, as text, Markdown, HTML and JSON.

mod baseline;
mod html;
pub(crate) mod plot;
pub(crate) mod published;
mod table;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result};
use baseline::{BEFORE, Baseline, NOW};
use plot::Plot;
use serde::{Deserialize, Serialize};
use serde_json::json;
pub(crate) use table::{Layout, Measurement, Summary, Table, count, number, servers};

use crate::args::{Invocation, OUTPUT_HEADING};
use crate::console;
use crate::servers::Environment;

/// Where a report is written, in addition to standard output.
#[derive(clap::Args)]
#[command(next_help_heading = OUTPUT_HEADING)]
pub(crate) struct OutputArgs {
    /// Write all results as JSON; with -, print JSON instead of tables
    #[arg(long, value_name = "FILE", value_parser = output_file_or_stdout)]
    json: Option<String>,
    /// Write the report as a self-contained HTML page
    #[arg(long, value_name = "FILE", value_parser = output_file)]
    html: Option<String>,
    /// Write the report as Markdown
    #[arg(long, value_name = "FILE", value_parser = output_file)]
    markdown: Option<String>,
}

fn output_file_or_stdout(file: &str) -> Result<String, &'static str> {
    match file {
        "-" => Ok(file.to_owned()),
        _ => output_file(file),
    }
}

/// Checks the path now, so that a long run does not fail at its end.
pub(crate) fn output_file(file: &str) -> Result<String, &'static str> {
    let path = Path::new(file);
    match path.parent() {
        _ if file == "-" => Err("this option cannot write to standard output"),
        _ if path.is_dir() => Err("it is a directory"),
        Some(parent) if parent.as_os_str().is_empty() || parent.is_dir() => Ok(file.to_owned()),
        _ => Err("its directory does not exist"),
    }
}

/// An earlier run to compare with.
#[derive(clap::Args)]
#[command(next_help_heading = OUTPUT_HEADING)]
pub(crate) struct BaselineArgs {
    /// Compare with an earlier run, given its --json file
    #[arg(long, value_name = "FILE")]
    pub(crate) compare: Option<String>,
}

impl BaselineArgs {
    pub(crate) fn read(&self, invocation: &Invocation) -> Result<Option<Baseline>> {
        let file = self.compare.as_ref();
        file.map(|file| Baseline::read(file, invocation))
            .transpose()
    }
}

/// Where plots are written.
#[derive(clap::Args)]
#[command(next_help_heading = OUTPUT_HEADING)]
pub(crate) struct PlotArgs {
    /// Write the plots as SVG files
    #[arg(long, value_name = "DIR")]
    plots: Option<PathBuf>,
}

/// An ordered list of paragraphs, tables and plots, and the error if the run failed.
pub(crate) struct Report {
    environment: Environment,
    error: Option<String>,
    baseline: Option<Baseline>,
    parts: Vec<Part>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Part {
    Paragraph(String),
    Table(Table),
    Plot { name: String, plot: Plot },
}

impl Report {
    pub(crate) fn new(environment: Environment) -> Report {
        Report {
            environment,
            error: None,
            baseline: None,
            parts: Vec::new(),
        }
    }

    /// Sets the baseline that tables are compared with.
    pub(crate) fn with_baseline(mut self, baseline: Option<Baseline>) -> Report {
        if let Some(baseline) = &baseline {
            self.add_paragraph(&baseline.description);
        }
        Report { baseline, ..self }
    }

    /// Records that the run failed. The error is shown first.
    pub(crate) fn set_error(&mut self, error: &Error) {
        self.error = Some(format!("{error:#}"));
    }

    /// Adds a paragraph.
    pub(crate) fn add_paragraph(&mut self, text: impl Into<String>) {
        self.parts.push(Part::Paragraph(text.into()));
    }

    /// Adds a table, unless it has no rows.
    pub(crate) fn add_table(&mut self, table: Table) {
        if !table.is_empty() {
            self.parts.push(Part::Table(table));
        }
    }

    /// Adds a table of measurements. Returns all measurements in it, including those of the baseline.
    pub(crate) fn add_measurements(
        &mut self,
        layout: Layout<'_>,
        mut measurements: Vec<Measurement>,
    ) -> Vec<Measurement> {
        let Some(baseline) = &self.baseline else {
            self.add_table(layout.table(&measurements));
            return measurements;
        };
        for measurement in &mut measurements {
            measurement.server = NOW;
        }
        measurements.extend(baseline.measurements(&layout));
        let layout = Layout {
            servers: &[NOW, BEFORE],
            ratios: layout.columns.len(),
            ..layout
        };
        self.add_table(layout.table(&measurements));
        measurements
    }

    /// Adds a plot. `name` is also its file name.
    pub(crate) fn add_plot(&mut self, name: &str, plot: Plot) {
        let name = name.to_owned();
        self.parts.push(Part::Plot { name, plot });
    }

    /// Prints the report, and writes it to the `--json`, `--html` and `--markdown` files. The JSON also includes the
    /// raw `runs`. A failed run without any table is not printed, because the process exits with the error.
    pub(crate) fn publish(
        &self,
        output: &OutputArgs,
        invocation: &Invocation,
        runs: &impl Serialize,
    ) -> Result<()> {
        let parts = &self.parts;
        let json = serde_json::to_string_pretty(&json!({
            "command": invocation.command,
            "options": invocation.options,
            "fault": self.error,
            "conditions": self.environment,
            "report": parts,
            "runs": runs,
        }))?;
        let is_json_printed = output.json.as_deref() == Some("-");
        if is_json_printed {
            console::print(&json)?;
        } else if self.error.is_none() || parts.iter().any(|part| matches!(part, Part::Table(_))) {
            console::print(self.render(Table::to_text))?;
        }
        let html = html::html(self.error.as_deref(), &self.environment.line(), parts)?;
        let files = [
            (&output.json, json),
            (&output.html, html),
            (&output.markdown, self.render(Table::to_markdown)),
        ];
        for (path, text) in files {
            if let Some(path) = path.as_ref().filter(|path| *path != "-") {
                fs::write(path, text).with_context(|| format!("writing {path}"))?;
            }
        }
        Ok(())
    }

    /// Writes the plots to the directory that `--plots` names.
    pub(crate) fn write_plots(&self, args: &PlotArgs) -> Result<()> {
        let Some(directory) = &args.plots else {
            return Ok(());
        };
        fs::create_dir_all(directory)
            .with_context(|| format!("creating {}", directory.display()))?;
        for part in &self.parts {
            if let Part::Plot { name, plot } = part {
                let path = directory.join(format!("{name}.svg"));
                fs::write(&path, plot.to_svg()?)
                    .with_context(|| format!("writing {}", path.display()))?;
            }
        }
        Ok(())
    }

    fn render(&self, layout: fn(&Table) -> String) -> String {
        let mut paragraphs: Vec<String> = self.error.iter().cloned().collect();
        paragraphs.push(self.environment.line());
        for part in &self.parts {
            paragraphs.push(match part {
                Part::Paragraph(text) => text.clone(),
                Part::Table(table) => layout(table),
                Part::Plot { .. } => continue,
            });
        }
        paragraphs.join("\n\n") + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::{Layout, Measurement, Report, Table};
    use crate::servers::Environment;

    #[test]
    fn a_report_keeps_its_parts_in_order_and_omits_empty_tables() {
        let layout = Layout::single_metric("metric", &["holdfast"]);
        let mut report = Report::new(Environment::default());
        report.add_paragraph("Before the table.");
        report.add_table(layout.table(&[
            Measurement::single("start, s", "holdfast", 1.5),
            Measurement::single("memory, MB", "holdfast", 79.0),
        ]));
        report.add_table(layout.table(&[]));
        let text = report.render(Table::to_markdown);
        let expected = "\n\nBefore the table.\n\n\
             | metric | holdfast |\n\
             |---|---:|\n\
             | start, s | 1.50 |\n\
             | memory, MB | 79.0 |\n";
        assert!(text.ends_with(expected), "{text}");
    }
}
