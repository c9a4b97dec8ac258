//! Sequences of actions that operators are known to perform. Each starts in whatever situation the
//! previous one has left, and unrelated actions interrupt it.

use std::time::Duration;

use super::fleet::Zone;
use super::history::log;
use super::invariants::WITNESS_DELAY;
use super::operator::{Operator, PATIENCE};
use crate::cluster::world::{Dice, chance, choose, count, millis, random, violation};

/// Number of production hosts that the first cluster does not use.
const SPARE_HOSTS: u64 = 2;
/// Time in which a healthy cluster gives a replica its place back.
const REPAIR_MAX: Duration = Duration::from_secs(60);

type Mistake = fn(&mut Operator);

const MISTAKES: [(&str, Mistake); 6] = [
    ("recover although the other hosts will return", Operator::recover_early),
    ("test the snapshots in a fenced network", Operator::test_snapshots),
    ("restore beside the cluster", Operator::restore_beside),
    ("restart without the data volumes", Operator::forget_volumes),
    ("revert hosts to snapshots", Operator::revert),
    ("act at random", Operator::act_at_random),
];

impl Operator {
    /// Makes the mistake that `number` selects.
    pub(super) fn make_mistake(&mut self, number: u64) {
        let (name, make) = MISTAKES[(number % MISTAKES.len() as u64) as usize];
        log(format!("== {name}"));
        make(self);
    }

    /// Boots the stopped production hosts, in any order.
    pub(super) fn boot_all(&mut self) {
        let is_staggered = chance(50);
        for host in self.hosts() {
            if is_staggered && !self.fleet.is_up(host) {
                self.wait(millis(0..1_500));
            }
            self.boot(host);
        }
    }

    /// Returns the production hosts in random order.
    pub(super) fn hosts(&self) -> Vec<u64> {
        Dice(random(0..u64::MAX)).shuffled((1..=self.fleet.size + SPARE_HOSTS).collect())
    }

    fn running_hosts(&self) -> Vec<u64> {
        self.hosts().into_iter().filter(|host| self.observer.view(*host).is_some()).collect()
    }

    fn unused_hosts(&self) -> Vec<u64> {
        self.hosts().into_iter().filter(|host| !self.fleet.is_up(*host)).collect()
    }

    fn recover_early(&mut self) {
        let mut others = self.running_hosts();
        let Some(host) = others.pop() else { return };
        if chance(30) {
            // The recovered replica may lack the newest change.
            self.stop(host);
            self.pause();
            self.revoke_anywhere();
        }
        self.replace_cluster(host, &others, |operator| operator.recover(host, chance(10)));
    }

    fn restore_beside(&mut self) {
        let others = self.running_hosts();
        let Some(host) = self.unused_hosts().pop() else { return };
        if chance(50) {
            self.revoke_anywhere();
        }
        if let Some(source) = choose(&others) {
            self.back_up(source);
        }
        self.pause();
        self.replace_cluster(host, &others, |operator| operator.restore_any(host));
    }

    /// Creates a cluster on `host` while the hosts `old` seem lost, and then lets these return.
    fn replace_cluster(&mut self, host: u64, old: &[u64], create: impl FnOnce(&mut Self)) {
        let spares = self.unused_hosts();
        if chance(60) {
            for lost in old.iter().chain([&host]) {
                self.stop(*lost);
            }
            self.wait(millis(0..60_000));
        } else {
            self.partition(old);
            self.pause();
        }
        create(self);
        if chance(40) {
            for spare in spares.into_iter().filter(|spare| *spare != host) {
                self.join(spare, host);
            }
        }
        self.pause();
        if chance(70) {
            self.revoke(host);
        }
        if let Some(other) = choose(old).filter(|_| chance(60)) {
            self.revoke(other);
        }
        self.pause();
        self.heal();
        self.boot_all();
        self.pause();
    }

    fn test_snapshots(&mut self) {
        let hosts = self.running_hosts();
        let Some(first) = hosts.first().map(|host| Zone::Fenced.host(*host)) else { return };
        let images: Vec<_> = hosts.iter().filter_map(|host| self.snapshot(*host)).collect();
        for image in &images {
            self.boot_image(Zone::Fenced.host(image.host), image);
        }
        if self.wait_ready(first, PATIENCE) {
            count("fenced clusters");
        }
        self.revoke(first);
        self.pause();
        for host in &hosts {
            self.stop(Zone::Fenced.host(*host));
        }
        self.pause();
        for host in hosts.iter().take(1 + index_below(hosts.len())) {
            if let Some(image) = self.snapshot(Zone::Fenced.host(*host)) {
                count("copies booted beside production");
                self.boot_image(Zone::Office.host(*host), &image);
            }
        }
        self.pause();
        if let Some(host) = choose(&hosts).filter(|_| chance(50)) {
            self.stop(host);
            self.boot(host);
        }
        self.wait(millis(1_000..6_000));
        for host in hosts.into_iter().filter(|_| chance(80)) {
            self.stop(Zone::Office.host(host));
        }
    }

    /// Restarts each host without its volume, and then each with it.
    fn forget_volumes(&mut self) {
        let hosts = self.running_hosts();
        let is_first_repair =
            self.fleet.running(1).is_some_and(|running| running.replica.repairs().is_empty());
        let must_work = self.is_healthy() && is_first_repair && chance(70);
        let wait = |operator: &mut Self, host: u64| {
            if !must_work {
                operator.pause();
            } else if !operator.wait_ready(host, REPAIR_MAX) {
                violation(format!("repair: host {host} does not return in a rolling restart"));
            }
        };
        let mut volumes = Vec::new();
        for host in &hosts {
            volumes.extend(self.wipe(*host));
            self.boot(*host);
            wait(self, *host);
        }
        self.revoke_anywhere();
        for volume in &volumes {
            self.boot_image(volume.host, volume);
            wait(self, volume.host);
        }
        if must_work && chance(30) && hosts.iter().all(|host| self.is_repaired_again(*host)) {
            violation("repair: the cluster has replaced each replica three times".to_owned());
        }
    }

    fn is_repaired_again(&mut self, host: u64) -> bool {
        self.wipe(host);
        self.boot(host);
        self.wait_ready(host, PATIENCE)
    }

    fn revert(&mut self) {
        let hosts = self.running_hosts();
        let reverted = if chance(70) { 1 } else { 1 + index_below(hosts.len()) };
        let images: Vec<_> =
            hosts.iter().take(reverted).filter_map(|host| self.snapshot(*host)).collect();
        self.pause();
        self.revoke_anywhere();
        self.wait(if chance(70) { WITNESS_DELAY } else { Duration::ZERO });
        if chance(30) {
            for host in hosts {
                self.stop(host);
            }
        }
        for image in &images {
            self.boot_image(image.host, image);
        }
        self.boot_all();
        self.pause();
    }

    fn act_at_random(&mut self) {
        for _ in 0..random(3..9) {
            self.act();
            self.wait(millis(0..3_000));
        }
    }

    /// Waits for a moment, in which something unrelated may happen.
    fn pause(&mut self) {
        self.wait(millis(0..1_500));
        if chance(12) {
            self.act();
        }
        self.wait(millis(0..1_500));
    }

    /// Performs any action on any host.
    fn act(&mut self) {
        let hosts = self.hosts();
        let host = hosts[0];
        match random(0..14) {
            0 => self.stop(host),
            1 => {
                self.stop(host);
                self.boot(host);
            }
            2 => {
                self.wipe(host);
                self.boot(host);
            }
            3 => self.partition(&hosts[..index_below(hosts.len())]),
            4 => self.recover(host, chance(20)),
            5 => self.restore_any(host),
            6 => _ = self.snapshot(host),
            7..=9 => self.boot_any_image(host),
            10 => self.boot_all(),
            _ => self.revoke_anywhere(),
        }
    }

    /// Boots any snapshot on its own host, beside it, or on `other`.
    fn boot_any_image(&mut self, other: u64) {
        let Some(image) = self.images.get(index_below(self.images.len())).cloned() else { return };
        let hosts = [Zone::Production.host(image.host), Zone::Office.host(image.host), other];
        self.boot_image(hosts[index_below(hosts.len())], &image);
    }

    fn restore_any(&mut self, host: u64) {
        self.restore(host, index_below(self.backups.len()), chance(20));
    }

    fn revoke_anywhere(&mut self) {
        for host in self.hosts() {
            if self.revoke(host).is_some() {
                break;
            }
        }
    }
}

/// Returns a random index into `length` elements; zero if there are none.
pub(super) fn index_below(length: usize) -> usize {
    usize::try_from(random(0..length as u64)).unwrap_or(0)
}
