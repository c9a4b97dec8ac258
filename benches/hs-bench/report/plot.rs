//! SVG with a log-log panel per workload: its cost against its size, with one line per side.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::Result;
use plotters::coord::Shift;
use plotters::prelude::*;

use super::series::{Metrics, Series};
use crate::bench::Side;

/// Workload, plotted metric and meaning of the size, for each panel.
const PANELS: &[(&str, &str, &str)] = &[
    ("registrations", "cpu per write", "clients"),
    ("reconnect", "wall", "streams"),
    ("relay", "per_cpu_second", "pairs of clients"),
    ("scale", "resident per replica", "streams"),
    ("scale", "cpu per change and receiver", "streams"),
];
const COLUMNS: usize = 2;
/// Width and height of a panel in pixels.
const PANEL_SIZE: (u32, u32) = (440, 290);
pub(super) const FONT: &str = "sans-serif";
/// Factor by which the axes extend beyond the outermost points.
const X_MARGIN: f64 = 1.3;
const Y_MARGIN: f64 = 2.0;

/// Returns the SVG, with the panels of those workloads that have results.
pub(super) fn build(workloads: &BTreeMap<String, Metrics>) -> Result<String> {
    let panels: Vec<_> = PANELS
        .iter()
        .filter_map(|(workload, metric, size)| {
            let series = workloads.get(*workload)?.get(*metric)?;
            Some((format!("{workload}: {metric}"), *size, series))
        })
        .collect();
    let rows = panels.len().div_ceil(COLUMNS).max(1);
    let width = PANEL_SIZE.0 * u32::try_from(COLUMNS)?;
    let height = PANEL_SIZE.1 * u32::try_from(rows)?;

    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, (width, height)).into_drawing_area();
        root.fill(&WHITE)?;
        let areas = root.split_evenly((rows, COLUMNS));
        for (area, (title, size, series)) in areas.iter().zip(panels) {
            draw_panel(area, &title, size, series)?;
        }
        root.present()?;
    }
    Ok(svg)
}

fn draw_panel(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    title: &str,
    size: &str,
    series: &Series,
) -> Result<()> {
    let all = series.sides().into_iter().flat_map(|side| series.points(side));
    let (sizes, values): (Vec<f64>, Vec<f64>) = all.unzip();
    let (Some(x), Some(y)) = (extent(&sizes, X_MARGIN), extent(&values, Y_MARGIN)) else {
        return Ok(());
    };
    let (area, legend) = area.split_horizontally(PANEL_SIZE.0 - 70);
    let mut chart = ChartBuilder::on(&area)
        .caption(title, (FONT, 17))
        .margin(8)
        .x_label_area_size(38)
        .y_label_area_size(62)
        .build_cartesian_2d(
            x.log_scale().with_key_points(size_ticks(series)),
            y.clone().log_scale().with_key_points(ticks(&y)),
        )?;
    chart
        .configure_mesh()
        .max_light_lines(0)
        .label_style((FONT, 13))
        .x_desc(size)
        .y_desc(&series.unit)
        .x_label_formatter(&f64::to_string)
        .y_label_formatter(&f64::to_string)
        .draw()?;
    for (line, side) in (0..).zip(series.sides()) {
        let style = color(side).filled().stroke_width(2);
        chart.draw_series(LineSeries::new(series.points(side), style).point_size(3))?;
        let font = (FONT, 15).into_font().color(&color(side));
        legend.draw_text(&side.to_string(), &font, (0, 36 + 18 * line))?;
    }
    Ok(())
}

fn size_ticks(series: &Series) -> Vec<f64> {
    series.sizes().into_iter().map(|n| n as f64).collect()
}

fn extent(values: &[f64], margin: f64) -> Option<Range<f64>> {
    let min = values.iter().copied().reduce(f64::min)?;
    let max = values.iter().copied().reduce(f64::max)?;
    Some(min / margin..max * margin)
}

/// Returns the numbers 1 and 3 times a power of ten that are in the range.
fn ticks(range: &Range<f64>) -> Vec<f64> {
    // The division keeps the decimal forms short.
    let tick = |power| [1.0, 3.0].map(|digit| digit * 10_f64.powi(power) / 1e6);
    let all = (0..16).flat_map(tick);
    all.filter(|tick| range.contains(tick)).collect()
}

pub(super) const fn color(side: Side) -> RGBColor {
    match side {
        Side::Current => RGBColor(0, 114, 178),
        Side::Baseline => RGBColor(213, 94, 0),
        Side::Etcd | Side::Derper | Side::Headscale => RGBColor(0, 158, 115),
        Side::Floor => RGBColor(110, 110, 110),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::series::group;
    use crate::results::Record;
    use crate::results::tests::record;

    #[test]
    fn a_single_point_is_plotted_and_zero_is_left_out() {
        let records = [(Side::Current, 5.0), (Side::Floor, 0.0)].map(|(side, value)| Record {
            metric: "wall".to_owned(),
            ..record(10, side, 0, value)
        });
        let svg = build(&group(&records)).unwrap();
        assert!(svg.contains("reconnect: wall"));
        assert_eq!(svg.matches("<circle").count(), 1);
    }
}
