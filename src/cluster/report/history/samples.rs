//! Operations on lists of samples, which are ordered by time and do not overlap. Pure.

use hydrascale_peer_proto::history::v1::Sample;

/// Time for which a sample is kept.
const SPAN_MS: i64 = 3_600_000;
/// Maximum number of samples. An hour needs 120, and one for each change.
pub(super) const SAMPLES_MAX: usize = 512;

/// Removes the samples that are too old or too many.
pub(super) fn trim(samples: &mut Vec<Sample>, now_ms: i64) {
    let old = samples.partition_point(|sample| sample.to_ms <= now_ms - SPAN_MS);
    samples.drain(..old.max(samples.len().saturating_sub(SAMPLES_MAX)));
}

/// Joins the samples of two observers. Where both have one, the sample with a quorum is kept, and
/// otherwise the own one: a replica that is cut off sees all others as down.
pub(super) fn merge(own: &[Sample], other: &[Sample]) -> Vec<Sample> {
    let mut merged = Vec::new();
    for quorum in [true, false] {
        for sample in own.iter().chain(other).filter(|sample| sample.quorum == quorum) {
            fill_gaps(&mut merged, sample);
        }
    }
    merged
}

/// Inserts the parts of `sample` that `samples` do not cover.
fn fill_gaps(samples: &mut Vec<Sample>, sample: &Sample) {
    let mut from_ms = sample.from_ms;
    let mut index = samples.partition_point(|other| other.to_ms <= from_ms);
    while from_ms < sample.to_ms {
        let next_ms = samples.get(index).map_or(i64::MAX, |other| other.from_ms);
        if from_ms < next_ms {
            samples.insert(index, part(sample, from_ms, next_ms.min(sample.to_ms)));
        }
        from_ms = samples[index].to_ms;
        index += 1;
    }
}

/// Returns a part of a sample, with its share of the traffic.
fn part(sample: &Sample, from_ms: i64, to_ms: i64) -> Sample {
    let mut part = Sample { from_ms, to_ms, ..sample.clone() };
    for replica in &mut part.replicas {
        let product = replica.relayed_bytes.saturating_mul(to_ms.abs_diff(from_ms));
        replica.relayed_bytes = product / sample.to_ms.abs_diff(sample.from_ms);
    }
    part
}
