//! Row `regions`: one replica on each continent, beside etcd and the baseline. The size of a workload
//! is the number of entries in the log.

mod catch_up;
mod deployment;
mod failover;
mod measure;
mod part;
mod template;
mod writes;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use hydrascale_kit::load::Figure;

pub(crate) use self::measure::Measure;
use self::measure::{Batch, Outcome, SCHEDULE};
use self::part::Part;
pub(crate) use self::part::serve as serve_part;
use crate::bench::{Bench, Sample, Side};

/// Number of entries that a cluster in use keeps in its log.
const ENTRIES: usize = 20_000;

/// Runs the selected measures. A measure that fails does not stop the others.
pub(crate) async fn run(bench: &Bench) -> Result<()> {
    let mut table = measure::TABLE_HEAD.to_owned();
    let mut failed = Vec::new();
    for entries in bench.sizes(&[ENTRIES]) {
        for batch in SCHEDULE {
            for (measure, outcome) in run_batch(bench, batch, entries).await? {
                let lines = measure.table_lines(&outcome);
                print!("{lines}");
                table += &lines;
                match samples(measure, entries, &outcome) {
                    Some(samples) => bench.record(0, &samples)?,
                    None => failed.push(measure.definition().workload),
                }
            }
        }
    }
    println!("\n{table}");
    ensure!(failed.is_empty(), "failed measures: {}", failed.join(", "));
    Ok(())
}

async fn run_batch(
    bench: &Bench,
    batch: &Batch,
    entries: usize,
) -> Result<BTreeMap<Measure, Outcome>> {
    let mut parts = Vec::new();
    for measure in batch.measures.iter().filter(|measure| bench.wants_measure(**measure)) {
        let definition = measure.definition();
        if !bench.missing_pairs(definition.workload, entries, 1).contains(&0) {
            continue;
        }
        for side in bench.sides(definition.sides) {
            let dir = bench.context().scratch().join(format!("template-{side}-{entries}"));
            if side != Side::Etcd && !dir.exists() {
                Box::pin(template::create(bench, side, entries, &dir)).await?;
            }
            parts.push(Part::start(bench, *measure, side, entries, &dir)?);
        }
    }
    for part in &mut parts {
        part.wait_prepared().await;
    }
    if batch.is_concurrent {
        parts.iter_mut().for_each(Part::release);
    }
    let mut outcomes: BTreeMap<Measure, Outcome> = BTreeMap::new();
    for mut part in parts {
        let values = part.finish().await;
        outcomes.entry(part.measure).or_default().insert(part.side, values);
    }
    Ok(outcomes)
}

/// Returns the samples of all sides; `None` if a side has failed.
fn samples(measure: Measure, entries: usize, outcome: &Outcome) -> Option<Vec<Sample>> {
    let definition = measure.definition();
    let mut samples = Vec::new();
    for (side, values) in outcome {
        let metrics = definition.metrics.iter().zip(values.as_ref()?);
        let figures: Vec<Figure> =
            metrics.map(|(metric, value)| Figure::new(metric.name, *value, metric.unit)).collect();
        samples.extend(Sample::all(definition.workload, entries, *side, &figures));
    }
    Some(samples)
}
