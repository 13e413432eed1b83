//! `holdfast snapshot status`: prints exactly what `etcdutl snapshot status` prints.

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::Path;

use holdfast_state::backup::bolt::read::Database;
use holdfast_state::backup::status::{Status, status};
use serde_json::json;

use super::{BackupError, Progress, file};
use crate::cli::format::format_bytes;

const TITLES: [&str; 5] = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum OutputFormat {
    Simple,
    Table,
    Json,
    Fields,
}

/// Verifies a snapshot file and prints its status.
pub(super) fn run(path: &Path, format: OutputFormat) -> Result<(), BackupError> {
    let file = file::open(path)?;
    if file::has_digest(file.metadata()?.len()) {
        file::digest(path, &file, false, &mut super::reporter())?;
    }
    let display_path = path.display();
    let failed = |error| format!("{display_path}: {error}");
    let database = Database::open(&file).map_err(failed)?;
    let (mut progress, size) = (Progress::new(), database.size());
    let found = status(&database, &mut |read| {
        progress.report(|| format!("read {} of {}", format_bytes(read), format_bytes(size)));
    });
    let output = render(&found.map_err(failed)?, format);
    io::stdout().write_all(output.as_bytes())?;
    Ok(())
}

fn render(status: &Status, format: OutputFormat) -> String {
    let Status {
        hash,
        revision,
        total_keys,
        total_size,
        version,
    } = status;
    let cells = [
        format!("{hash:x}"),
        revision.to_string(),
        total_keys.to_string(),
        format_bytes(*total_size),
        version.clone(),
    ];
    match format {
        OutputFormat::Simple => cells.join(", ") + "\n",
        OutputFormat::Table => table(&cells),
        OutputFormat::Json => {
            let version = json!(version);
            format!(
                r#"{{"hash":{hash},"revision":{revision},"totalKey":{total_keys},"totalSize":{total_size},"version":{version}}}"#
            ) + "\n"
        }
        OutputFormat::Fields => format!(
            "\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {total_keys}\n\"Size\" : {total_size}\n\"Version\" : {version}\n"
        ),
    }
}

fn table(cells: &[String; 5]) -> String {
    let widths: Vec<_> = TITLES
        .iter()
        .zip(cells)
        .map(|(title, cell)| title.len().max(cell.len()))
        .collect();
    let rule = |left: &str, middle: &str, right: &str| {
        let parts: Vec<_> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}\n", parts.join(middle))
    };
    let mut text = rule("┌", "┬", "┐");
    for (title, width) in TITLES.iter().zip(&widths) {
        // Centered, with any odd space on the right.
        let _ = write!(text, "│ {title:^width$} ");
    }
    text += "│\n";
    text += &rule("├", "┼", "┤");
    for (cell, width) in cells.iter().zip(&widths) {
        let _ = write!(text, "│ {cell:>width$} ");
    }
    text += "│\n";
    text + &rule("└", "┴", "┘")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_output_format_is_the_same_as_in_etcdutl() {
        let status = Status {
            hash: 0x75d3_e32c,
            revision: 7,
            total_keys: 3,
            total_size: 45_056,
            version: "3.7.0".to_owned(),
        };
        for (format, expected) in [
            (OutputFormat::Simple, "75d3e32c, 7, 3, 45 kB, 3.7.0\n"),
            (
                OutputFormat::Table,
                "┌──────────┬──────────┬────────────┬────────────┬─────────┐\n\
                 │   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │\n\
                 ├──────────┼──────────┼────────────┼────────────┼─────────┤\n\
                 │ 75d3e32c │        7 │          3 │      45 kB │   3.7.0 │\n\
                 └──────────┴──────────┴────────────┴────────────┴─────────┘\n",
            ),
            (
                OutputFormat::Json,
                "{\"hash\":1976820524,\"revision\":7,\"totalKey\":3,\"totalSize\":45056,\"version\":\"3.7.0\"}\n",
            ),
            (
                OutputFormat::Fields,
                "\"Hash\" : 1976820524\n\"Revision\" : 7\n\"Keys\" : 3\n\"Size\" : 45056\n\"Version\" : 3.7.0\n",
            ),
        ] {
            assert_eq!(render(&status, format), expected);
        }
    }
}
