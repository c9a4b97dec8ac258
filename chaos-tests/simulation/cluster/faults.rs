//! Faults of a simulated cluster. Each one reverts itself, and several may be active at once.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_raft::{ReplicaId, simulation};
use tokio::time::{sleep, timeout};

use super::network::Link;
use super::plan::{Fault, Kind};
use super::process::Running;
use super::replicas::{Keep, Replicas};
use super::world::{DISK, Dice, count, note, passed};

/// Injects a fault and reverts it.
pub(super) async fn inject(replicas: Arc<Replicas>, fault: Fault) {
    note(&[4, fault.seed]);
    tracing::info!(?fault, at = ?passed(), "simulation begins a fault");
    replicas.ledger.lock().begin_fault();
    let mut injector = Injector { replicas: &replicas, dice: Dice(fault.seed) };
    let took_effect = match fault.kind {
        Kind::Crash => injector.crash().await,
        Kind::CrashVoters => injector.crash_voters().await,
        Kind::Outage => injector.outage().await,
        Kind::Restart => injector.restart().await,
        Kind::Partition => injector.partition().await,
        Kind::Freeze => injector.freeze(100..4_000).await,
        Kind::LongAbsence => injector.long_absence().await,
        Kind::Latency => injector.latency().await,
        Kind::SlowDisk => injector.slow_disk().await,
        Kind::WrongClock => injector.wrong_clock().await,
        Kind::Transfer => injector.transfer().await,
        Kind::Demotion => injector.demotion().await,
        Kind::Rotation => injector.rotation().await,
    };
    if took_effect {
        count(&fault.kind.figure());
    }
    replicas.ledger.lock().end_fault();
    tracing::info!(?fault, at = ?passed(), took_effect, "simulation ends a fault");
}

/// Each method injects one kind of fault, and returns true if the fault took effect.
struct Injector<'a> {
    replicas: &'a Replicas,
    dice: Dice,
}

impl Injector<'_> {
    fn any(&mut self) -> u64 {
        self.dice.choose(&self.replicas.ids()).unwrap_or_default()
    }

    /// Returns the leader in half of the cases, and else any replica.
    fn victim(&mut self) -> u64 {
        let any = self.any();
        let wants_leader = self.dice.chance(50);
        let leader = self.replicas.leader().filter(|_| wants_leader);
        leader.unwrap_or(any)
    }

    fn is_running(&self, id: u64) -> bool {
        self.replicas.running(id).is_some()
    }

    async fn wait(&mut self, range: Range<u64>) {
        sleep(self.dice.millis(range)).await;
    }

    /// Crashes one replica, a majority, or all replicas at once.
    async fn crash(&mut self) -> bool {
        let replicas = self.replicas;
        let mut victims = self.dice.shuffled(replicas.ids());
        match self.dice.random(0..4) {
            0 | 1 => victims = vec![self.victim()],
            2 => victims.truncate(victims.len() / 2 + 1),
            _ => {}
        }
        let took_effect = victims.iter().any(|id| self.is_running(*id));
        for id in &victims {
            replicas.crash(*id, Keep::draw());
        }
        for id in victims {
            self.wait(0..400).await;
            if self.dice.chance(20) {
                // Crashes it again while it starts.
                replicas.start(id);
                self.wait(1..10).await;
                replicas.crash(id, Keep::draw());
            }
            replicas.boot(id).await;
        }
        took_effect
    }

    /// Disconnects the leader, and crashes voters right after they voted; they restart at once.
    async fn crash_voters(&mut self) -> bool {
        let replicas = self.replicas;
        let mut voted = replicas.voted.subscribe();
        let links = self.links_of(replicas.leader().unwrap_or(1));
        replicas.network.cut(&links);
        // Otherwise the first entry of the new leader would sync the vote at once.
        for id in replicas.ids() {
            replicas.network.slow(id, Some(10..60));
        }
        let mut crashes = 0;
        let wanted = self.dice.random(1..5);
        let crashing = async {
            while crashes < wanted
                && let Ok(id) = voted.recv().await
            {
                if self.dice.chance(60) {
                    crashes += 1;
                    self.wait(0..5).await;
                    replicas.crash(id, Keep::Nothing);
                    replicas.start(id);
                }
            }
        };
        // The timeout passes if too few elections take place.
        let _ = timeout(Duration::from_secs(3), crashing).await;
        replicas.network.repair(&links, false);
        for id in replicas.ids() {
            replicas.network.slow(id, None);
        }
        crashes > 0
    }

    /// Stops a replica until the others have purged log entries that it lacks.
    async fn outage(&mut self) -> bool {
        let id = self.any();
        let took_effect = self.is_running(id);
        self.replicas.crash(id, Keep::draw());
        let newest = || self.replicas.ledger.lock().newest().0;
        let purged_at = newest() + self.replicas.plan.snapshot_every * 3 / 2;
        let deadline = passed() + self.dice.millis(1_000..4_000);
        while newest() < purged_at && passed() < deadline {
            sleep(Duration::from_millis(50)).await;
        }
        self.replicas.boot(id).await;
        self.wait(400..800).await;
        took_effect
    }

    /// Shuts a replica down as an operator does, and starts it again.
    async fn restart(&mut self) -> bool {
        let id = self.victim();
        let stopping = |one: Running| async move { one.replica.shutdown().await };
        let stopped = self.replicas.ask(id, stopping).await;
        self.replicas.crash(id, Keep::Nothing);
        self.wait(0..500).await;
        self.replicas.boot(id).await;
        stopped.is_some()
    }

    /// Cuts links for a while.
    async fn partition(&mut self) -> bool {
        let one = self.victim();
        let mut links = self.links_of(one);
        match self.dice.random(0..5) {
            // It can only receive, or only send.
            0 => links.retain(|(from, _)| *from == one),
            1 => links.retain(|(_, to)| *to == one),
            // Two halves that both reach one replica.
            2 => {
                let mut others = self.dice.shuffled(self.replicas.ids());
                others.pop();
                let (left, right) = others.split_at(others.len() / 2);
                links = left.iter().flat_map(|id| between(*id, right)).collect();
            }
            _ => {}
        }
        self.cut(&links, 300..3_000).await;
        if self.dice.chance(40) {
            self.replicas.network.reset(one);
        }
        true
    }

    async fn cut(&mut self, links: &[Link], time: Range<u64>) {
        tracing::info!(?links, at = ?passed(), "simulation cuts links");
        self.replicas.network.cut(links);
        self.wait(time).await;
        self.replicas.network.repair(links, self.dice.chance(25));
    }

    fn links_of(&self, id: u64) -> Vec<Link> {
        between(id, &self.replicas.ids())
    }

    /// Stops a process like SIGSTOP: its host accepts connections and data, and its clocks go on.
    async fn freeze(&mut self, time: Range<u64>) -> bool {
        let id = self.victim();
        let took_effect = self.is_running(id);
        tracing::info!(id, at = ?passed(), "simulation freezes a replica");
        self.replicas.with(id, |host| host.freezes += 1);
        self.wait(time).await;
        self.replicas.with(id, |host| host.freezes -= 1);
        took_effect
    }

    /// Freezes or disconnects a replica until the others have declared it dead and its own state is
    /// too old to accept credentials.
    async fn long_absence(&mut self) -> bool {
        let time = 13_000..20_000;
        if self.dice.chance(40) {
            return self.freeze(time).await;
        }
        let victim = self.victim();
        self.cut(&self.links_of(victim), time).await;
        true
    }

    /// Delays the segments of a replica, and then resets its connections.
    async fn latency(&mut self) -> bool {
        let id = self.victim();
        let most = self.dice.random(20..700);
        let least = self.dice.random(0..most);
        self.replicas.network.slow(id, Some(least..most));
        self.wait(500..2_500).await;
        self.replicas.network.slow(id, None);
        if self.dice.chance(50) {
            self.replicas.network.reset(id);
        }
        true
    }

    /// Slows down the disk of one replica, or all disks.
    async fn slow_disk(&mut self) -> bool {
        let mut ids = vec![self.victim()];
        if self.dice.chance(30) {
            ids = self.replicas.ids();
        }
        let slow = self.dice.millis(10..1_000);
        for id in &ids {
            self.replicas.with(*id, |host| host.sync_time = slow);
        }
        self.wait(500..2_500).await;
        for id in ids {
            self.replicas.with(id, |host| host.sync_time = DISK);
        }
        true
    }

    /// Steps one clock by seconds, hours or years, while its replica leads or restarts. The clock
    /// may stay wrong during the following faults.
    async fn wrong_clock(&mut self) -> bool {
        const STEPS_MS: [i64; 4] = [3_000, 15_000, 2 * 3_600_000, 400 * 86_400_000];
        let id = self.replicas.plan.odd_one;
        let step = self.dice.choose(&STEPS_MS).unwrap_or_default();
        let step = if self.dice.chance(50) { step } else { -step };
        self.replicas.with(id, |host| host.error_ms = step);
        if self.dice.chance(30) {
            self.replicas.crash(id, Keep::draw());
            self.replicas.boot(id).await;
        }
        if self.dice.chance(60) {
            self.transfer_to(Some(id)).await;
        }
        self.wait(300..1_500).await;
        if self.dice.chance(50) {
            self.replicas.with(id, |host| host.error_ms = 0);
        }
        true
    }

    /// Moves the leadership.
    async fn transfer(&mut self) -> bool {
        let to = Some(self.any());
        let leader = self.replicas.leader();
        let is_named = self.dice.chance(70) && to != leader;
        self.transfer_to(to.filter(|_| is_named)).await
    }

    async fn transfer_to(&mut self, to: Option<u64>) -> bool {
        let transfer = move |one: Running| async move {
            let to = to.map(ReplicaId);
            one.replica.transfer_leadership(to, &[]).await.is_ok()
        };
        self.replicas.ask(self.any(), transfer).await == Some(true)
    }

    /// Demotes a voter and promotes it again. Either change may fail.
    async fn demotion(&mut self) -> bool {
        let changed = ReplicaId(self.replicas.plan.odd_one);
        let mut took_effect = false;
        for voting in [false, true] {
            let change = move |one: Running| async move {
                one.replica.set_voting(changed, voting, None).await.is_ok()
            };
            took_effect |= self.replicas.ask(self.any(), change).await == Some(true) && !voting;
            self.wait(0..1_000).await;
        }
        took_effect
    }

    /// Requests new certificates, a new authority, or sealing or unsealing of its key.
    async fn rotation(&mut self) -> bool {
        let what = self.dice.random(0..3);
        let seals = self.dice.chance(60);
        let rotate = move |Running { replica, .. }| async move {
            match what {
                0 => replica.renew_certificates(&[]).await,
                1 => replica.rotate_authority(&simulation::issuer(&replica)).await,
                _ => {
                    let key = replica.plan_sealing(seals).await?;
                    replica.reseal_authority(key).await
                }
            }
        };
        matches!(self.replicas.ask(self.any(), rotate).await, Some(Ok(())))
    }
}

/// Returns the links in both directions between one replica and others.
fn between(one: u64, others: &[u64]) -> Vec<Link> {
    let others = others.iter().filter(|other| **other != one);
    others.flat_map(|id| [(one, *id), (*id, one)]).collect()
}
