//! The report page of one run.

use std::fmt::Write as _;

use super::{document, escape, format_count, timeline};
use crate::checker::{Stats, Verdict};
use crate::config::RunConfig;
use crate::history::History;

pub(super) fn render(config: &RunConfig, history: &History, verdict: &Verdict) -> String {
    let title = format!("{} on {}", config.title(), config.system());
    let mut body = format!(
        "<h1><span class=\"verdict {0}\">{0}</span>{1}</h1>\n<p class=\"dim\">{2} members, {3} s, seed {4}; {5}; kernel {6}</p>\n",
        verdict.label(),
        escape(&config.title()),
        config.nodes,
        config.seconds,
        config.seed,
        escape(&config.system()),
        escape(&config.kernel),
    );
    body.push_str(&summary(history, verdict));
    body.push_str(&cards(&verdict.stats));
    problems(&mut body, verdict);
    body.push_str(
        "<h2>Timeline</h2>\n<p class=\"dim\"><span class=\"key\" style=\"background:var(--ok)\"></span>ok\
         <span class=\"key\" style=\"background:var(--failed)\"></span>failed\
         <span class=\"key\" style=\"background:var(--indeterminate)\"></span>indeterminate; latency on a logarithmic scale, \
         median in color, maximum in gray</p>\n<div class=\"scroll\">",
    );
    body.push_str(&timeline::draw(config, history));
    body.push_str("</div>\n");
    faults(&mut body, history, verdict);
    errors(&mut body, &verdict.stats);
    let _ = writeln!(
        body,
        "<h2>Reproduce</h2>\n<pre>{}</pre>\n<p class=\"dim\">The seed decides operations and faults, not the machine's timing. \
         <code>jepsen check</code> checks the stored history again; its files are next to this page.</p>",
        escape(&command(config))
    );
    document(&title, &body)
}

/// Summarizes the run in one sentence.
fn summary(history: &History, verdict: &Verdict) -> String {
    let operations = format_count(history.operations.len() as u64);
    let violations: u64 = verdict.violation_counts.values().sum();
    if violations > 0 {
        return format!("<p><b>{operations} operations, {violations} violations.</b></p>\n");
    }
    format!(
        "<p><b>{operations} operations, one order of {} revisions found, {} events delivered to {} watchers, 0 violations.</b></p>\n",
        verdict.stats.revisions,
        format_count(verdict.stats.watch.events),
        format_count(verdict.stats.watch.watchers),
    )
}

fn cards(stats: &Stats) -> String {
    let mut gaps: Vec<f64> = stats.gaps.iter().filter_map(|gap| gap.ms).collect();
    gaps.sort_by(f64::total_cmp);
    let gap = match gaps.last() {
        Some(longest) => format!("{:.0} / {longest:.0} ms", gaps[gaps.len() / 2]),
        None => "-".to_owned(),
    };
    let longest = stats.convergences_ms.iter().copied().fold(0.0, f64::max);
    let cards = [
        (format_count(stats.ok), "successful operations"),
        (format!("{:.0}/s", stats.rate), "throughput"),
        (format_count(stats.failed), "failed"),
        (format_count(stats.indeterminate), "indeterminate"),
        (
            format!("{:.1} / {:.0} ms", stats.p50_ms, stats.p99_ms),
            "latency p50 / p99",
        ),
        (gap, "failover time, median / longest"),
        (format!("{longest:.0} ms"), "longest convergence time"),
        (
            format_count(stats.in_transition),
            "linearizable operations during failovers",
        ),
    ];
    let mut html = String::from("<div class=\"cards\">");
    for (value, label) in cards {
        let _ = write!(
            html,
            "<div class=\"card\"><b>{value}</b><span>{label}</span></div>"
        );
    }
    html.push_str("</div>\n");
    html
}

fn problems(body: &mut String, verdict: &Verdict) {
    if !verdict.violation_counts.is_empty() {
        body.push_str("<h2>Violations</h2>\n<table><tr><th>rule</th><th>found</th></tr>");
        for violation in &verdict.violations {
            let _ = write!(
                body,
                "<tr><td>{}</td><td><code>{}</code></td></tr>",
                escape(&violation.rule),
                escape(&violation.message)
            );
        }
        body.push_str("</table>\n<p class=\"dim\">");
        for (rule, count) in &verdict.violation_counts {
            let _ = write!(body, "{}: {count} in total. ", escape(rule));
        }
        body.push_str("</p>\n");
    }
    if !verdict.coverage_gaps.is_empty() {
        body.push_str("<h2>Why this run is invalid</h2>\n<ul>");
        for text in &verdict.coverage_gaps {
            let _ = write!(body, "<li>{}</li>", escape(text));
        }
        body.push_str("</ul>\n");
    }
}

fn faults(body: &mut String, history: &History, verdict: &Verdict) {
    if history.faults.is_empty() {
        return;
    }
    body.push_str(
        "<h2>Faults</h2>\n<div class=\"scroll\"><table><tr><th>fault</th><th class=\"num\">from</th><th class=\"num\">lasted</th>\
         <th class=\"num\">failover</th><th class=\"num\">recovered</th><th class=\"num\">converged</th><th>evidence</th></tr>",
    );
    for fault in &history.faults {
        let at = seconds(fault.begin);
        let gap = verdict
            .stats
            .gaps
            .iter()
            .find(|gap| (gap.at_s - at).abs() < 1e-3 && gap.kind == fault.kind);
        let gap = gap
            .and_then(|gap| gap.ms)
            .map_or(String::new(), |ms| format!("{ms:.0} ms"));
        let after = |moment: Option<u64>| match moment {
            Some(moment) => format!("{:.2} s", seconds(moment.saturating_sub(fault.end))),
            None => "never".to_owned(),
        };
        let _ = write!(
            body,
            "<tr><td>{}{}</td><td class=\"num\">{at:.1} s</td><td class=\"num\">{:.1} s</td><td class=\"num\">{gap}</td>\
             <td class=\"num\">{}</td><td class=\"num\">{}</td><td>{}</td></tr>",
            escape(&fault.kind),
            if fault.injected {
                ""
            } else {
                " (not injected)"
            },
            seconds(fault.end.saturating_sub(fault.begin)),
            after(fault.recovered),
            after(fault.converged),
            escape(&fault.evidence),
        );
    }
    body.push_str("</table></div>\n");
    let minority = &verdict.stats.minority;
    if minority.requests > 0 {
        let _ = writeln!(
            body,
            "<p class=\"dim\">Partitioned minorities received {} requests, later than two election timeouts after the cut and two seconds before its end: {} failed within 2 s, and {} timed out on the client.</p>",
            minority.requests, minority.failed_fast, minority.timed_out
        );
    }
}

fn errors(body: &mut String, stats: &Stats) {
    if stats.errors.is_empty() {
        return;
    }
    body.push_str("<h2>Errors</h2>\n<table><tr><th class=\"num\">times</th><th>error</th></tr>");
    let mut errors: Vec<(&String, &u64)> = stats.errors.iter().collect();
    errors.sort_by(|a, b| b.1.cmp(a.1));
    for (error, count) in errors.into_iter().take(20) {
        let _ = write!(
            body,
            "<tr><td class=\"num\">{count}</td><td><code>{}</code></td></tr>",
            escape(error)
        );
    }
    body.push_str("</table>\n");
}

/// Returns the command that repeats this run.
pub(super) fn command(config: &RunConfig) -> String {
    let mut line = format!(
        "jepsen run --binary {} --nodes {} --seconds {} --seed {} --workload {} --faults {} --rate {} --clients {} --long-values {} --rounds {} --out DIR",
        config.binary.display(),
        config.nodes,
        config.seconds,
        config.seed,
        config.workload,
        if config.faults.is_empty() {
            "none".to_owned()
        } else {
            config.faults.join(",")
        },
        config.rate,
        config.clients,
        config.long_values,
        config.rounds,
    );
    for flag in &config.flags {
        let _ = write!(line, " --server-flag {flag}");
    }
    line
}

#[allow(clippy::cast_precision_loss, reason = "only used for display")]
fn seconds(nanoseconds: u64) -> f64 {
    (nanoseconds / 1_000) as f64 / 1e6
}
