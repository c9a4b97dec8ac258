//! Faults that never end. They spare a majority of the voters and the links among them, or all
//! replicas share them.

use std::time::Duration;

use super::network::{Defect, Link};
use super::replicas::{Keep, Replicas};
use super::world::{Dice, count};

/// Duration of half a sync of a disk that hangs: longer than any simulation, nearly always.
const HUNG: Duration = Duration::from_secs(10_000_000);

const DAY: Duration = Duration::from_secs(86_400);

/// Names of all kinds, for reports.
pub(super) const KINDS: [&str; 12] = [
    "cut link",
    "dropped connections",
    "refused connections",
    "small MTU",
    "lossy host",
    "hung disk",
    "slow disk",
    "stopped process",
    "leap of the wall clock",
    "leap of the monotonic clock",
    "shared slow disks",
    "shared hung disks",
];

/// The lasting faults of a simulation, as far as the checks must know them.
#[derive(Debug, Default)]
pub(super) struct Damage {
    /// Replicas that store nothing.
    pub(super) stuck: Vec<u64>,
    /// Replicas whose process does not run.
    pub(super) stopped: Vec<u64>,
    pub(super) links: Vec<(Link, Defect)>,
    /// True if all replicas have the same fault.
    pub(super) is_shared: bool,
    /// Replicas that such a fault hurts more than the others: they wait for a slow disk once for
    /// each append, and can fall behind a leader that syncs many appends at once.
    pub(super) slower: Vec<u64>,
}

impl Damage {
    /// Injects the faults of a seed.
    pub(super) fn inject(replicas: &Replicas, voters: &[u64], seed: u64) -> Self {
        let mut injector = Injector { replicas, dice: Dice(seed), damage: Self::default() };
        if injector.dice.chance(12) {
            injector.share();
        } else {
            for id in injector.victims(voters) {
                (0..injector.dice.random(1..4)).for_each(|_| injector.harm(id));
            }
            injector.leap();
        }
        tracing::info!(damage = ?injector.damage, "simulation injects lasting faults");
        injector.damage
    }

    /// Returns true if entries of any size pass between two replicas, whichever connects.
    pub(super) fn connects(&self, one: u64, two: u64) -> bool {
        let mut links = self.links.iter();
        !links.any(|(link, _)| [(one, two), (two, one)].contains(link))
    }

    /// Returns true if `from` can connect to `to` and exchange small messages.
    pub(super) fn reaches(&self, from: u64, to: u64) -> bool {
        self.links.iter().all(|(link, defect)| match defect {
            Defect::Cut => ![(from, to), (to, from)].contains(link),
            Defect::Drops | Defect::Refuses => *link != (from, to),
            Defect::Mtu(_) => true,
        })
    }
}

struct Injector<'a> {
    replicas: &'a Replicas,
    dice: Dice,
    damage: Damage,
}

impl Injector<'_> {
    /// Returns a minority of the voters, usually with the leader.
    fn victims(&mut self, voters: &[u64]) -> Vec<u64> {
        let mut victims = self.dice.shuffled(voters.to_vec());
        let leader = self.replicas.leader().filter(|_| self.dice.chance(65));
        victims.sort_by_key(|id| Some(*id) != leader);
        let most = (voters.len() - 1) / 2;
        victims.truncate(if self.dice.chance(75) { most } else { 1.min(most) });
        victims
    }

    fn share(&mut self) {
        let hangs = self.dice.chance(50);
        let slow = self.dice.millis(100..400);
        for id in self.replicas.ids() {
            let time = if hangs { HUNG } else { slow };
            self.replicas.with(id, |host| host.sync_time = time);
            self.damage.stuck.extend(hangs.then_some(id));
            if !hangs && self.replicas.with(id, |host| host.sync_append) {
                self.damage.slower.push(id);
            }
        }
        self.damage.is_shared = true;
        note(if hangs { "shared hung disks" } else { "shared slow disks" });
    }

    fn harm(&mut self, id: u64) {
        let replicas = self.replicas;
        match self.dice.random(0..10) {
            0 | 1 => {
                replicas.with(id, |host| host.sync_time = HUNG);
                self.damage.stuck.push(id);
                note("hung disk");
            }
            2 => {
                let slow = self.dice.millis(75..400);
                replicas.with(id, |host| host.sync_time = host.sync_time.max(slow));
                note("slow disk");
            }
            3 => {
                replicas.network.slow(id, Some(0..self.dice.random(200..500)));
                note("lossy host");
            }
            4 if self.dice.chance(50) => {
                match self.dice.chance(50) {
                    true => replicas.crash(id, Keep::Nothing),
                    false => replicas.with(id, |host| host.freezes += 1),
                }
                self.damage.stuck.push(id);
                self.damage.stopped.push(id);
                note("stopped process");
            }
            _ => self.break_links(id),
        }
    }

    /// Breaks the links from or to a replica, all or some of them.
    fn break_links(&mut self, id: u64) {
        let mtu = usize::try_from(self.dice.random(1_280..2_000)).unwrap_or_default();
        let defects = [
            (Defect::Cut, "cut link"),
            (Defect::Drops, "dropped connections"),
            (Defect::Refuses, "refused connections"),
            (Defect::Mtu(mtu), "small MTU"),
            (Defect::Mtu(mtu), "small MTU"),
        ];
        let (defect, kind) = self.dice.choose(&defects).expect("there are defects");
        let is_outbound = self.dice.chance(50);
        let share = self.dice.random(50..150);
        for other in self.replicas.ids().into_iter().filter(|other| *other != id) {
            if self.dice.chance(share) {
                let link = if is_outbound { (id, other) } else { (other, id) };
                self.replicas.network.damage(link, defect);
                self.damage.links.push((link, defect));
                note(kind);
            }
        }
    }

    /// Lets the clocks of one host leap. That is no excuse for it.
    fn leap(&mut self) {
        let replicas = self.replicas;
        let mut id = replicas.plan.odd_one;
        let leap = self.dice.choose(&[DAY / 1_000, DAY, DAY * 200]).unwrap_or_default();
        if self.dice.chance(15) {
            let ms = i64::try_from(leap.as_millis()).unwrap_or_default();
            let ms = if self.dice.chance(60) { ms } else { -ms };
            replicas.with(id, |host| host.error_ms = ms);
            note("leap of the wall clock");
        } else {
            id = replicas.leader().unwrap_or(id);
        }
        if self.dice.chance(30) {
            replicas.with(id, |host| host.leap = leap);
            note("leap of the monotonic clock");
        }
    }
}

/// Returns the name under which a report counts the faults of a kind.
pub(super) fn figure(kind: &str) -> String {
    format!("lasting faults of the kind {kind}")
}

fn note(kind: &str) {
    count(&figure(kind));
}
