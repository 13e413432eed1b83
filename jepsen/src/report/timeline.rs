//! The SVG timeline of a run: faults, and each member's role, throughput and latency.

use std::fmt::Write as _;

use super::{THEME, escape};
use crate::config::RunConfig;
use crate::history::{History, Outcome, Status};
use crate::model::Op;
use crate::node::{name, names};

const WIDTH: f64 = 1200.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 12.0;
const FAULT_ROWS: usize = 3;
const ROW: f64 = 20.0;
/// The width reserved for the label of a fault.
const FAULT_LABEL_WIDTH: f64 = 160.0;
const ROLE: f64 = 20.0;
/// A member that reports no status for this long has no role in the picture.
const MAX_STATUS_GAP_NS: u64 = 1_000_000_000;
/// The minimum width of a role that gets a label.
const MIN_LABELED_WIDTH: f64 = 110.0;
const COUNTS: f64 = 56.0;
const LATENCY: f64 = 44.0;
const GAP: f64 = 16.0;
/// The top of the latency panel, which is logarithmic and starts at one millisecond.
const LATENCY_TOP_MS: f64 = 10_000.0;

/// The operations of one member in one time interval.
#[derive(Clone, Debug, Default)]
struct Bin {
    ok: u32,
    failed: u32,
    indeterminate: u32,
    latencies_ms: Vec<f64>,
}

struct Scale {
    seconds: f64,
}

impl Scale {
    fn of(history: &History) -> Self {
        let last = history
            .operations
            .iter()
            .map(|operation| operation.returned)
            .max();
        Self {
            seconds: seconds(last.unwrap_or(0)).max(1.0),
        }
    }

    fn x(&self, nanoseconds: u64) -> f64 {
        LEFT + (seconds(nanoseconds) / self.seconds).min(1.0) * (WIDTH - LEFT - RIGHT)
    }
}

#[allow(clippy::cast_precision_loss, reason = "an SVG coordinate")]
fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

#[allow(clippy::cast_precision_loss, reason = "an SVG coordinate")]
fn float(count: usize) -> f64 {
    count as f64
}

pub(super) fn draw(config: &RunConfig, history: &History) -> String {
    let scale = Scale::of(history);
    let top_of_nodes = ROW * float(FAULT_ROWS) + GAP;
    let node_height = ROLE + COUNTS + LATENCY + GAP + 6.0;
    let nodes = history
        .operations
        .iter()
        .map(|operation| operation.node + 1)
        .max()
        .unwrap_or(0);
    let nodes = nodes.max(config.nodes);
    let height = top_of_nodes + node_height * float(nodes) + 24.0;
    let mut svg = format!(
        "<svg viewBox=\"0 0 {WIDTH} {height:.0}\" role=\"img\" aria-label=\"faults, leaders, throughput and latency over time\">\n"
    );
    grid(&mut svg, &scale, height - 20.0);
    faults(&mut svg, &scale, history, height - 20.0);
    for node in 0..nodes {
        let top = top_of_nodes + node_height * float(node);
        let bins = bins(&scale, history, node);
        roles(&mut svg, &scale, history, node, top);
        outcomes(&mut svg, &scale, &bins, top + ROLE);
        latencies(&mut svg, &bins, node, top + ROLE + COUNTS + 6.0 + LATENCY);
    }
    svg.push_str("</svg>\n");
    svg
}

/// Draws a standalone picture of three members, with the outcome of each put at the time when it was sent.
pub(crate) fn figure(history: &History) -> String {
    let mut history = history.clone();
    history.operations.retain_mut(|operation| {
        operation.returned = operation.invoke;
        matches!(operation.op, Op::Put { .. })
    });
    let scale = Scale::of(&history);
    let top = |node| ROW + GAP + (ROLE + COUNTS + GAP) * float(node);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"-12 -12 {} {}\" style=\"background:var(--bg)\">\n\
         <style>{THEME}svg text{{font-size:15px}}</style>\n",
        WIDTH + 24.0,
        top(3) + 68.0
    );
    grid(&mut svg, &scale, top(3));
    faults(&mut svg, &scale, &history, top(3));
    for node in 0..3 {
        roles(&mut svg, &scale, &history, node, top(node));
        outcomes(
            &mut svg,
            &scale,
            &bins(&scale, &history, node),
            top(node) + ROLE,
        );
    }
    let _ = write!(
        svg,
        "<text class=\"strong\" x=\"{LEFT}\" y=\"{}\">Writes sent to each member:",
        top(3) + 44.0
    );
    for (color, label) in [
        ("ok", "acknowledged"),
        ("failed", "refused"),
        ("indeterminate", "error with an unknown outcome"),
    ] {
        let _ = write!(
            svg,
            "<tspan dx=\"20\" fill=\"var(--{color})\">■</tspan> {label}"
        );
    }
    svg + "</text>\n</svg>\n"
}

fn grid(svg: &mut String, scale: &Scale, bottom: f64) {
    let step = [1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 600.0];
    let step = step
        .into_iter()
        .find(|step| scale.seconds / step <= 16.0)
        .unwrap_or(3600.0);
    let mut at = 0.0;
    while at <= scale.seconds {
        let x = LEFT + at / scale.seconds * (WIDTH - LEFT - RIGHT);
        let _ = writeln!(
            svg,
            "<line x1=\"{x:.1}\" y1=\"0\" x2=\"{x:.1}\" y2=\"{bottom:.0}\" stroke=\"var(--line)\"/>\
             <text x=\"{x:.1}\" y=\"{:.0}\" text-anchor=\"middle\">{at:.0} s</text>",
            bottom + 14.0
        );
        at += step;
    }
}

fn faults(svg: &mut String, scale: &Scale, history: &History, bottom: f64) {
    let _ = write!(svg, "<text x=\"0\" y=\"14\">faults</text>");
    for (number, fault) in history.faults.iter().enumerate() {
        let (from, to) = (scale.x(fault.begin), scale.x(fault.end));
        let width = (to - from).max(2.0);
        let y = ROW * float(number % FAULT_ROWS);
        let label = format!("{} {}", fault.kind, names(&fault.nodes));
        let (at, anchor) = if from > WIDTH - FAULT_LABEL_WIDTH {
            (WIDTH - RIGHT, "end")
        } else {
            (from, "start")
        };
        let color = if fault.injected {
            "var(--indeterminate)"
        } else {
            "var(--failed)"
        };
        let _ = writeln!(
            svg,
            "<g><title>{}</title><rect x=\"{from:.1}\" y=\"0\" width=\"{width:.1}\" height=\"{bottom:.0}\" fill=\"var(--fault)\"/>\
             <rect x=\"{from:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"4\" rx=\"2\" fill=\"{color}\"/>\
             <text class=\"strong\" x=\"{at:.1}\" y=\"{:.1}\" text-anchor=\"{anchor}\">{}</text></g>",
            escape(&fault.evidence),
            y + 17.0,
            escape(&label)
        );
    }
}

/// Draws the name of a member, and the role that it reported over time.
fn roles(svg: &mut String, scale: &Scale, history: &History, node: usize, top: f64) {
    let baseline = top + ROLE - 5.0;
    let _ = write!(
        svg,
        "<text class=\"strong\" x=\"0\" y=\"{baseline:.0}\" style=\"font-weight:600\">{}</text>",
        name(node)
    );
    let role = |status: &Status| match status.leader {
        0 => ("no leader".to_owned(), "dim", "on"),
        _ if status.leads() => (format!("leader, term {}", status.term), "n1", "on"),
        _ => ("follower".to_owned(), "line", "strong"),
    };
    let statuses: Vec<_> = history
        .statuses
        .iter()
        .filter(|status| status.node == node)
        .collect();
    for period in
        statuses.chunk_by(|a, b| role(a) == role(b) && b.time < a.time + MAX_STATUS_GAP_NS)
    {
        let ((text, color, class), x) = (role(period[0]), scale.x(period[0].time));
        let width = (scale.x(period[period.len() - 1].time) - x).max(3.0);
        let _ = writeln!(
            svg,
            "<g><title>{text}</title><rect x=\"{x:.1}\" y=\"{top:.1}\" width=\"{width:.1}\" height=\"{ROLE}\" rx=\"2\" \
             fill=\"var(--{color})\"/><text class=\"{class}\" x=\"{:.1}\" y=\"{baseline:.0}\">{}</text></g>",
            x + 6.0,
            if width > MIN_LABELED_WIDTH { &text } else { "" },
        );
    }
}

/// Draws the number of operations by outcome.
fn outcomes(svg: &mut String, scale: &Scale, bins: &[Bin], top: f64) {
    let max_count = bins
        .iter()
        .map(|bin| bin.ok + bin.failed + bin.indeterminate)
        .max()
        .unwrap_or(0)
        .max(1);
    let step = (WIDTH - LEFT - RIGHT) / float(bins.len());
    let rate = f64::from(max_count) / (scale.seconds / float(bins.len()));
    let _ = writeln!(
        svg,
        "<text x=\"0\" y=\"{:.0}\">{rate:.0}/s</text>",
        top + 16.0
    );
    for (number, bin) in bins.iter().enumerate() {
        let x = LEFT + step * float(number);
        let mut y = top + COUNTS;
        for (count, color) in [
            (bin.ok, "ok"),
            (bin.failed, "failed"),
            (bin.indeterminate, "indeterminate"),
        ] {
            if count > 0 {
                let height = f64::from(count) / f64::from(max_count) * (COUNTS - 4.0);
                y -= height;
                let _ = write!(
                    svg,
                    "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{:.1}\" height=\"{height:.1}\" fill=\"var(--{color})\"/>",
                    (step - 0.5).max(0.5)
                );
            }
        }
    }
}

/// Draws the median and the maximum latency.
fn latencies(svg: &mut String, bins: &[Bin], node: usize, latency_base: f64) {
    for (label, height) in [
        ("10 s", LATENCY - 8.0),
        ("latency", LATENCY / 2.0 - 4.0),
        ("1 ms", 0.0),
    ] {
        let _ = write!(
            svg,
            "<text x=\"0\" y=\"{:.0}\">{label}</text>",
            latency_base - height
        );
    }
    let step = (WIDTH - LEFT - RIGHT) / float(bins.len());
    let (mut middle, mut slowest, mut is_down) = (String::new(), String::new(), false);
    for (number, bin) in bins.iter().enumerate() {
        let x = LEFT + step * float(number);
        let mut latencies = bin.latencies_ms.clone();
        latencies.sort_by(f64::total_cmp);
        if let Some(&worst) = latencies.last() {
            let at = x + step / 2.0;
            let median = latencies[latencies.len() / 2];
            point(&mut middle, is_down, at, latency_base, median);
            point(&mut slowest, is_down, at, latency_base, worst);
        }
        // Break the line where no operation succeeded.
        is_down = !latencies.is_empty();
    }
    let _ = writeln!(
        svg,
        "<path d=\"{slowest}\" fill=\"none\" stroke=\"var(--dim)\" stroke-width=\"1\"/>\
         <path d=\"{middle}\" fill=\"none\" stroke=\"var(--n{})\" stroke-width=\"1.5\"/>",
        node % 5 + 1
    );
}

/// Adds a point to the path, with a line to it if the pen is down.
fn point(path: &mut String, is_down: bool, x: f64, base: f64, latency_ms: f64) {
    let part = (latency_ms.max(1.0).ln() / LATENCY_TOP_MS.ln()).min(1.0);
    let command = if is_down { 'L' } else { 'M' };
    let _ = write!(path, "{command}{x:.1} {:.1}", base - part * LATENCY);
}

fn bins(scale: &Scale, history: &History, node: usize) -> Vec<Bin> {
    let width = 250_000_000_u64.max(
        history
            .operations
            .iter()
            .map(|op| op.returned)
            .max()
            .unwrap_or(0)
            / 240,
    );
    let bin_index = |time: u64| usize::try_from(time / width).unwrap_or(0);
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a run lasts hours at most"
    )]
    let last = bin_index((scale.seconds * 1e9) as u64);
    let mut bins = vec![Bin::default(); last + 1];
    for operation in history
        .operations
        .iter()
        .filter(|operation| operation.node == node)
    {
        let bin = &mut bins[bin_index(operation.returned).min(last)];
        match operation.outcome {
            Outcome::Ok => {
                bin.ok += 1;
                bin.latencies_ms
                    .push(seconds(operation.returned - operation.invoke) * 1e3);
            }
            Outcome::Failed => bin.failed += 1,
            Outcome::Indeterminate => bin.indeterminate += 1,
        }
    }
    bins
}
