//! Generated histories. `PROPTEST_CASES` raises their number.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::command::Op;
use hydrascale_types::UserId;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::Value;

use super::*;
use crate::explain::{HolderKind, Tenure};

/// Commands, expiries and reports are all at multiples of this time.
const TICK_MS: i64 = 20_000;
const NAMES: [&str; 4] = ["ann", "bob", "cy", "dan"];
const TAGS: [&str; 3] = ["tag:db", "tag:web", "tag:ci"];
const ROUTES: [&str; 5] = ["100.64.0.8/29", "10.1.0.0/16", "10.1.2.0/24", "0.0.0.0/0", "::/0"];
/// Number of kinds of commands.
const KINDS: u8 = 26;
/// Selectors that both ends of a grant accept.
const ENDS: &str = "* ann@ bob@ eve@example.com group:dev group:prod group:ops@idp tag:db tag:db \
    tag:web tag:ci autogroup:member autogroup:admin autogroup:tagged files server 100.64.0.0/29 \
    10.1.0.0/16 100.64.0.8/30";
const DESTINATIONS: &str = "* tag:db tag:db:22 tag:web host1 id:3 ann@ group:dev autogroup:member \
    files 10.0.0.0/8 100.64.0.0/29 internet svc:web";
/// Notes that depend on the devices, and that the rows of a period lack.
const DEVICE_NOTES: [&str; 4] = [
    "no active device",
    "no rule allows an exit node",
    "port 22 is closed",
    "Tailscale SSH is off",
];

/// Random choices of one command.
type Dice = [u8; 4];

fn pick<T: Copy>(values: &[T], die: u8) -> T {
    values[usize::from(die) % values.len()]
}

fn word(words: &str, die: u8) -> &str {
    pick(&Vec::from_iter(words.split(' ')), die)
}

/// Returns the values whose bits are set.
fn subset<T: Copy>(values: &[T], die: u8) -> Vec<T> {
    (0..).zip(values).filter(|(bit, _)| die >> bit & 1 == 1).map(|(_, value)| *value).collect()
}

fn queries() -> Vec<ReportQuery> {
    let of_user = |id| ReportQuery { user: Some(format!("id:{id}")), ..ReportQuery::default() };
    let of_group = |name: &str| ReportQuery { group: Some(name.to_owned()), ..Default::default() };
    let narrowed = [of_user(2), of_group("dev")]
        .map(|query| ReportQuery { destination: Some("tag:db".to_owned()), ..query });
    let destinations = DESTINATIONS.split(' ').map(to);
    let groups = ["dev", "prod", "ops@idp"].map(of_group);
    destinations.chain([1, 4].map(of_user)).chain(groups).chain(narrowed).collect()
}

struct World {
    net: Tailnet,
    /// The first are the members of two groups, and each of the others is a rule.
    policy: [Dice; 7],
    devices: u8,
}

impl World {
    fn new(policy: [Dice; 7]) -> Self {
        let users =
            Tailnet::builder().user("ann").nodes(2).user("bob").nodes(2).user("cy").nodes(1);
        let tags = vec!["tag:ci".to_owned()];
        let key =
            v1::CreatePreAuthKey { user_id: None, tags, ephemeral: true, ..auth_key("ci", 0) };
        let mut net = users.with(key).with(op::requestable("group:prod")).build();
        net.ok(op::set_tags(1, &["tag:db"]));
        net.ok(op::set_tags(4, &["tag:web"]));
        net.ok(provider_user(1));
        let mut world = Self { net, policy, devices: 5 };
        world.net.ok(world.set_policy());
        world
    }

    fn set_policy(&self) -> Op {
        let [[dev, prod, server, acl], rules @ ..] = self.policy;
        let members = |die| subset(&["ann@", "bob@", "cy@", "dan@", "eve@example.com"], die);
        let (logins, grants) = rules.split_at(1);
        let text = json!({
            "groups": {"group:dev": members(dev), "group:prod": members(prod & prod >> 3)},
            "hosts": {"files": "10.1.2.3", "server": format!("100.64.0.{}", server % 8)},
            "postures": {"posture:linux": ["node:os == 'linux'"], "posture:ok": ["custom:ok == true"]},
            "tagOwners": {"tag:db": [], "tag:web": [], "tag:ci": []},
            "acls": [{
                "action": "accept",
                "src": [word(ENDS, acl)],
                "dst": [format!("{}:80", pick(&TAGS, acl >> 4))],
            }],
            "grants": Vec::from_iter(grants.iter().copied().map(grant)),
            "ssh": Vec::from_iter(logins.iter().copied().map(login)),
        })
        .to_string();
        crate::Document::parse(&text, &crate::PolicyUsers::default()).unwrap();
        op::set_policy(&text)
    }

    /// Returns a command, which may be refused.
    fn command(&mut self, [kind, who, one, other]: Dice) -> Op {
        let state = &self.net.state;
        let nodes = Vec::from_iter(state.nodes().map(|node| node.id.0).chain([0]));
        let (node_id, user_id) = (pick(&nodes, who), u64::from(who % 5) + 1);
        let span_ms = TICK_MS * i64::from(one % 6);
        match kind % KINDS {
            0 | 1 => {
                self.policy[usize::from(who % 7)] = [one, other, who, kind];
                self.set_policy()
            }
            2 => provider_user(one).into(),
            3 => op::set_role(user_id, pick(&[v1::UserRole::Member, v1::UserRole::Admin], one)),
            4 => op::rename_user(user_id, pick(&NAMES, one)),
            5 => op::suspend(user_id, one % 3 == 0),
            6 if one % 2 == 0 => op::create_user(pick(&NAMES, other)),
            6 => v1::DestroyUser { user_id }.into(),
            7 | 8 => op::grant_access(user_id, "group:prod", span_ms.unsigned_abs()),
            9 => {
                let requests = state.user(UserId(user_id)).and_then(|user| user.access.last());
                let id = requests.map_or(0, |request| request.id);
                let duration_ms = (other % 2 == 0).then_some(TICK_MS.unsigned_abs());
                let policy_version = state.current_policy_version();
                let matched = Some(v1::MatchedSelectors { policy_version, ..Default::default() });
                let state = v1::AccessState::Ended.into();
                v1::DecideAccess { id, state, matched, duration_ms }.into()
            }
            10..=12 => {
                self.devices += 1;
                op::register(self.devices, pick(&["ann", "bob", "cy", "ci", "ci"], one))
            }
            13 => op::delete_node(node_id),
            14 | 15 => op::set_tags(node_id, &subset(&TAGS, one & other | 1 << (other % 3))),
            16 => {
                op::set_expiry(node_id, (other % 4 > 0).then(|| self.net.now.unix_ms() + span_ms))
            }
            17 => op::rename_node(node_id, pick(&["host1", "db"], one)),
            18 | 19 => {
                let keys = subset(&["ssh-ed25519 AAAA"], other);
                let os = pick(&["linux", "macOS"], one);
                let hostinfo = json!({"OS": os, "RoutableIPs": ROUTES, "sshHostKeys": keys});
                let routes = op::set_routes(node_id, &subset(&ROUTES, other >> 1 & one >> 1));
                let ops = [op::report_hostinfo(node_id, &hostinfo.to_string()), routes];
                v1::Batch { commands: ops.map(|op| v1::Command { op: Some(op) }).into() }.into()
            }
            20 => {
                let attribute = v1::Attribute {
                    kind: v1::AttributeKind::Assigned.into(),
                    name: "custom:ok".to_owned(),
                    json: (other % 4 > 0).to_string(),
                    expires_at_ms: None,
                };
                v1::SetNodeAttributes { node_id, updates: vec![attribute] }.into()
            }
            21 if one % 3 == 0 => v1::DeleteService { name: "svc:web".to_owned() }.into(),
            21 => {
                let definition = Some(v1::ServiceDefinition {
                    name: "svc:web".to_owned(),
                    ports: vec!["tcp:80".to_owned()],
                    tags: subset(&TAGS, other).into_iter().map(str::to_owned).collect(),
                    ..Default::default()
                });
                v1::PutService { definition, ..Default::default() }.into()
            }
            22 => v1::MoveNode { node_id, user_id: u64::from(one % 5) + 1 }.into(),
            23 => v1::SetNodeIpv4 { node_id, address: 0x6440_0001 + u32::from(one % 12) }.into(),
            24 => v1::RevokeNodeApproval { node_id }.into(),
            _ => v1::ApproveNode { node_id }.into(),
        }
    }
}

fn provider_user(die: u8) -> v1::SyncUser {
    v1::SyncUser {
        provider_id: "https://idp/eve".to_owned(),
        email: pick(&["eve@example.com", "eve@example.com", "eve@example.org"], die >> 2)
            .to_owned(),
        groups: subset(&["ops@idp", "hr@idp"], die).into_iter().map(str::to_owned).collect(),
        ..Default::default()
    }
}

fn grant([src, dst, ports, extra]: Dice) -> Value {
    let mut rule = json!({
        "src": [word(ENDS, src)],
        "dst": [word(ENDS, dst)],
        "ip": [word("* 22 tcp:443", ports)],
    });
    match extra % 11 {
        0 | 1 => rule["srcPosture"] = json!([word("posture:linux posture:ok", extra)]),
        2 => rule["dst"] = json!([word("autogroup:internet svc:web", dst)]),
        3 => (rule["dst"], rule["via"]) = (json!(["10.1.2.0/24"]), json!([pick(&TAGS, dst)])),
        4 => {
            rule["src"] = json!([word("autogroup:member group:dev group:prod", src)]);
            rule["dst"] = json!(["autogroup:self"]);
        }
        5 | 6 => rule["src"] = json!([word(ENDS, src), "group:prod"]),
        7 => rule["app"] = json!({"tailscale.com/cap/drive": [{"shares": ["*"]}]}),
        _ => {}
    }
    rule
}

fn login([src, dst, user, action]: Dice) -> Value {
    json!({
        "action": word("accept check", action),
        "src": [word("autogroup:member group:dev group:prod group:ops@idp ann@", src)],
        "dst": [word("tag:db tag:web autogroup:self", dst)],
        "users": [word("root autogroup:nonroot localpart:*@example.com", user)],
    })
}

/// Describes who has which access, without what can change while the access lasts.
fn access_of(row: &ReportRow) -> String {
    let ReportRow { kind, id, source, destination, ports, ssh_users, access, .. } = row;
    let holder = if *kind == HolderKind::Subnet { &row.name } else { id };
    let notes =
        Vec::from_iter(row.notes.iter().filter(|note| !DEVICE_NOTES.contains(&note.as_str())));
    format!(
        "{kind:?} {holder} {access:?} {source} > {destination} {ports:?} {ssh_users:?} {notes:?}"
    )
}

/// Start, unless the access is older than the period, and end of each access without a break.
type Spans = BTreeMap<String, Vec<[Option<Timestamp>; 2]>>;

fn union<'a>(taken: impl Iterator<Item = (Timestamp, &'a [ReportRow])>) -> Spans {
    let mut spans = Spans::new();
    for (position, (at, rows)) in taken.enumerate() {
        let held = rows.iter().filter(|row| row.access != Tenure::Requestable);
        let mut held = BTreeSet::from_iter(held.map(access_of));
        for (access, known) in &mut spans {
            if let Some([_, end @ None]) = known.last_mut() {
                *end = (!held.remove(access)).then_some(at);
            }
        }
        for access in held {
            spans.entry(access).or_default().push([(position > 0).then_some(at), None]);
        }
    }
    spans
}

/// Joins the rows of requests that follow each other without a break.
fn spans_of(mut rows: Vec<PeriodRow>) -> Spans {
    rows.sort_by_key(|row| row.start);
    let mut spans = Spans::new();
    for PeriodRow { row, start, granted, end, request, .. } in rows {
        let (known, end) = (spans.entry(access_of(&row)).or_default(), end.map(|(at, _)| at));
        match known.last_mut().filter(|[_, last]| request.is_some() && *last == Some(start)) {
            Some([_, last]) => *last = end,
            None => known.push([granted.map(|_| start), end]),
        }
    }
    spans
}

#[test]
fn each_kind_of_command_changes_the_history() {
    let mut world = World::new([[0; 4]; 7]);
    let mut idle = BTreeSet::from_iter(0..KINDS);
    for number in 0..1000_u32 {
        let dice = *blake3::hash(&number.to_le_bytes()).as_bytes().first_chunk().unwrap();
        let (command, before) = (world.command(dice), world.net.state.access_history().clone());
        world.net.apply(command);
        idle.retain(|kind| *kind != dice[0] % KINDS || *world.net.state.access_history() == before);
    }
    assert_eq!(idle, BTreeSet::new());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_past_report_is_the_one_taken_then_and_a_period_is_their_union(
        policy: [Dice; 7],
        instants in vec(vec(any::<Dice>(), 0..4), 1..40),
        bounds: [prop::sample::Index; 2],
    ) {
        let queries = queries();
        let mut world = World::new(policy);
        let mut taken = Vec::new();
        for commands in instants {
            world.net.pass(TICK_MS);
            for dice in commands {
                let command = world.command(dice);
                world.net.apply(command);
            }
            // Without a command there is no tick, and readers leave out what has expired.
            let Tailnet { state, now, .. } = &world.net;
            let state = state.without_expired_access(*now).unwrap_or_else(|| state.clone());
            let engine = Engine::of(&state);
            let report = |query| access_report(&engine, &state, query, *now);
            taken.push((*now, Vec::from_iter(queries.iter().map(report))));
        }

        let state = &world.net.state;
        let mut bounds = bounds.map(|index| index.index(taken.len()));
        bounds.sort_unstable();
        for (number, query) in queries.iter().enumerate() {
            for (at, reports) in taken.iter().skip(number % 7).step_by(7) {
                prop_assert_eq!(&past_report(state, query, *at), &reports[number], "{:?}", query);
            }
            for period in [&taken[..], &taken[bounds[0]..=bounds[1]]] {
                let reports = period.iter().map(|(at, reports)| (*at, reports[number].as_ref().ok()));
                let is_known = reports.clone().any(|(_, report)| report.is_some());
                let rows = reports.map(|(at, report)| (at, report.map_or(&[][..], |one| &one.rows)));
                let found = period_report(state, query, [period[0].0, period[period.len() - 1].0]);
                let spans = found.ok().map(|report| spans_of(report.rows));
                prop_assert_eq!(spans, is_known.then(|| union(rows)), "{:?}", query);
            }
        }
    }
}
