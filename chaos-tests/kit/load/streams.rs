use std::time::{Duration, Instant};

use anyhow::Result;

use super::{Figure, cpu_time, resident_bytes};
use crate::fleet::{Fleet, Plan, Start};

/// Load test in which nodes join a tailnet, stay idle, and then change their endpoints.
pub struct Streams {
    /// Nodes and their server.
    pub plan: Plan,
    /// True if all nodes connect at the same moment.
    pub at_once: bool,
    /// Time for which the streams stay idle.
    pub idle: Duration,
    /// Number of changed endpoints.
    pub changes: u32,
    /// Processes of the server; without any, there are no figures for CPU time and memory.
    pub pids: Vec<u32>,
}

impl Streams {
    /// Runs the test, and returns each figure with the name of its phase.
    pub async fn run(self) -> Result<Vec<(&'static str, Figure)>> {
        let size = self.plan.size;
        let pids = self.pids.as_slice();
        let mut fleet = Fleet::new(self.plan).await?;
        let memory_before = resident_bytes(pids)?;
        let mut cpu_before = cpu_time(pids)?;
        let mut results = Vec::new();
        let mut end_phase = |phase, figures: &[Figure]| -> Result<()> {
            results.extend(figures.iter().map(|figure| (phase, *figure)));
            if !pids.is_empty() {
                let cpu = cpu_time(pids)?;
                let grown = resident_bytes(pids)? as f64 - memory_before as f64;
                results.push((phase, Figure::seconds("cpu", cpu - cpu_before)));
                results.push((phase, Figure::new("memory per node", grown / size as f64, "B")));
                cpu_before = cpu;
            }
            Ok(())
        };

        let begin = Instant::now();
        let start = Start { at_once: self.at_once, ..Start::default() };
        fleet.connect(start).await;
        let wall = Figure::seconds("wall", fleet.converge().await? - begin);
        end_phase("join", &[&[wall][..], &fleet.traffic().figures(size)].concat())?;
        if !self.idle.is_zero() {
            fleet.hold(self.idle).await?;
            fleet.converge().await?;
            end_phase("idle", &[Figure::seconds("wall", self.idle)])?;
        }
        if self.changes > 0 {
            end_phase("fan-out", &fleet.fan_out(self.changes).await?.figures())?;
        }
        Ok(results)
    }
}
