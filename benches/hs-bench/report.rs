//! `hs-bench report`: tables and plots of the results of one commit.

mod peers;
mod plot;
mod series;
mod table;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::results::{self, Results};

/// Prints the tables of `file`, or else of this commit's results, and writes the plots into the
/// directory of the results.
pub(crate) fn run(dir: Option<&Path>, file: Option<&Path>) -> Result<()> {
    let results = Results::open(dir)?;
    let file = file.map_or_else(|| results.file(), Path::to_owned);
    let records = results::read(&file)?;
    ensure!(!records.is_empty(), "no results in {}", file.display());
    let workloads = series::group(&records);
    println!("Results of {}\n", file.display());
    for (name, metrics) in &workloads {
        println!("### {name}\n\n{}", table::build(metrics));
    }
    for (name, svg) in
        [("cost.svg", plot::build(&workloads)?), ("peers.svg", peers::build(&workloads)?)]
    {
        let plot = results.dir().join(name);
        fs::write(&plot, svg).with_context(|| format!("write {}", plot.display()))?;
        println!("Plot: {}", plot.display());
    }
    Ok(())
}
