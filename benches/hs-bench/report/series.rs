//! Statistics of the results: medians, ratios and exponents.

use std::collections::{BTreeMap, BTreeSet};

use crate::bench::Side;
use crate::results::Record;

/// Series of one workload, by metric.
pub(super) type Metrics = BTreeMap<String, Series>;

/// All values of one metric of one workload.
#[derive(Default)]
pub(super) struct Series {
    pub(super) unit: String,
    /// Values by size and side, and then by pair.
    values: BTreeMap<(usize, Side), BTreeMap<usize, f64>>,
}

/// Median and range of some values.
#[derive(Debug, PartialEq)]
pub(super) struct Spread {
    pub(super) median: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

/// Groups the records by workload and metric.
pub(super) fn group(records: &[Record]) -> BTreeMap<String, Metrics> {
    let mut workloads: BTreeMap<String, Metrics> = BTreeMap::new();
    for record in records {
        let metrics = workloads.entry(record.workload.clone()).or_default();
        let series = metrics.entry(record.metric.clone()).or_default();
        series.unit.clone_from(&record.unit);
        let pairs = series.values.entry((record.n, record.side)).or_default();
        pairs.insert(record.pair, record.value);
    }
    workloads
}

impl Series {
    /// Returns the measured sizes.
    pub(super) fn sizes(&self) -> BTreeSet<usize> {
        self.values.keys().map(|(n, _)| *n).collect()
    }

    /// Returns the measured sides.
    pub(super) fn sides(&self) -> BTreeSet<Side> {
        self.values.keys().map(|(_, side)| *side).collect()
    }

    /// Returns the smallest number of pairs that a measured side has at size `n`.
    pub(super) fn pairs(&self, n: usize) -> usize {
        let sides = self.values.iter().filter(|((size, _), _)| *size == n);
        sides.map(|(_, pairs)| pairs.len()).min().unwrap_or(0)
    }

    /// Returns the spread of a side's values over the pairs.
    pub(super) fn spread(&self, n: usize, side: Side) -> Option<Spread> {
        Spread::of(self.values.get(&(n, side))?.values().copied().collect())
    }

    /// Returns the spread of the ratios of [`Side::Current`] to `other`, each within one pair.
    pub(super) fn ratio(&self, n: usize, other: Side) -> Option<Spread> {
        let current = self.values.get(&(n, Side::Current))?;
        let other = self.values.get(&(n, other))?;
        let ratio = |(pair, value): (&usize, &f64)| Some(value / other.get(pair)?);
        Spread::of(current.iter().filter_map(ratio).collect())
    }

    /// Returns the sizes with the medians of a side, as far as they have a logarithm.
    pub(super) fn points(&self, side: Side) -> Vec<(f64, f64)> {
        let point = |n| Some((n as f64, self.spread(n, side)?.median));
        let points = self.sizes().into_iter().filter_map(point);
        points.filter(|(n, y)| *n > 0.0 && *y > 0.0).collect()
    }

    /// Returns the slope of the least-squares line through the logarithms of the points: 1 for a
    /// value that is proportional to the size. `None` for fewer than two sizes.
    pub(super) fn exponent(&self, side: Side) -> Option<f64> {
        let points = self.points(side);
        let logs = || points.iter().map(|(n, value)| (n.ln(), value.ln()));
        let mean_x = logs().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
        let covariance: f64 = logs().map(|(x, y)| (x - mean_x) * y).sum();
        let variance: f64 = logs().map(|(x, _)| (x - mean_x).powi(2)).sum();
        (points.len() >= 2).then_some(covariance / variance)
    }
}

impl Spread {
    fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let lower = values.get(values.len().checked_sub(1)? / 2)?;
        Some(Self {
            median: lower.midpoint(*values.get(values.len() / 2)?),
            min: *values.first()?,
            max: *values.last()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::record;

    #[test]
    fn ratios_are_formed_within_pairs() {
        let series = series(&[
            record(10, Side::Current, 0, 1.0),
            record(10, Side::Baseline, 0, 4.0),
            record(10, Side::Current, 1, 6.0),
            record(10, Side::Baseline, 1, 8.0),
            record(10, Side::Current, 2, 100.0),
        ]);
        let (median, min, max) = (0.5, 0.25, 0.75);
        let expected = Spread { median, min, max };
        assert_eq!(series.ratio(10, Side::Baseline), Some(expected));
        assert_eq!(series.ratio(10, Side::Floor), None);
        assert_eq!(series.spread(10, Side::Current).unwrap().median, 6.0);
        assert_eq!(series.pairs(10), 2);
    }

    #[test]
    fn quadratic_growth_has_the_exponent_two() {
        let series = series(&[
            record(10, Side::Current, 0, 300.0),
            record(20, Side::Current, 0, 1200.0),
            record(50, Side::Current, 0, 7500.0),
            record(50, Side::Floor, 0, 1.0),
        ]);
        assert!((series.exponent(Side::Current).unwrap() - 2.0).abs() < 1e-9);
        assert_eq!(series.exponent(Side::Floor), None);
    }

    fn series(records: &[Record]) -> Series {
        let mut metrics = group(records).remove("reconnect").unwrap();
        metrics.remove("cpu").unwrap()
    }
}
