//! The index page of many runs, with one row per kind of run and one group of columns per system.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use super::{PAGE, document, escape, format_count, write};
use crate::checker::Verdict;
use crate::config::RunConfig;

/// A run in an index.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) dir: PathBuf,
    pub(crate) config: RunConfig,
    pub(crate) verdict: Verdict,
}

/// Writes the index to `path`, with relative links where possible.
pub(crate) fn write_index(path: &Path, entries: &[Entry]) -> anyhow::Result<()> {
    let base = path.parent().unwrap_or(Path::new("."));
    write(path, &render(base, entries))
}

fn render(base: &Path, entries: &[Entry]) -> String {
    let mut systems: Vec<String> = entries.iter().map(|entry| entry.config.system()).collect();
    systems.sort();
    systems.dedup();
    let mut rows: BTreeMap<String, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        rows.entry(entry.config.title()).or_default().push(entry);
    }
    let mut body = format!(
        "<h1>Clusters under faults: {}</h1>\n",
        escape(&systems.join(" vs. "))
    );
    body.push_str("<table><tr><th>system</th><th class=\"num\">runs</th><th class=\"num\">ok</th><th class=\"num\">operations</th>\
        <th class=\"num\">violations</th><th class=\"num\">faults</th><th class=\"num\">failovers</th>\
        <th class=\"num\">median</th><th class=\"num\">longest</th></tr>");
    for system in &systems {
        let runs: Vec<&Entry> = entries
            .iter()
            .filter(|entry| entry.config.system() == *system)
            .collect();
        let sum = |count: fn(&Entry) -> u64| runs.iter().map(|entry| count(entry)).sum::<u64>();
        let mut gaps: Vec<f64> = runs
            .iter()
            .flat_map(|entry| &entry.verdict.stats.gaps)
            .filter_map(|gap| gap.ms)
            .collect();
        gaps.sort_by(f64::total_cmp);
        let _ = write!(
            body,
            "<tr><td>{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td>\
             <td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td></tr>",
            escape(system),
            runs.len(),
            sum(|entry| u64::from(entry.verdict.is_pass())),
            format_count(sum(|entry| entry.verdict.stats.ok)),
            sum(|entry| entry.verdict.violation_counts.values().sum()),
            sum(|entry| entry.verdict.stats.faults.values().sum()),
            gaps.len(),
            gaps.get(gaps.len() / 2)
                .map_or("-".to_owned(), |gap| format!("{gap:.0} ms")),
            gaps.last()
                .map_or("-".to_owned(), |gap| format!("{gap:.0} ms")),
        );
    }
    body.push_str(
        "</table>\n<h2>Runs</h2>\n<div class=\"scroll\"><table><tr><th>workload and faults</th>",
    );
    for system in &systems {
        let _ = write!(
            body,
            "<th>{}</th><th class=\"num\">ok</th><th class=\"num\">indeterminate</th><th class=\"num\">failover</th>",
            escape(system)
        );
    }
    body.push_str("</tr>");
    for (title, entries) in rows {
        let _ = write!(body, "<tr><td>{}</td>", escape(&title));
        for system in &systems {
            let runs: Vec<&&Entry> = entries
                .iter()
                .filter(|entry| entry.config.system() == *system)
                .collect();
            cells(&mut body, base, &runs);
        }
        body.push_str("</tr>");
    }
    body.push_str("</table></div>\n");
    document("Clusters under faults", &body)
}

/// Renders the cells of one row and system. Runs of the same kind share them.
fn cells(body: &mut String, base: &Path, entries: &[&&Entry]) {
    if entries.is_empty() {
        body.push_str("<td></td><td></td><td></td><td></td>");
        return;
    }
    body.push_str("<td>");
    for entry in entries {
        let dir = entry.dir.strip_prefix(base).unwrap_or(&entry.dir);
        let _ = write!(
            body,
            "<a class=\"verdict {0}\" href=\"{1}\" title=\"seed {2}\">{0}</a> ",
            entry.verdict.label(),
            escape(&dir.join(PAGE).to_string_lossy()),
            entry.config.seed
        );
    }
    let sum = |count: fn(&Entry) -> u64| entries.iter().map(|entry| count(entry)).sum::<u64>();
    let gaps = entries
        .iter()
        .flat_map(|entry| &entry.verdict.stats.gaps)
        .filter_map(|gap| gap.ms);
    let longest = gaps.fold(0.0, f64::max);
    let _ = write!(
        body,
        "</td><td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td>",
        format_count(sum(|entry| entry.verdict.stats.ok)),
        format_count(sum(|entry| entry.verdict.stats.indeterminate)),
        if longest > 0.0 {
            format!("{longest:.0} ms")
        } else {
            String::new()
        },
    );
}
