//! The filters of `nodes list` and `nodes update` that the command line applies.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use hydrascale_api_types::NodeJson;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::devices::{DeviceJson, LIST_DEVICES};
use hydrascale_net::clock;

use super::list::{is_expired, suspension};
use crate::context::Context;
use crate::time;

pub(super) const NONE_OUTDATED: &str = "None of these nodes is outdated according to the settings \
                                        node.client_version.*; see `hydrascale settings get`";

/// Conditions that a selected node must all meet.
#[derive(Clone, Debug, Args)]
pub(super) struct Filter {
    /// Only nodes with this tag; can be repeated
    #[arg(long = "tag", value_name = "TAG")]
    with_tags: Vec<String>,
    /// Only nodes in this state; can be repeated
    #[arg(long = "state", value_name = "STATE")]
    states: Vec<State>,
    /// Same as --state online
    #[arg(long)]
    online: bool,
    /// Same as --state offline
    #[arg(long)]
    offline: bool,
    /// Same as --state expired
    #[arg(long)]
    expired: bool,
    /// Only nodes below the recommended or the minimum version in the settings
    #[arg(long)]
    pub(super) outdated: bool,
    /// Only nodes with this operating system, such as linux, macOS or windows
    #[arg(long)]
    os: Option<String>,
    /// Only nodes with a serial number that contains this text
    #[arg(long, value_name = "TEXT")]
    serial: Option<String>,
    /// Only nodes not seen for this long or since this date, such as 30d or 2027-01-31
    #[arg(long, value_name = "TIME", value_parser = time::parse_age)]
    not_seen: Option<Duration>,
    /// Only nodes seen within this time or since this date, such as 1h or 2027-01-31
    #[arg(long, value_name = "TIME", value_parser = time::parse_age)]
    seen: Option<Duration>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum State {
    Online,
    Offline,
    Expired,
    #[value(alias = "pending")]
    Waiting,
    Suspended,
}

impl State {
    fn is_of(self, node: &NodeJson) -> bool {
        match self {
            Self::Online => node.online,
            Self::Offline => !node.online,
            Self::Expired => is_expired(node),
            Self::Waiting => node.awaits_approval,
            Self::Suspended => suspension(node).is_some(),
        }
    }
}

impl Filter {
    pub(super) fn with_any_version(&self) -> Self {
        Self { outdated: false, ..self.clone() }
    }

    /// Returns the selected nodes, and all devices of API v2 by their IDs if the filter or the caller
    /// needs them.
    pub(super) async fn apply(
        &self,
        mut nodes: Vec<NodeJson>,
        needs_devices: bool,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<(Vec<NodeJson>, BTreeMap<String, DeviceJson>)> {
        let mut devices = BTreeMap::new();
        if needs_devices || self.os.is_some() {
            let answer = context.api()?.call(LIST_DEVICES.call([&OWN_TAILNET])).await;
            let answer =
                answer.context("cannot read the systems and client versions of the nodes")?;
            devices.extend(answer.devices.into_iter().map(|device| (device.id.clone(), device)));
        }
        nodes.retain(|node| self.selects(node, devices.get(&node.id.to_string())));
        if self.outdated && nodes.is_empty() {
            context.out.hint(NONE_OUTDATED);
        }
        Ok((nodes, devices))
    }

    fn selects(&self, node: &NodeJson, device: Option<&DeviceJson>) -> bool {
        let has_tag = |wanted: &String| {
            let mut tags = node.tags.iter();
            tags.any(|tag| tag == wanted || tag.strip_prefix("tag:") == Some(wanted))
        };
        let has_os = |os: &String| device.is_some_and(|device| device.os.eq_ignore_ascii_case(os));
        let has_serial = |text: &String| {
            node.serial_numbers
                .iter()
                .any(|number| number.to_uppercase().contains(&text.trim().to_uppercase()))
        };
        let absence = match (node.online, node.last_seen) {
            (true, _) => Duration::ZERO,
            (false, Some(at)) => clock::now().saturating_since(at),
            (false, None) => Duration::MAX,
        };
        let flags = [
            (self.online, State::Online),
            (self.offline, State::Offline),
            (self.expired, State::Expired),
        ];
        self.with_tags.iter().all(has_tag)
            && flags.into_iter().all(|(is_set, state)| !is_set || state.is_of(node))
            && self.states.iter().all(|state| state.is_of(node))
            && (!self.outdated || node.recommended_version.is_some())
            && self.os.as_ref().is_none_or(has_os)
            && self.serial.as_ref().is_none_or(has_serial)
            && self.not_seen.is_none_or(|least| absence >= least)
            && self.seen.is_none_or(|most| absence <= most)
    }
}
