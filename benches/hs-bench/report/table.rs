//! Markdown table of one workload.

use std::collections::BTreeSet;

use super::series::{Metrics, Series, Spread};
use crate::bench::Side;

/// Cell without a value.
const NONE: &str = "–";

/// Returns a table with a line per metric and size, and a line with the exponents of each metric
/// that has several sizes.
pub(super) fn build(metrics: &Metrics) -> String {
    let sides: BTreeSet<Side> = metrics.values().flat_map(Series::sides).collect();
    let others = || sides.iter().filter(|side| **side != Side::Current);
    let mut head = ["metric", "n", "pairs"].map(String::from).to_vec();
    head.extend(sides.iter().map(Side::to_string));
    head.extend(others().map(|side| format!("current / {side}")));
    let mut text = line(&head) + &"|---".repeat(head.len()) + "|\n";

    for (metric, series) in metrics {
        let name = format!("{metric} ({})", series.unit);
        for n in series.sizes() {
            let mut cells = vec![name.clone(), n.to_string(), series.pairs(n).to_string()];
            cells.extend(sides.iter().map(|side| median(series.spread(n, *side))));
            cells.extend(others().map(|side| range(series.ratio(n, *side))));
            text += &line(&cells);
        }
        if series.sizes().len() > 1 {
            let mut cells = vec![name, "exponent".to_owned(), String::new()];
            cells.extend(sides.iter().map(|side| exponent(series.exponent(*side))));
            cells.resize(head.len(), String::new());
            text += &line(&cells);
        }
    }
    text
}

fn line(cells: &[String]) -> String {
    format!("| {} |\n", cells.join(" | "))
}

fn median(spread: Option<Spread>) -> String {
    spread.map_or_else(|| NONE.to_owned(), |spread| number(spread.median))
}

fn range(spread: Option<Spread>) -> String {
    match spread {
        Some(Spread { median, min, max }) if min < max => {
            format!("{} ({}–{})", number(median), number(min), number(max))
        }
        single => median(single),
    }
}

fn exponent(value: Option<f64>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| format!("{value:.2}"))
}

/// Formats a number with three significant digits, or with all digits before the point.
fn number(value: f64) -> String {
    if !value.is_normal() {
        return value.to_string();
    }
    let decimals = (2.0 - value.abs().log10().floor()).max(0.0) as usize;
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::series::group;
    use crate::results::tests::record;

    #[test]
    fn the_table_has_medians_ratios_and_exponents() {
        let workloads = group(&[
            record(10, Side::Current, 0, 1.0),
            record(10, Side::Floor, 0, 0.5),
            record(10, Side::Current, 1, 3.0),
            record(10, Side::Floor, 1, 0.5),
            record(10_000, Side::Current, 0, 2000.0),
        ]);
        let expected = "\
| metric | n | pairs | current | floor | current / floor |
|---|---|---|---|---|---|
| cpu (s) | 10 | 2 | 2.00 | 0.500 | 4.00 (2.00–6.00) |
| cpu (s) | 10000 | 1 | 2000 | – | – |
| cpu (s) | exponent |  | 1.00 | – |  |
";
        assert_eq!(build(&workloads["reconnect"]), expected);
    }
}
