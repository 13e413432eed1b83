//! The results of a subcommand: paragraphs, tables and plots, as text, Markdown, HTML and JSON.

mod before;
mod page;
pub(crate) mod plot;
mod table;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Error, Result};
use serde::Serialize;
use serde_json::json;

use crate::cli::{Invocation, OUTPUT_HEADING};
use crate::console;
use crate::servers::Conditions;

use before::{BEFORE, Before, NOW};

pub(crate) use table::{Found, Layout, Table, count, number, servers};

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
    pub(crate) fn read(&self, invocation: &Invocation) -> Result<Option<Before>> {
        let file = self.compare.as_ref();
        file.map(|file| Before::read(file, invocation)).transpose()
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

/// A fault, and words, tables and pictures in their order.
pub(crate) struct Report {
    conditions: Conditions,
    fault: Option<String>,
    before: Option<Before>,
    parts: Vec<Part>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Part {
    Words(String),
    Table(Table),
    /// A name, and the picture as SVG.
    Picture(String, String),
}

impl Report {
    pub(crate) fn new(conditions: Conditions) -> Report {
        Report {
            conditions,
            fault: None,
            before: None,
            parts: Vec::new(),
        }
    }

    /// Shows the figures of an earlier run, too.
    pub(crate) fn beside(mut self, before: Option<Before>) -> Report {
        if let Some(before) = &before {
            self.say(&before.about);
        }
        Report { before, ..self }
    }

    /// Says first that something went wrong.
    pub(crate) fn fail(&mut self, error: &Error) {
        self.fault = Some(format!("{error:#}"));
    }

    /// Adds a paragraph.
    pub(crate) fn say(&mut self, words: impl Into<String>) {
        self.parts.push(Part::Words(words.into()));
    }

    /// Adds a table, unless it has no rows.
    pub(crate) fn show(&mut self, table: Table) {
        if !table.is_empty() {
            self.parts.push(Part::Table(table));
        }
    }

    /// Adds a table of what was found. Answers with everything that it shows, the figures of an earlier run included.
    pub(crate) fn show_found(&mut self, layout: Layout<'_>, mut found: Vec<Found>) -> Vec<Found> {
        let Some(before) = &self.before else {
            self.show(layout.table(&found));
            return found;
        };
        for one in &mut found {
            one.server = NOW;
        }
        found.extend(before.found(&layout));
        let layout = Layout {
            servers: &[NOW, BEFORE],
            ratios: layout.columns.len(),
            ..layout
        };
        self.show(layout.table(&found));
        found
    }

    /// Adds a picture. Its name is also that of its file.
    pub(crate) fn draw(&mut self, name: &str, picture: String) {
        self.parts.push(Part::Picture(name.to_owned(), picture));
    }

    /// Prints the report, and writes it to the files that `--json`, `--html` and `--markdown` name. The JSON also has
    /// `runs`, from which the tables were made. A fault without any figure is not printed: the process ends with it.
    pub(crate) fn publish(
        &self,
        output: &OutputArgs,
        invocation: &Invocation,
        runs: &impl Serialize,
    ) -> Result<()> {
        let parts = self.parts.iter();
        let parts: Vec<_> = parts
            .filter(|part| !matches!(part, Part::Picture(..)))
            .collect();
        let json = serde_json::to_string_pretty(&json!({
            "command": invocation.command,
            "options": invocation.options,
            "fault": self.fault,
            "conditions": self.conditions,
            "report": parts,
            "runs": runs,
        }))?;
        let is_json_printed = output.json.as_deref() == Some("-");
        if is_json_printed {
            console::print(&json)?;
        } else if self.fault.is_none() || parts.iter().any(|part| matches!(part, Part::Table(_))) {
            console::print(self.render(Table::to_text))?;
        }
        let page = page::page(self.fault.as_deref(), &self.conditions.line(), &self.parts);
        let files = [
            (&output.json, json),
            (&output.html, page),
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
            if let Part::Picture(name, picture) = part {
                let path = directory.join(format!("{name}.svg"));
                fs::write(&path, picture).with_context(|| format!("writing {}", path.display()))?;
            }
        }
        Ok(())
    }

    fn render(&self, layout: fn(&Table) -> String) -> String {
        let mut paragraphs: Vec<String> = self.fault.iter().cloned().collect();
        paragraphs.push(self.conditions.line());
        for part in &self.parts {
            paragraphs.push(match part {
                Part::Words(words) => words.clone(),
                Part::Table(table) => layout(table),
                Part::Picture(..) => continue,
            });
        }
        paragraphs.join("\n\n") + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::{Found, Layout, Report, Table};
    use crate::servers::Conditions;

    #[test]
    fn a_report_keeps_its_parts_in_order_and_omits_empty_tables() {
        let layout = Layout::of_figures("figure", &["holdfast"]);
        let mut report = Report::new(Conditions::default());
        report.say("Before the table.");
        report.show(layout.table(&[
            Found::one("start, s", "holdfast", 1.5),
            Found::one("memory, MB", "holdfast", 79.0),
        ]));
        report.show(layout.table(&[]));
        let text = report.render(Table::to_markdown);
        let expected = "\n\nBefore the table.\n\n\
             | figure | holdfast |\n\
             |---|---:|\n\
             | start, s | 1.50 |\n\
             | memory, MB | 79.0 |\n";
        assert!(text.ends_with(expected), "{text}");
    }
}
