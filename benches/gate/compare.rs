//! Decides which measured figures are regressions.

use crate::figures::{Figures, Metric};

/// Number of allocations by which any figure may differ: 3 % of a small figure is less than one.
const ALLOCATIONS_SLACK: u64 = 8;

/// Descriptions of the figures that differ from the expected ones.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) failures: Vec<String>,
    pub(crate) improvements: Vec<String>,
}

/// Returns the largest difference from `expected` that counts as no change.
fn tolerance(metric: Metric, expected: u64) -> u64 {
    match metric {
        Metric::Instructions => expected * 3 / 100,
        Metric::Allocations => (expected * 3 / 100).max(ALLOCATIONS_SLACK),
        Metric::Bytes => expected / 100,
        Metric::Streams | Metric::Receivers => 0,
    }
}

/// Compares each figure with the expected one; instructions only if the platforms are equal. A
/// figure that one side lacks is a failure.
pub(crate) fn with_expected(expected: &Figures, measured: &Figures) -> Verdict {
    let is_comparable =
        |metric| metric != Metric::Instructions || expected.platform == measured.platform;
    let expected = expected.values();
    let measured = measured.values();
    let new = measured.keys().filter(|key| !expected.contains_key(key));
    let mut verdict = Verdict::default();
    for key in expected.keys().chain(new) {
        let (workload, metric, n) = *key;
        if !is_comparable(metric) {
            continue;
        }
        let name = format!("{metric} of {workload} at N = {n}");
        match (expected.get(key), measured.get(key)) {
            (Some(&old), Some(&new)) if old.abs_diff(new) <= tolerance(metric, old) => {}
            (Some(&old), Some(&new)) => {
                let percent = (new as f64 / old as f64 - 1.0) * 100.0;
                let text = format!("{name}: expected {old}, measured {new} ({percent:+.1} %)");
                match new > old {
                    true => verdict.failures.push(text),
                    false => verdict.improvements.push(text),
                }
            }
            (None, _) => verdict.failures.push(format!("{name}: no expected value")),
            (_, None) => verdict.failures.push(format!("{name}: not measured")),
        }
    }
    verdict
}

/// Describes the figures that grow faster with N than `exponent_max` allows for their workload.
pub(crate) fn excessive_growth(
    measured: &Figures,
    exponent_max: impl Fn(&str) -> f64,
) -> Vec<String> {
    let excessive = measured.series().filter_map(|(workload, metric, series)| {
        let max = exponent_max(workload);
        let exponent = series.exponent().filter(|exponent| *exponent > max)?;
        Some(format!(
            "{metric} of {workload}: expected an exponent of at most {max}, measured {exponent:.2}"
        ))
    });
    excessive.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Metric::{Allocations, Bytes, Instructions};
    use crate::meter::Section;

    fn figures(metric: Metric, values: &[(usize, u64)]) -> Figures {
        let section = |(n, value): &(usize, u64)| Section {
            workload: "join".to_owned(),
            n: *n,
            costs: [(metric, *value)].into(),
        };
        let sections: Vec<_> = values.iter().map(section).collect();
        Figures::of("one".to_owned(), &sections)
    }

    fn verdict(metric: Metric, expected: u64, measured: u64) -> Verdict {
        let expected = [(100, expected)];
        let measured = [(100, measured)];
        with_expected(&figures(metric, &expected), &figures(metric, &measured))
    }

    #[test]
    fn an_increase_fails_only_beyond_the_tolerance() {
        for (metric, expected, limit) in [
            (Instructions, 1000, 1030),
            (Bytes, 1000, 1010),
            (Allocations, 1000, 1030),
            (Allocations, 0, 8),
        ] {
            assert_eq!(verdict(metric, expected, limit), Verdict::default());
            assert_eq!(verdict(metric, expected, limit + 1).failures.len(), 1);
        }
    }

    #[test]
    fn a_failure_names_the_figure_and_both_values() {
        assert_eq!(
            verdict(Instructions, 1000, 1100).failures,
            ["instructions of join at N = 100: expected 1000, measured 1100 (+10.0 %)"]
        );
    }

    #[test]
    fn an_improvement_is_reported_and_passes() {
        let verdict = verdict(Instructions, 1000, 900);
        assert_eq!((verdict.improvements.len(), verdict.failures.len()), (1, 0));
    }

    #[test]
    fn a_figure_that_one_side_lacks_fails() {
        let verdict = with_expected(&figures(Bytes, &[(100, 1)]), &figures(Bytes, &[(400, 1)]));
        assert_eq!(
            verdict.failures,
            [
                "bytes of join at N = 100: not measured",
                "bytes of join at N = 400: no expected value"
            ]
        );
    }

    #[test]
    fn another_platform_skips_only_the_instructions() {
        for (metric, failures) in [(Instructions, 0), (Allocations, 1), (Bytes, 1)] {
            let mut measured = figures(metric, &[(100, 2000)]);
            measured.platform = "other".to_owned();
            let verdict = with_expected(&figures(metric, &[(100, 1000)]), &measured);
            assert_eq!(verdict.failures.len(), failures, "{metric}");
        }
    }

    #[test]
    fn quadratic_growth_exceeds_a_linear_bound() {
        let growth = |values| excessive_growth(&figures(Instructions, values), |_| 1.1);
        assert!(growth(&[(100, 1000)]).is_empty());
        assert!(growth(&[(100, 1000), (400, 4000)]).is_empty());
        assert_eq!(
            growth(&[(100, 1000), (400, 16_000)]),
            ["instructions of join: expected an exponent of at most 1.1, measured 2.00"]
        );
    }
}
