//! Result tables that compare servers side by side, with medians, ranges and ratios.

use serde::{Deserialize, Serialize};

use crate::report::baseline::BEFORE;

/// The median and range of one metric over all rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Summary {
    pub(crate) median: f64,
    #[serde(rename = "least")]
    pub(crate) min: f64,
    #[serde(rename = "most")]
    pub(crate) max: f64,
}

impl Summary {
    pub(crate) fn new(mut values: Vec<f64>) -> Option<Summary> {
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let middle = values.len() / 2;
        let median = if values.len() % 2 == 1 {
            values[middle]
        } else {
            (values[middle - 1] + values[middle]) / 2.0
        };
        Some(Summary { median, min, max })
    }

    pub(crate) fn with_spread(self) -> String {
        let [median, min, max] = [self.median, self.min, self.max].map(number);
        if min == max {
            median
        } else {
            format!("{median} ({min}-{max})")
        }
    }
}

/// Formats a number with about three significant digits and thousands separators.
pub(crate) fn number(value: f64) -> String {
    if value < 10.0 {
        return format!("{value:.2}");
    }
    if value < 100.0 {
        return format!("{value:.1}");
    }
    separated(&format!("{value:.0}"))
}

/// Formats an integer with thousands separators.
pub(crate) fn count(value: u64) -> String {
    separated(&value.to_string())
}

fn separated(digits: &str) -> String {
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// One run's values for one table row. A column that the run did not measure is `None`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Measurement {
    pub(crate) row: String,
    /// The server that was measured.
    pub(crate) server: &'static str,
    pub(crate) values: Vec<Option<f64>>,
}

impl Measurement {
    /// Creates a measurement for a single-metric table.
    pub(crate) fn single(row: &str, server: &'static str, value: f64) -> Measurement {
        Measurement {
            row: row.to_owned(),
            server,
            values: vec![Some(value)],
        }
    }
}

/// Returns the distinct servers, in order of first appearance.
pub(crate) fn servers(measurements: &[Measurement]) -> Vec<&'static str> {
    let mut servers = Vec::new();
    for measurements in measurements {
        if !servers.contains(&measurements.server) {
            servers.push(measurements.server);
        }
    }
    servers
}

/// The columns of a table.
pub(crate) struct Layout<'a> {
    /// The header of the first column.
    pub(crate) rows: &'static str,
    /// The names of the compared servers.
    pub(crate) servers: &'a [&'static str],
    /// The name and unit of each metric, repeated for every server.
    pub(crate) columns: &'static [&'static str],
    /// The number of leading metrics that also get a column with the ratio of the first server to the second.
    pub(crate) ratios: usize,
}

impl<'a> Layout<'a> {
    /// Creates a layout with one metric per row. Row names end with a comma and the unit.
    pub(crate) fn single_metric(rows: &'static str, servers: &'a [&'static str]) -> Layout<'a> {
        Layout {
            rows,
            servers,
            columns: &[""],
            ratios: usize::from(servers.len() > 1),
        }
    }

    /// Builds the table, with the median for each row, server and column.
    pub(crate) fn table(&self, measurements: &[Measurement]) -> Table {
        let mut names: Vec<&str> = Vec::new();
        for measurements in measurements {
            if !names.contains(&measurements.row.as_str()) {
                names.push(&measurements.row);
            }
        }
        Table {
            columns: self.columns,
            head: self.head(),
            rows: names
                .iter()
                .map(|name| self.row(name, measurements))
                .collect(),
        }
    }

    /// Returns how many columns are shown for the server at `index`. A multi-column baseline appears only as ratios.
    fn visible_columns(&self, index: usize) -> usize {
        match self.columns.len() {
            many if many > 1 && self.servers[index] == BEFORE => 0,
            all => all,
        }
    }

    fn head(&self) -> Vec<String> {
        let mut head = vec![self.rows.to_owned()];
        for (index, server) in self.servers.iter().enumerate() {
            let columns = self.columns[..self.visible_columns(index)]
                .iter()
                .enumerate();
            head.extend(columns.map(|(column, name)| match column {
                0 => format!("{server} {name}"),
                _ => (*name).to_owned(),
            }));
        }
        let ratios = self.columns[..self.ratios].iter();
        head.extend(ratios.map(|column| format!("{} ratio", without_unit(column))));
        head.iter().map(|cell| cell.trim().to_owned()).collect()
    }

    fn row(&self, name: &str, measurements: &[Measurement]) -> Row {
        let summary = |server: &str, column: usize| {
            let measurements = measurements.iter();
            let measurements =
                measurements.filter(|one| (one.row.as_str(), one.server) == (name, server));
            Summary::new(measurements.filter_map(|one| one.values[column]).collect())
        };
        let summaries = self.servers.iter().map(|server| {
            let columns = 0..self.columns.len();
            columns.map(|column| summary(server, column)).collect()
        });
        let summaries: Vec<Vec<Option<Summary>>> = summaries.collect();
        let ratio = |column: usize| {
            let (ours, theirs) = summaries[0][column].zip(summaries.get(1)?[column])?;
            (theirs.median > 0.0).then(|| ours.median / theirs.median)
        };

        let missing = || "-".to_owned();
        let mut cells = vec![name.to_owned()];
        for (index, summaries) in summaries.iter().enumerate() {
            let summaries = summaries[..self.visible_columns(index)].iter().enumerate();
            cells.extend(summaries.map(|(column, summary)| match summary {
                None => missing(),
                Some(summary) if column == 0 => summary.with_spread(),
                Some(summary) => number(summary.median),
            }));
        }
        let ratios = (0..self.ratios).map(ratio);
        cells
            .extend(ratios.map(|ratio| ratio.map_or_else(missing, |ratio| format!("{ratio:.2}x"))));

        Row { cells, summaries }
    }
}

/// `p99 us` becomes `p99`; `us` and `ops/s` stay as they are.
fn without_unit(column: &str) -> &str {
    column.split_once(' ').map_or(column, |(name, _)| name)
}

/// A formatted table.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Table {
    /// The metric names, which are the same for each server.
    #[serde(skip_deserializing)]
    columns: &'static [&'static str],
    head: Vec<String>,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Row {
    cells: Vec<String>,
    /// Indexed by server, then by column.
    #[serde(rename = "figures", skip_deserializing)]
    summaries: Vec<Vec<Option<Summary>>>,
}

impl Table {
    /// Inserts a column after the row names. `cell` returns its text for the row with the given name.
    pub(crate) fn insert_column(&mut self, head: &str, cell: impl Fn(&str) -> String) {
        self.head.insert(1, head.to_owned());
        for row in &mut self.rows {
            row.cells.insert(1, cell(&row.cells[0]));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the cells of a row in the columns whose header ends with `column`, without their spread.
    pub(super) fn cells(&self, row: &str, column: &str) -> Vec<&str> {
        let rows = self.rows.iter().filter(|one| one.cells[0] == row);
        let cells = rows.flat_map(|row| self.head.iter().zip(&row.cells).skip(1));
        let cells = cells.filter(|(head, _)| head.ends_with(column));
        cells
            .filter_map(|(_, cell)| cell.split(' ').next())
            .collect()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &Vec<String>> {
        std::iter::once(&self.head).chain(self.rows.iter().map(|row| &row.cells))
    }

    pub(crate) fn to_text(&self) -> String {
        let widths: Vec<usize> = (0..self.head.len())
            .map(|column| self.lines().map(|row| row[column].len()).max().unwrap_or(0))
            .collect();
        let lines = self.lines().map(|row| {
            let cells = row.iter().zip(&widths).enumerate();
            let cells = cells.map(|(column, (cell, width))| {
                // Left-align names and right-align numbers.
                if column == 0 {
                    format!("{cell:<width$}")
                } else {
                    format!("{cell:>width$}")
                }
            });
            cells.collect::<Vec<_>>().join("  ")
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    pub(crate) fn to_markdown(&self) -> String {
        let lines = self
            .lines()
            .map(|cells| format!("| {} |", cells.join(" | ")));
        let mut lines: Vec<_> = lines.collect();
        lines.insert(1, format!("|---{}|", "|---:".repeat(self.head.len() - 1)));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::{Layout, Measurement, Summary, count, number};

    #[test]
    fn the_median_of_an_even_count_is_the_mean_of_the_middle_two() {
        let summary = Summary::new(vec![4.0, 1.0, 9.0, 2.0]).unwrap();
        assert_eq!(
            summary,
            Summary {
                median: 3.0,
                min: 1.0,
                max: 9.0
            }
        );
        assert_eq!(Summary::new(vec![7.0, 5.0, 6.0]).unwrap().median, 6.0);
        assert_eq!(Summary::new(Vec::new()), None);
        assert_eq!(summary.with_spread(), "3.00 (1.00-9.00)");
    }

    #[test]
    fn small_numbers_show_decimals_and_large_numbers_do_not() {
        let visible_columns = [0.4567, 24.06, 350.4, 28_123.4, 1_234_567.0].map(number);
        assert_eq!(
            visible_columns,
            ["0.46", "24.1", "350", "28,123", "1,234,567"]
        );
        assert_eq!([5, 1_234].map(count), ["5", "1,234"]);
    }

    fn measurements(row: &str, server: &'static str, values: [f64; 2]) -> Measurement {
        Measurement {
            row: row.to_owned(),
            server,
            values: values.map(Some).to_vec(),
        }
    }

    #[test]
    fn text_and_markdown_tables_show_every_server_with_its_spread_and_ratios() {
        let layout = Layout {
            rows: "work",
            servers: &["holdfast", "etcd"],
            columns: &["us", "p99 us"],
            ratios: 2,
        };
        let table = layout.table(&[
            measurements("put", "holdfast", [20.0, 3.0]),
            measurements("put", "holdfast", [30.0, 3.0]),
            measurements("put", "etcd", [50.0, 2.0]),
            measurements("get", "etcd", [9.0, 1.0]),
        ]);
        assert_eq!(
            table.to_markdown(),
            "| work | holdfast us | p99 us | etcd us | p99 us | us ratio | p99 ratio |\n\
             |---|---:|---:|---:|---:|---:|---:|\n\
             | put | 25.0 (20.0-30.0) | 3.00 | 50.0 | 2.00 | 0.50x | 1.50x |\n\
             | get | - | - | 9.00 | 1.00 | - | - |"
        );
        assert_eq!(
            table.to_text().lines().last(),
            Some("get                  -       -     9.00    1.00         -          -")
        );
    }

    #[test]
    fn a_baseline_with_several_columns_is_shown_as_ratios() {
        let layout = Layout {
            rows: "watchers",
            servers: &["now", "before"],
            columns: &["events/s", "p99 ms"],
            ratios: 2,
        };
        let table = layout.table(&[
            measurements("10", "now", [20.0, 3.0]),
            measurements("10", "before", [10.0, 2.0]),
        ]);
        assert_eq!(
            table.to_markdown(),
            "| watchers | now events/s | p99 ms | events/s ratio | p99 ratio |\n\
             |---|---:|---:|---:|---:|\n\
             | 10 | 20.0 | 3.00 | 2.00x | 1.50x |"
        );
    }
}
