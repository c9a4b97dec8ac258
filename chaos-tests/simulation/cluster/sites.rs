//! The sites of the replicas, and the routes between them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::network::Link;
use super::tcp::Route;
use super::world::Dice;

/// Three sites, over which the replicas are spread in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sites {
    pub(super) layout: Layout,
    /// Rate of each link between two sites, in Mbit/s.
    mbit: u64,
    /// Longest time that a packet waits in the queue of such a link.
    queue_ms: u64,
    /// Longest additional delay in each direction.
    jitter_ms: u64,
    /// Share of the packets that are lost in each direction.
    loss_per_mille: u64,
}

/// Distances between the sites 0, 1 and 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Layout {
    City,
    Continents,
    OneOverseas,
    AllFar,
}

impl Layout {
    /// Returns the round trips 0-1, 0-2 and 1-2 in milliseconds.
    const fn round_trips_ms(self) -> [u64; 3] {
        match self {
            Self::City => [0, 0, 0],
            Self::Continents => [80, 150, 230],
            Self::OneOverseas => [10, 150, 150],
            Self::AllFar => [230, 230, 230],
        }
    }

    /// Returns the sites at which a leader makes writes fastest. Five voters have two replicas at
    /// each of the sites 0 and 1.
    pub(super) const fn best_sites(self, voters: usize) -> &'static [u64] {
        match self {
            Self::Continents => &[0],
            Self::OneOverseas => &[0, 1],
            Self::AllFar if voters == 5 => &[0, 1],
            Self::City | Self::AllFar => &[0, 1, 2],
        }
    }
}

impl Sites {
    pub(super) fn draw(dice: &mut Dice) -> Self {
        let layouts = [Layout::City, Layout::Continents, Layout::OneOverseas, Layout::AllFar];
        let layout = dice.choose(&layouts).filter(|_| dice.chance(70));
        let mut one_of = |values: &[u64]| dice.choose(values).unwrap_or_default();
        Self {
            layout: layout.unwrap_or(Layout::Continents),
            mbit: one_of(&[2, 10, 10, 100]),
            queue_ms: one_of(&[20, 100]),
            jitter_ms: one_of(&[0, 10]),
            loss_per_mille: one_of(&[0, 1, 10, 10]),
        }
    }

    /// Returns the route of a link; `None` within one site.
    pub(super) fn route(&self, (from, to): Link) -> Option<Route> {
        let [first, second, third] = self.layout.round_trips_ms();
        let round_trip_ms = match (site_of(from), site_of(to)) {
            (0, 1) | (1, 0) => first,
            (0, 2) | (2, 0) => second,
            (1, 2) | (2, 1) => third,
            _ => return None,
        };
        Some(Route {
            round_trip: Duration::from_millis(round_trip_ms),
            jitter_ms: self.jitter_ms.min(round_trip_ms),
            mbit: self.mbit,
            queue: Duration::from_millis(self.queue_ms),
            loss_per_mille: self.loss_per_mille,
        })
    }

    /// Returns the usual time in which one connection transfers `bytes` on the worst route.
    pub(super) fn transfer_time(&self, bytes: usize) -> Duration {
        self.route((2, 3)).map(|route| route.transfer_time(bytes)).unwrap_or_default()
    }
}

/// Returns the site of a replica.
pub(super) const fn site_of(replica: u64) -> u64 {
    (replica - 1) % 3
}

/// Returns the zone of the replicas at a site.
pub(super) fn zone_of(site: u64) -> String {
    format!("site-{site}")
}
