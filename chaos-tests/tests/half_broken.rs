//! A replica whose link, disk or clock is faulty while its heartbeats still arrive, and faults that
//! all replicas share.

mod fault;
mod judge;
mod site;

use std::time::Duration;

use hydrascale_kit::cluster::SlowSync;
use hydrascale_kit::network::links::Defect::{Inbound, LargePackets, Loss, Outbound};
use hydrascale_kit::program::Program;
use hydrascale_kit::{Group, Scenario};

use self::fault::Fault::{AllDisks, DamagedSnapshot, Disk, Leap, Links, Pauses};
use self::judge::Outcome::{Excluded, Unchanged, Unseated};
use self::site::Victim::{Follower, Leader};

const LIMIT: Duration = Duration::from_secs(420);
const NEEDS: &[Program] = &[Program::Server, Program::Haproxy, Program::Tailscale];
const HUNG: Duration = SlowSync::HUNG;
const SLOW: Duration = Duration::from_millis(150);

/// Creates a scenario for each row. The fault stays for the given seconds after the cluster has
/// reached the outcome.
macro_rules! table {
    ($($claim:literal => $victim:expr, $fault:expr, $outcome:expr, $seconds:literal;)*) => {
        [$(Scenario::new($claim, LIMIT, NEEDS, |context| {
            Box::pin(judge::run(context, $victim, $fault, $outcome, Duration::from_secs($seconds)))
        })
        .alone("asserts times and counts elections at the default timing")),*]
    };
}

pub(crate) fn group() -> Group {
    let short = table! {
        "disk: a leader whose syncs hang is excluded" => Leader, Disk(HUNG), Excluded("disk"), 2;
    };
    let long = table! {
        "link: a leader whose large packets are dropped is excluded" => Leader, Links(LargePackets), Excluded("link"), 2;
        "link: a leader whose port is blocked is excluded" => Leader, Links(Inbound), Excluded("link"), 20;
        // Lasts longer than an ephemeral node may be offline.
        "link: a follower that cannot connect is excluded, and its ephemeral node stays" => Follower, Links(Outbound), Excluded("link"), 100;
        "disk: a follower whose syncs hang is excluded" => Follower, Disk(HUNG), Excluded("disk"), 20;
        "slow: a leader with a slow disk hands over" => Leader, Disk(SLOW), Unseated("disk"), 30;
        "slow: a leader that loses 30 % of its packets hands over" => Leader, Links(Loss), Unseated("link"), 30;
        "snapshot: a follower catches up although the leader's file is damaged" => Leader, DamagedSnapshot, Unchanged, 0;
        "clock: a leap of the leader's monotonic clock does not move the time" => Leader, Leap, Unchanged, 20;
        "shared: slow disks change neither leader nor clients" => Leader, AllDisks(SLOW), Unchanged, 45;
        "shared: hung disks change neither leader nor clients" => Leader, AllDisks(HUNG), Unchanged, 15;
        "shared: repeated pauses change neither leader nor clients" => Leader, Pauses, Unchanged, 30;
    };
    Group::new("half_broken").release(short).weekly(long)
}
