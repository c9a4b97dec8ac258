//! SVG with one bar for each comparison of the server with etcd, `derper` or the baseline.

use std::collections::BTreeMap;

use anyhow::Result;
use plotters::prelude::*;

use super::plot::{FONT, color};
use super::series::Metrics;
use crate::bench::Side;

/// Workload, metric and label of the figures for which more is better. `N` stands for the size.
const RATES: &[(&str, &str, &str)] = &[
    ("registrations", "rate", "writes per second, N clients"),
    ("relay", "per_cpu_second", "relay packets per CPU-second, N-pair load"),
];
/// The same for the figures for which less is better.
const COSTS: &[(&str, &str, &str)] = &[
    ("relay-latency", "p50", "relay latency, p50"),
    ("relay-latency", "p99", "relay latency, p99"),
    ("small", "idle cpu", "CPU, N idle nodes"),
    ("small", "resident per replica", "memory, N idle nodes"),
    ("reconnect", "wall", "time until N streams reconnect"),
];
const TITLE: &str = "Times as good as the other side (logarithmic; right of the line is better)";
/// Sizes and positions in pixels.
const WIDTH: u32 = 880;
const LINE_HEIGHT: i32 = 24;
const X_OF_ONE: i32 = 650;
const BAR_LENGTH_MAX: f64 = 170.0;

struct Bar {
    side: Side,
    label: String,
    /// Above 1 if the current server is better.
    factor: f64,
}

/// Returns the SVG, with each figure at its largest size.
pub(super) fn build(workloads: &BTreeMap<String, Metrics>) -> Result<String> {
    let bars = bars(workloads);
    let longest = bars.iter().map(|bar| bar.factor.ln().abs()).fold(1.0, f64::max);
    let bottom = LINE_HEIGHT * (i32::try_from(bars.len())? + 2);
    let mut svg = String::new();
    {
        let size = (WIDTH, u32::try_from(bottom)? + 8);
        let root = SVGBackend::with_string(&mut svg, size).into_drawing_area();
        root.fill(&WHITE)?;
        root.draw_text(TITLE, &(FONT, 19).into(), (10, 12))?;
        let font: TextStyle<'_> = (FONT, 16).into();
        for (line, bar) in (2..).zip(&bars) {
            let y = line * LINE_HEIGHT;
            let end = X_OF_ONE + (bar.factor.ln() / longest * BAR_LENGTH_MAX) as i32;
            let (left, right) = (end.min(X_OF_ONE), end.max(X_OF_ONE));
            let color = color(bar.side);
            root.draw(&Rectangle::new([(left, y - 3), (right, y + 14)], color.filled()))?;
            root.draw_text(&bar.side.to_string(), &font.color(&color), (10, y))?;
            root.draw_text(&bar.label, &font, (90, y))?;
            root.draw_text(&format!("{:.2}", bar.factor), &font, (right + 6, y))?;
        }
        let axis = [(X_OF_ONE, 2 * LINE_HEIGHT - 8), (X_OF_ONE, bottom)];
        root.draw(&PathElement::new(axis, BLACK))?;
        root.present()?;
    }
    Ok(svg)
}

fn bars(workloads: &BTreeMap<String, Metrics>) -> Vec<Bar> {
    let mut bars = Vec::new();
    for side in [Side::Etcd, Side::Derper, Side::Baseline] {
        for (figures, power) in [(RATES, 1), (COSTS, -1)] {
            bars.extend(figures.iter().filter_map(|(workload, metric, label)| {
                let series = workloads.get(*workload)?.get(*metric)?;
                let n = series.sizes().pop_last()?;
                let factor = series.ratio(n, side)?.median.powi(power);
                let label = label.replace('N', &n.to_string());
                factor.is_normal().then_some(Bar { side, label, factor })
            }));
        }
    }
    bars
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::series::group;
    use crate::results::Record;
    use crate::results::tests::record;

    #[test]
    fn a_quarter_of_the_cost_is_four_times_as_good() {
        let records = [(Side::Current, 1.0), (Side::Baseline, 4.0)].map(|(side, value)| Record {
            metric: "wall".to_owned(),
            ..record(10, side, 0, value)
        });
        let svg = build(&group(&records)).unwrap();
        assert!(svg.contains("time until 10 streams reconnect") && svg.contains("4.00"));
    }
}
