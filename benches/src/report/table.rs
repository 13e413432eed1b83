//! Tables of figures, several servers side by side: medians with their spread, and ratios.

use serde::Serialize;

use crate::report::before::BEFORE;

/// Median and spread of one figure over the rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Figure {
    pub(crate) median: f64,
    pub(crate) least: f64,
    pub(crate) most: f64,
}

impl Figure {
    pub(crate) fn of(mut values: Vec<f64>) -> Option<Figure> {
        values.sort_by(f64::total_cmp);
        let (least, most) = (*values.first()?, *values.last()?);
        let middle = values.len() / 2;
        let median = if values.len() % 2 == 1 {
            values[middle]
        } else {
            (values[middle - 1] + values[middle]) / 2.0
        };
        Some(Figure {
            median,
            least,
            most,
        })
    }

    pub(crate) fn with_spread(self) -> String {
        let [median, least, most] = [self.median, self.least, self.most].map(number);
        if least == most {
            median
        } else {
            format!("{median} ({least}-{most})")
        }
    }
}

/// Three significant digits, with thousands separated.
pub(crate) fn number(value: f64) -> String {
    if value < 10.0 {
        return format!("{value:.2}");
    }
    if value < 100.0 {
        return format!("{value:.1}");
    }
    separated(&format!("{value:.0}"))
}

/// How many there are of something, with thousands separated.
pub(crate) fn count(things: u64) -> String {
    separated(&things.to_string())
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

/// What one run found for a row of a table: a value for each column, as far as the run has one.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Found {
    pub(crate) row: String,
    /// Whose figures these are.
    pub(crate) server: &'static str,
    pub(crate) values: Vec<Option<f64>>,
}

impl Found {
    /// For a table of single figures.
    pub(crate) fn one(row: &str, server: &'static str, value: f64) -> Found {
        Found {
            row: row.to_owned(),
            server,
            values: vec![Some(value)],
        }
    }
}

/// Everybody who has figures, in order.
pub(crate) fn servers(found: &[Found]) -> Vec<&'static str> {
    let mut servers = Vec::new();
    for found in found {
        if !servers.contains(&found.server) {
            servers.push(found.server);
        }
    }
    servers
}

/// The columns of a table.
pub(crate) struct Layout<'a> {
    /// What the rows are.
    pub(crate) rows: &'static str,
    /// The names of what is compared.
    pub(crate) servers: &'a [&'static str],
    /// Name and unit of each figure, the same for all servers.
    pub(crate) columns: &'static [&'static str],
    /// So many columns are also shown as ratios of the first server to the second.
    pub(crate) ratios: usize,
}

impl<'a> Layout<'a> {
    /// One figure in a row, whose name ends with a comma and the unit.
    pub(crate) fn of_figures(rows: &'static str, servers: &'a [&'static str]) -> Layout<'a> {
        Layout {
            rows,
            servers,
            columns: &[""],
            ratios: usize::from(servers.len() > 1),
        }
    }

    /// Puts together what was found: medians for each row, server and column.
    pub(crate) fn table(&self, found: &[Found]) -> Table {
        let mut names: Vec<&str> = Vec::new();
        for found in found {
            if !names.contains(&found.row.as_str()) {
                names.push(&found.row);
            }
        }
        Table {
            columns: self.columns,
            head: self.head(),
            rows: names.iter().map(|name| self.row(name, found)).collect(),
        }
    }

    /// The columns that are shown of the server at this place. Of an earlier run, ratios say enough.
    fn shown(&self, place: usize) -> usize {
        match self.columns.len() {
            many if many > 1 && self.servers[place] == BEFORE => 0,
            all => all,
        }
    }

    fn head(&self) -> Vec<String> {
        let mut head = vec![self.rows.to_owned()];
        for (place, server) in self.servers.iter().enumerate() {
            let columns = self.columns[..self.shown(place)].iter().enumerate();
            head.extend(columns.map(|(column, name)| match column {
                0 => format!("{server} {name}"),
                _ => (*name).to_owned(),
            }));
        }
        let ratios = self.columns[..self.ratios].iter();
        head.extend(ratios.map(|column| format!("{} ratio", without_unit(column))));
        head.iter().map(|cell| cell.trim().to_owned()).collect()
    }

    fn row(&self, name: &str, found: &[Found]) -> Row {
        let figure = |server: &str, column: usize| {
            let found = found.iter();
            let found = found.filter(|one| (one.row.as_str(), one.server) == (name, server));
            Figure::of(found.filter_map(|one| one.values[column]).collect())
        };
        let figures = self.servers.iter().map(|server| {
            let columns = 0..self.columns.len();
            columns.map(|column| figure(server, column)).collect()
        });
        let figures: Vec<Vec<Option<Figure>>> = figures.collect();
        let ratio = |column: usize| {
            let (ours, theirs) = figures[0][column].zip(figures.get(1)?[column])?;
            (theirs.median > 0.0).then(|| ours.median / theirs.median)
        };

        let missing = || "-".to_owned();
        let mut cells = vec![name.to_owned()];
        for (place, figures) in figures.iter().enumerate() {
            let figures = figures[..self.shown(place)].iter().enumerate();
            cells.extend(figures.map(|(column, figure)| match figure {
                None => missing(),
                Some(figure) if column == 0 => figure.with_spread(),
                Some(figure) => number(figure.median),
            }));
        }
        let ratios = (0..self.ratios).map(ratio);
        cells
            .extend(ratios.map(|ratio| ratio.map_or_else(missing, |ratio| format!("{ratio:.2}x"))));

        Row { cells, figures }
    }
}

/// `p99 us` becomes `p99`; `us` and `ops/s` stay as they are.
fn without_unit(column: &str) -> &str {
    column.split_once(' ').map_or(column, |(name, _)| name)
}

/// A table that is ready to be shown.
#[derive(Debug, Serialize)]
pub(crate) struct Table {
    /// Names of the figures of each server.
    columns: &'static [&'static str],
    head: Vec<String>,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    cells: Vec<String>,
    /// By server and column.
    figures: Vec<Vec<Option<Figure>>>,
}

impl Table {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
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
                // Names to the left, figures to the right.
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
    use super::{Figure, Found, Layout, count, number};

    #[test]
    fn the_median_of_an_even_number_lies_between_the_middle_two() {
        let figure = Figure::of(vec![4.0, 1.0, 9.0, 2.0]).unwrap();
        assert_eq!(
            figure,
            Figure {
                median: 3.0,
                least: 1.0,
                most: 9.0
            }
        );
        assert_eq!(Figure::of(vec![7.0, 5.0, 6.0]).unwrap().median, 6.0);
        assert_eq!(Figure::of(Vec::new()), None);
        assert_eq!(figure.with_spread(), "3.00 (1.00-9.00)");
    }

    #[test]
    fn small_numbers_show_decimals_and_large_numbers_do_not() {
        let shown = [0.4567, 24.06, 350.4, 28_123.4, 1_234_567.0].map(number);
        assert_eq!(shown, ["0.46", "24.1", "350", "28,123", "1,234,567"]);
        assert_eq!([5, 1_234].map(count), ["5", "1,234"]);
    }

    fn found(row: &str, server: &'static str, values: [f64; 2]) -> Found {
        Found {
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
            found("put", "holdfast", [20.0, 3.0]),
            found("put", "holdfast", [30.0, 3.0]),
            found("put", "etcd", [50.0, 2.0]),
            found("get", "etcd", [9.0, 1.0]),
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
    fn an_earlier_run_is_shown_as_ratios_if_there_are_several_figures() {
        let layout = Layout {
            rows: "watchers",
            servers: &["now", "before"],
            columns: &["events/s", "p99 ms"],
            ratios: 2,
        };
        let table = layout.table(&[
            found("10", "now", [20.0, 3.0]),
            found("10", "before", [10.0, 2.0]),
        ]);
        assert_eq!(
            table.to_markdown(),
            "| watchers | now events/s | p99 ms | events/s ratio | p99 ratio |\n\
             |---|---:|---:|---:|---:|\n\
             | 10 | 20.0 | 3.00 | 2.00x | 1.50x |"
        );
    }
}
