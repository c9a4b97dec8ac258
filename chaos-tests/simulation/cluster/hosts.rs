//! The loop of a simulation: each process has its own runtime, which runs for one millisecond at a
//! time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::{advance, sleep};

use super::process::run_process;
use super::replicas::{Order, Replicas};
use super::trials::Trial;
use super::world::{self, chance, violation};

const STEP: Duration = Duration::from_millis(1);
/// Timeout of a simulation, without the calm period of its trial.
const DURATION_MAX: Duration = Duration::from_secs(300);

/// Runtime of one process.
struct Process {
    id: u64,
    runtime: Runtime,
    /// Time for which it has been frozen.
    missed: Duration,
}

/// Runs the processes of the replicas until `observer` ends or an invariant is violated.
pub(super) fn run(replicas: &Arc<Replicas>, observer: impl Future<Output = ()> + Send + 'static) {
    let outside = runtime();
    let observer = outside.spawn(observer);
    let mut processes = BTreeMap::new();
    let deadline = DURATION_MAX + replicas.plan.trial.map_or(Duration::ZERO, Trial::calm_period);
    while !observer.is_finished() && !world::has_violation() {
        step(&outside);
        for order in replicas.take_orders() {
            execute(replicas, &mut processes, order);
        }
        for process in processes.values_mut() {
            process.step(replicas);
        }
        world::advance(STEP);
        replicas.network.step();
        if world::passed() > deadline {
            violation("end: the simulation has not ended".to_owned());
        }
    }
    // Their ends are no events of the simulation.
    std::mem::forget((outside, processes));
}

fn execute(replicas: &Arc<Replicas>, processes: &mut BTreeMap<u64, Process>, order: Order) {
    match order {
        Order::Start { id, start } => {
            let runtime = runtime();
            runtime.spawn(run_process(Arc::clone(replicas), id, start));
            let missed = Duration::ZERO;
            let process = Process { id, runtime, missed };
            processes.insert(id, process);
        }
        Order::Stop { id, keep } => {
            // First, so that writes of the ending process have no effect.
            replicas.forget_unsynced(id, keep);
            replicas.network.detach(id);
            if chance(50) {
                replicas.network.power_off(id);
            }
            processes.remove(&id);
        }
    }
}

impl Process {
    fn step(&mut self, replicas: &Replicas) {
        let (is_frozen, disk) = replicas.with(self.id, |host| (host.freezes > 0, host.sync_time));
        if is_frozen {
            self.missed += STEP;
            return;
        }
        world::set_disk(disk);
        self.missed += replicas.with(self.id, |host| std::mem::take(&mut host.leap));
        if !self.missed.is_zero() {
            let missed = std::mem::take(&mut self.missed);
            self.runtime.block_on(advance(missed));
        }
        step(&self.runtime);
    }
}

pub(super) fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    let built = builder.enable_time().start_paused(true).build();
    built.expect("a runtime can be created")
}

/// Runs all tasks until they wait, and advances the clock of the runtime.
fn step(runtime: &Runtime) {
    runtime.block_on(async { sleep(STEP).await });
}
