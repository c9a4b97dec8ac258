//! Replicas whose host fails less cleanly than by a kill, at the default timing: a wrong clock, a
//! directory that went back in time, distance, a lack of CPU time, an empty or full disk.
//!
//! Each scenario first checks what users would notice, and then what operators are told.

pub(crate) mod checks;
mod data_dir;
pub(crate) mod disk;
mod follower_clock;
mod latency;
mod leader_clock;
mod logs;
mod poison;

use std::time::Duration;

use hydrascale_kit::program::Program;
use hydrascale_kit::{Group, Scenario, scenarios};

const LIMIT: Duration = Duration::from_secs(240);
const LONG_LIMIT: Duration = Duration::from_secs(900);

pub(crate) fn group() -> Group {
    Group::new("faults").test(scenarios! {
            LIMIT, &[Program::Server];
            "data directory: an old copy of a running replica is refused at every start" => data_dir::old_copy,
        })
        .ci(short_scenarios())
        .release(variants())
        .weekly(slow_scenarios())
        .release(scenarios! {
            LONG_LIMIT, &[Program::Server, Program::Faketime];
            "clock: two that are two years ahead for 70 s erase nothing" => leader_clock::majority,
        })
        .on_request(planted_scenarios())
}

fn short_scenarios() -> Vec<Scenario> {
    let mut all = scenarios! {
        LIMIT, &[Program::Server, Program::Faketime];
        "clock: a leader that is a year ahead for 4 s does not move the time" => leader_clock::leader,
        "clock: a follower that is three hours behind refuses an expired key" => follower_clock::behind,
    };
    all.extend(scenarios! {
        LIMIT, &[Program::Server];
        "data directory: a replica that differs from a majority halts and keeps its data" => data_dir::differs_from_majority,
        "logs: a dead replica costs one line at its loss and one at its return" => logs::dead_short,
        "disk: a replica warns before its disk is full, and then exits with 74" => disk::full,
    });
    all
}

fn variants() -> Vec<Scenario> {
    let mut all = scenarios! {
        LIMIT, &[Program::Server, Program::Faketime];
        "clock: a leap on a single replica waits for a confirmation" => leader_clock::single_leap,
        "clock: a single replica accepts it at its start, and a reset revives nothing" => leader_clock::single_start,
        "clock: a follower that is three hours ahead expires a node at once" => follower_clock::ahead,
    };
    all.extend(scenarios! {
        LIMIT, &[Program::Server, Program::Faketime, Program::Haproxy, Program::Tailscale];
        "clock: the clients of a follower that is a year ahead keep their peers" => follower_clock::clients,
    });
    all.extend(scenarios! {
        LIMIT, &[Program::Server];
        "data directory: a clone that has run in a fenced network stops no replica" => data_dir::clone,
        "data directory: two replicas that differ without a majority warn and go on" => data_dir::differs_without_majority,
        #[alone = "asserts that there is no election at the default timing"]
        "latency: three regions have no election and no failed write in 30 s" => latency::regions_short,
        #[alone = "counts elections while it limits the CPU time itself"]
        "latency: a lack of CPU time causes no chain of elections" => latency::short_of_cpu,
        #[alone = "a start that lacks CPU time leaves its relay silent for over a second"]
        "logs: a normal stop and start have no warning and no error" => logs::restart,
        "disk: a wiped replica is told to use `cluster replace`" => disk::wiped,
    });
    all
}

fn slow_scenarios() -> Vec<Scenario> {
    scenarios! {
        LONG_LIMIT, &[Program::Server];
        #[alone = "asserts that there is no election at the default timing"]
        "slow: three regions have no election and no failed write in 10 minutes" => latency::regions_long,
        "slow: a dead replica costs one line a minute" => logs::dead_long,
    }
}

/// Returns the scenarios that need the bug which `make planted` plants.
fn planted_scenarios() -> Vec<Scenario> {
    scenarios! {
        LONG_LIMIT, &[Program::Server];
        "planted panic: three replicas are recovered up to the entry" => poison::three,
        "planted panic: a single replica is recovered up to the entry" => poison::single,
    }
}
