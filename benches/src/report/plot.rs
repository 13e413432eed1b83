//! Renders line charts as SVG.

use anyhow::{Result, anyhow};
use plotters::prelude::*;
use serde::{Deserialize, Serialize};

use crate::report::{Measurement, number, servers};

/// One data series.
#[derive(Serialize, Deserialize)]
pub(crate) struct Curve {
    /// The legend label.
    pub(crate) name: String,
    /// The `(x, y)` values.
    pub(crate) points: Vec<(f64, f64)>,
}

impl Curve {
    /// Builds one curve per server from a table column. The row names must be numbers, and become the x values.
    pub(crate) fn from_column(measurements: &[Measurement], column: usize) -> Vec<Curve> {
        let curves = servers(measurements).into_iter().map(|name| {
            let matching = measurements
                .iter()
                .filter(|measurement| measurement.server == name);
            let points = matching.filter_map(|measurement| {
                Some((measurement.row.parse().ok()?, measurement.values[column]?))
            });
            Curve {
                name: name.to_owned(),
                points: points.collect(),
            }
        });
        curves.collect()
    }
}

/// The label and scale of an axis.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Axis {
    /// Starts at zero.
    Linear(String),
    /// Base 10. Values must be positive.
    Logarithmic(String),
}

impl Axis {
    fn name(&self) -> &str {
        match self {
            Axis::Linear(name) | Axis::Logarithmic(name) => name,
        }
    }

    fn position(&self, value: f64) -> f64 {
        match self {
            Axis::Linear(_) => value,
            Axis::Logarithmic(_) => value.max(f64::MIN_POSITIVE).log10(),
        }
    }

    /// Returns the tick label for a position.
    fn label(&self, position: f64) -> String {
        match self {
            Axis::Linear(_) => number(position),
            // Only powers of ten are labeled.
            Axis::Logarithmic(_) if position.fract() != 0.0 => String::new(),
            Axis::Logarithmic(_) if position < 2.0 => 10_f64.powf(position).to_string(),
            Axis::Logarithmic(_) => number(10_f64.powf(position)),
        }
    }

    /// Returns the positions of the two ends of the axis.
    fn range(&self, values: impl Iterator<Item = f64> + Clone) -> (f64, f64) {
        let positions = values.map(|value| self.position(value));
        let end = positions.clone().fold(f64::MIN, f64::max);
        match self {
            Axis::Linear(_) => (0.0, end),
            Axis::Logarithmic(_) => {
                let begin = positions.fold(f64::MAX, f64::min).floor();
                (begin, end.max(begin + 1.0))
            }
        }
    }
}

/// Short series also get point markers, because a single point draws no line.
const MAX_POINTS_WITH_MARKERS: usize = 20;

const COLOURS: [RGBColor; 4] = [
    RGBColor(31, 119, 180),
    RGBColor(214, 39, 40),
    RGBColor(44, 160, 44),
    RGBColor(148, 103, 189),
];

/// Vertically stacked panels, each with its own y axis.
#[derive(Serialize, Deserialize)]
pub(crate) struct Plot {
    pub(crate) title: String,
    pub(crate) x_axis: Axis,
    pub(crate) panels: Vec<(Axis, Vec<Curve>)>,
}

impl Plot {
    pub(crate) fn to_svg(&self) -> Result<String> {
        let mut svg = String::new();
        draw(&mut svg, self)?;
        Ok(svg)
    }
}

fn draw(svg: &mut String, plot: &Plot) -> Result<()> {
    let Plot {
        title,
        x_axis,
        panels,
    } = plot;
    let draw_error = |error: &dyn std::fmt::Display| anyhow!("drawing {title}: {error}");
    let height = 60 + 220 * u32::try_from(panels.len())?;
    let root = SVGBackend::with_string(svg, (900, height)).into_drawing_area();
    root.fill(&WHITE).map_err(|error| draw_error(&error))?;
    let root = root
        .titled(title, ("sans-serif", 20))
        .map_err(|error| draw_error(&error))?;
    for ((y_axis, curves), area) in panels.iter().zip(root.split_evenly((panels.len(), 1))) {
        let points = curves.iter().flat_map(|curve| &curve.points);
        let (begin, end) = x_axis.range(points.clone().map(|point| point.0));
        let (bottom, top) = y_axis.range(points.map(|point| point.1));
        let headroom = 0.1 * (top - bottom).max(1e-9);
        let mut chart = ChartBuilder::on(&area)
            .margin(8)
            .margin_right(24)
            .x_label_area_size(28)
            .y_label_area_size(70)
            .build_cartesian_2d(begin..end.max(begin + 0.1), bottom..top + headroom)
            .map_err(|error| draw_error(&error))?;
        chart
            .configure_mesh()
            .x_desc(x_axis.name())
            .y_desc(y_axis.name())
            .x_label_formatter(&|position| x_axis.label(*position))
            .y_label_formatter(&|position| y_axis.label(*position))
            .light_line_style(WHITE)
            .draw()
            .map_err(|error| draw_error(&error))?;
        for (curve, colour) in curves.iter().zip(COLOURS) {
            let positions = curve.points.iter();
            let positions = positions.map(|(x, y)| (x_axis.position(*x), y_axis.position(*y)));
            if positions.len() <= MAX_POINTS_WITH_MARKERS {
                let dots = positions
                    .clone()
                    .map(|position| Circle::new(position, 3, colour.filled()));
                chart
                    .draw_series(dots)
                    .map_err(|error| draw_error(&error))?;
            }
            let series = chart
                .draw_series(LineSeries::new(positions, colour))
                .map_err(|error| draw_error(&error))?;
            if !curve.name.is_empty() {
                series
                    .label(&curve.name)
                    .legend(move |(x, y)| PathElement::new([(x, y), (x + 14, y)], colour));
            }
        }
        if curves.iter().all(|curve| curve.name.is_empty()) {
            continue;
        }
        chart
            .configure_series_labels()
            .position(SeriesLabelPosition::UpperLeft)
            .background_style(WHITE.mix(0.8))
            .draw()
            .map_err(|error| draw_error(&error))?;
    }
    root.present().map_err(|error| draw_error(&error))
}

#[cfg(test)]
mod tests {
    use super::Axis;

    #[test]
    fn powers_of_ten_are_equally_far_apart_and_labelled_by_their_value() {
        let axis = Axis::Logarithmic("watchers".into());
        assert_eq!(axis.range([10.0, 1000.0].into_iter()), (1.0, 3.0));
        let labels = [0.1, 10.0, 30.0, 1000.0].map(|value| axis.label(axis.position(value)));
        assert_eq!(labels, ["0.1", "10", "", "1,000"]);
        let linear = Axis::Linear("minutes".into());
        assert_eq!(linear.range([2.0, 5.0].into_iter()), (0.0, 5.0));
    }
}
