//! One page of HTML with everything in it: it can be sent to somebody as it is.

use std::fmt::Write as _;

use crate::report::{Part, Table};

const HEAD: &str = "<!doctype html>
<html lang=\"en\">
<meta charset=\"utf-8\">
<meta name=\"viewport\" content=\"width=device-width\">
<title>holdfast-bench</title>
<style>
body { font: 16px/1.5 system-ui, sans-serif; color: #222; max-width: 60em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse; margin: 1em 0; font-variant-numeric: tabular-nums }
th, td { padding: .2em .8em; border-bottom: 1px solid #ddd; text-align: right }
th:first-child, td:first-child { text-align: left }
th { border-bottom-color: #888 }
svg { max-width: 100%; height: auto }
.fault { border-left: .4em solid #c22; padding-left: 1em; font-weight: bold }
</style>
<h1>holdfast-bench</h1>
";

/// The page of a report.
pub(super) fn page(fault: Option<&str>, conditions: &str, parts: &[Part]) -> String {
    let mut page = HEAD.to_owned();
    let mut add = |piece: String| page.push_str(&piece);
    if let Some(fault) = fault {
        add(format!("<p class=\"fault\">{}</p>\n", escaped(fault)));
    }
    for part in parts {
        add(match part {
            Part::Words(words) => format!("<p>{}</p>\n", escaped(words)),
            Part::Table(table) => html_table(table),
            // It is made here, and its words are escaped already.
            Part::Picture(_, picture) => format!("<figure>{picture}</figure>\n"),
        });
    }
    add(format!("<p>{}</p>\n</html>\n", escaped(conditions)));
    page
}

fn html_table(table: &Table) -> String {
    let mut text = "<table>\n".to_owned();
    for (number, cells) in table.lines().enumerate() {
        let tag = if number == 0 { "th" } else { "td" };
        text.push_str("<tr>");
        for cell in cells {
            // Writing into a string cannot fail.
            let _ = write!(text, "<{tag}>{}</{tag}>", escaped(cell));
        }
        text.push_str("</tr>\n");
    }
    text + "</table>\n"
}

fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::page;
    use crate::report::{Found, Layout, Part};

    #[test]
    fn a_page_has_everything_in_it_and_says_first_what_went_wrong() {
        let table = Layout::of_figures("a < b", &["now"]).table(&[Found::one("x & y", "now", 2.0)]);
        let picture = Part::Picture("name".to_owned(), "<svg>...</svg>".to_owned());
        let page = page(
            Some("EVENTS LOST"),
            "a machine",
            &[Part::Table(table), picture],
        );
        let places = [
            "EVENTS LOST",
            "<th>a &lt; b</th>",
            "<td>x &amp; y</td><td>2.00</td>",
            "<svg>",
            "a machine",
        ];
        let places = places.map(|words| {
            page.find(words)
                .unwrap_or_else(|| panic!("{words} is missing in {page}"))
        });
        assert!(places.is_sorted());
        assert!(!page.contains("http"), "nothing is loaded from elsewhere");
    }
}
