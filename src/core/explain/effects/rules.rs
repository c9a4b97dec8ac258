//! Rules and settings that become more permissive or lock nodes out, even if no netmap shows it yet.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_netmap::NetmapInput;
use hydrascale_policy::{Autogroup, Selector, Widening};
use hydrascale_state::rights::Area;
use hydrascale_state::settings::Setting;
use hydrascale_types::{Meter, format_duration};

use super::reader::Reader;

/// Shortest lifetime of node keys that is unlikely to be a mistake.
const ROUTINE_EXPIRY_MIN: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(super) struct RuleDiff {
    /// The risky ones first.
    pub(super) widenings: Vec<Widening>,
    /// Descriptions of new members, owners, approvers and attributes.
    pub(super) assignments: Vec<String>,
}

impl RuleDiff {
    pub(super) fn of(inputs: [&NetmapInput; 2], meter: &Meter) -> Self {
        let [before, after] = inputs.map(|input| input.engine.document());
        let mut widenings = after.widenings(before, meter);
        widenings.sort_by_cached_key(|widening| risk(widening).is_none());
        let [old, new] = inputs.map(|input| assignments(input, meter));
        let added = new.difference(&old).filter(|_| !meter.is_exceeded());
        Self { widenings, assignments: added.cloned().collect() }
    }
}

fn assignments(input: &NetmapInput, meter: &Meter) -> BTreeSet<String> {
    let mut all = input.engine.document().assignments(meter);
    for group in input.state.requestable_groups() {
        for (parties, verb) in
            [(&group.requesters, "request"), (&group.approvers, "approve requests for")]
        {
            all.extend(parties.iter().map(|party| format!("{party} could {verb} {}", group.name)));
        }
    }
    all
}

/// Describes what makes a wider rule risky. It is routine to give one person a destination, or to
/// give a group or a tag a few ports on it.
pub(super) fn risk(Widening { from, to, services, lifted }: &Widening) -> Option<&'static str> {
    let is_everyone = |selector: &Selector| {
        use Autogroup::{DangerAll, Member, Tagged};
        matches!(
            selector,
            Selector::Any | Selector::Domain(_) | Selector::Auto(DangerAll | Member | Tagged)
        )
    };
    let is_one_person = from.len() == 1 && matches!(from.first(), Some(Selector::User(_)));
    if lifted.is_some() {
        Some("a rule loses a condition")
    } else if *to == Selector::Auto(Autogroup::SelfNodes) {
        None
    } else if from.iter().any(is_everyone) {
        Some("a rule has a very broad source")
    } else if is_everyone(to) {
        Some("a rule has a very broad destination")
    } else {
        (services.is_wide() && !is_one_person)
            .then_some("a rule gives full control of its destination")
    }
}

/// Describes the readable settings that guard access and become less strict.
pub(super) fn weakened_settings(reader: Reader<'_>) -> Vec<String> {
    let [before, after] = reader.states;
    let mut all = Vec::new();
    if reader.reads(Area::Settings)
        && let (Some(old), Some(new)) = (before.settings(), after.settings())
    {
        if before.requires_device_approval() && !after.requires_device_approval() {
            all.push("new devices could gain access without approval".to_owned());
        }
        for setting in Setting::all() {
            if !setting.definition().limit.allows(new.get(setting), old.get(setting)) {
                let limit = setting.format(old.get(setting));
                all.push(format!("{} becomes less strict than {limit}", setting.key()));
            }
        }
    }
    for new in after.requestable_groups().iter().filter(|_| reader.reads(Area::Policy)) {
        let old = before.requestable_group(&new.name);
        if old.is_some_and(|old| old.max_duration_ms < new.max_duration_ms) {
            let longest = format_duration(Duration::from_millis(new.max_duration_ms));
            all.push(format!("access through {} could last longer, up to {longest}", new.name));
        }
    }
    all
}

/// Describes a readable setting that would keep nodes out from their next login.
pub(super) fn lockout(reader: Reader<'_>) -> Option<String> {
    let [before, after] = reader.states;
    let (old, new) =
        before.settings().zip(after.settings()).filter(|_| reader.reads(Area::Settings))?;
    let minimum = Setting::MinimumRelease;
    if new.get(minimum) > old.get(minimum) {
        return Some(format!(
            "clients older than {} can no longer log in",
            minimum.format(new.get(minimum))
        ));
    }
    let expiry = new
        .node_expiry
        .filter(|expiry| *expiry < ROUTINE_EXPIRY_MIN && old.node_expiry != new.node_expiry)?;
    Some(format!("nodes expire {} after each login", format_duration(expiry)))
}
