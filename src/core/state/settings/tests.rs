use std::fmt::Write as _;
use std::time::Duration;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{self, RefusalCode};
use hydrascale_types::Release;

use super::*;
use crate::required_level;
use crate::testing::op::{change_setting, with_key};
use crate::testing::{Tailnet, is_refused, op, refusal, settings};

const DAY_MS: u64 = 86_400_000;

/// Returns a tailnet whose API key 1 has these scopes.
fn tailnet(scopes: &[&str]) -> Tailnet {
    Tailnet::builder().user("ann").with(op::api_key(1, None, scopes)).build()
}

fn as_admin(key: &str, value: Option<u64>) -> Op {
    with_key(1, change_setting(key, value))
}

fn file_with_limit(nodes_per_user_max: u32) -> v1::UpdateSettings {
    v1::UpdateSettings { settings: Some(v1::Settings { nodes_per_user_max, ..settings() }) }
}

fn nodes_per_user(net: &Tailnet) -> (u32, Source) {
    let source = net.state.setting_source(Setting::NodesPerUser).unwrap();
    (net.state.settings().unwrap().nodes_per_user_max, source)
}

/// Returns a valid value that is not the default.
fn other_value(setting: Setting) -> u64 {
    match setting.definition().kind {
        Kind::Switch | Kind::Order => 1 - Settings::default().get(setting),
        Kind::Count => 3,
        Kind::Period(_) | Kind::OptionalPeriod(_) => 8 * DAY_MS,
        Kind::Version => Release::parse("1.90").unwrap().to_number(),
    }
}

#[test]
fn every_setting_is_set_audited_and_reset() {
    let mut net = tailnet(&["all", "tailnets"]);
    let before = net.state.settings().cloned();
    for setting in Setting::all() {
        let key = setting.key();
        let value = other_value(setting);
        net.ok(as_admin(key, Some(value)));
        assert_eq!(net.state.settings().unwrap().get(setting), value, "{key}");
        assert_eq!(net.state.setting_source(setting), Some(Source::Api), "{key}");
        let record = net.state.audit_log().before(u64::MAX).next().unwrap();
        assert_eq!(record.changes.len(), 1, "{record:?}");
        net.ok(as_admin(key, None));
        assert_eq!(net.state.settings(), before.as_ref(), "{key}");
    }
}

#[test]
fn every_value_of_a_file_takes_effect_and_needs_the_level_of_its_row() {
    for setting in Setting::in_file() {
        let mut net = Tailnet::new();
        let mut file = net.state.file_settings().unwrap();
        file.set(setting, other_value(setting));
        let update = Op::from(v1::UpdateSettings { settings: Some(file.to_proto()) });
        assert_eq!(required_level(&update), setting.definition().level);
        assert!(net.ok(update).change.settings, "{setting:?} needs a new feature level");
        assert_eq!(net.state.settings().unwrap().get(setting), other_value(setting));
    }
}

#[test]
fn an_administrator_stays_within_the_limit_of_the_file_or_the_operator() {
    const KEY: &str = "node.max_per_user";
    for (limit, source) in
        [(file_with_limit(5).into(), Source::File), (change_setting(KEY, Some(5)), Source::Api)]
    {
        let mut net = tailnet(&["all"]);
        net.ok(limit);
        for value in [6, 0] {
            let (code, message) = refusal(&net.apply(as_admin(KEY, Some(value))));
            assert!(code == RefusalCode::Forbidden && message.contains("limit is 5"), "{message}");
        }
        net.ok(as_admin(KEY, Some(2)));
        net.ok(as_admin(KEY, Some(4)));
        assert_eq!(nodes_per_user(&net), (4, Source::Api));
        for _ in 0..2 {
            net.ok(as_admin(KEY, None));
            assert_eq!(nodes_per_user(&net), (5, source));
        }
        net.ok(change_setting(KEY, Some(0)));
        net.ok(as_admin(KEY, Some(6)));
    }
}

#[test]
fn a_stricter_file_overrules_an_earlier_value_of_an_administrator() {
    let mut net = tailnet(&["all"]);
    net.ok(as_admin("node.max_per_user", Some(9)));
    net.ok(file_with_limit(5));
    assert_eq!(nodes_per_user(&net), (5, Source::File));
}

#[test]
fn an_administrator_cannot_admit_older_clients_than_the_operator() {
    const KEY: &str = "node.client_version.minimum";
    let version = |text| Release::parse(text).map(Release::to_number);
    let mut net = tailnet(&["all"]);
    net.ok(change_setting(KEY, version("1.90")));
    assert!(is_refused(&net.apply(as_admin(KEY, version("1.88.9")))));
    assert!(is_refused(&net.apply(as_admin(KEY, Some(0)))));
    net.ok(as_admin(KEY, version("1.102")));
}

#[test]
fn an_administrator_cannot_remove_a_minimum_version_while_the_files_differ() {
    const KEY: &str = "node.client_version.minimum";
    let mut net = tailnet(&["all"]);
    assert!(refusal(&net.apply(as_admin(KEY, Some(0)))).1.contains("have not agreed"));
    let values = vec![SettingValue { key: KEY.into(), value: 0 }];
    net.ok(v1::UpdateSettings { settings: Some(v1::Settings { values, ..settings() }) });
    net.ok(as_admin(KEY, Some(0)));
}

#[test]
fn api_v2_replaces_the_key_expiry_of_the_file_but_not_the_limit_of_an_operator() {
    let expiry = |ms| v1::OverrideSettings { node_expiry_ms: Some(ms), ..Default::default() };
    let reset = || v1::OverrideSettings { reset: true, ..Default::default() };
    let mut net = tailnet(&["all"]);
    let settings = Some(v1::Settings { node_expiry_ms: DAY_MS, ..settings() });
    net.ok(v1::UpdateSettings { settings });
    net.ok(expiry(DAY_MS));
    net.ok(with_key(1, expiry(0)));
    assert_eq!(net.state.node_expiry(), None);

    net.ok(change_setting("node.expiry", Some(3_600_000)));
    assert!(is_refused(&net.apply(with_key(1, expiry(0)))));
    net.ok(with_key(1, reset()));
    assert_eq!(net.state.node_expiry(), Some(Duration::from_hours(1)));
    net.ok(reset());
    assert_eq!(net.state.node_expiry(), Some(Duration::from_hours(1)));
    net.ok(change_setting("node.expiry", None));
    assert_eq!(net.state.node_expiry(), Some(Duration::from_hours(24)));
}

#[test]
fn a_setting_needs_the_rights_in_its_row() {
    let devices = ["feature_settings", "devices:core"];
    let cases: [(&str, &[&str], &[&str]); 4] = [
        ("node.expiry", &["devices:core"], &["feature_settings"]),
        ("node.prune_after", &["feature_settings"], &devices),
        ("max_lifetime.api_key", &devices, &["all"]),
        ("tuning.register_cache_expiration", &["all"], &["all", "tailnets"]),
    ];
    for (key, too_few, enough) in cases {
        for value in [Some(DAY_MS), None] {
            let refused = tailnet(too_few).apply(as_admin(key, value));
            assert_eq!(refusal(&refused).0, RefusalCode::Forbidden, "{key}");
            tailnet(enough).ok(as_admin(key, value));
        }
    }
}

#[test]
fn unknown_keys_and_values_out_of_range_are_refused() {
    let mut net = Tailnet::new();
    for (key, value) in [
        ("prefixes.v4", 1),
        ("taildrop.enabled", 2),
        ("node.prune_after", DAY_MS - 1),
        ("node.expiry", u64::MAX),
        ("node.max_per_user", 1 << 32),
        ("node.client_version.minimum", 1),
        ("node.ephemeral.inactivity_timeout", 0),
    ] {
        assert!(refusal(&net.apply(change_setting(key, Some(value)))).1.contains(key));
    }
}

#[test]
fn the_guide_lists_every_setting() {
    const GUIDE: &str =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/docs/reference/settings.md");
    const HEAD: &str = "| Key | Default | Needs | Limit | Description |\n|---|---|---|---|---|\n";
    let guide = std::fs::read_to_string(GUIDE).unwrap();
    let mut expected = format!("{}{HEAD}", guide.split_once(HEAD).unwrap().0);
    for setting in Setting::all() {
        let Definition { key, description, set_by, limit, .. } = setting.definition();
        let default = setting.format(Settings::default().get(setting));
        let limit = match limit {
            Limit::Free => "",
            Limit::Maximum => "maximum",
            Limit::Minimum => "minimum",
        };
        writeln!(expected, "| `{key}` | `{default}` | {set_by} | {limit} | {description} |")
            .unwrap();
    }
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        return std::fs::write(GUIDE, expected).unwrap();
    }
    assert_eq!(guide, expected, "run this test with UPDATE_GOLDENS=1");
}

#[test]
fn an_operator_can_keep_the_limits_only_at_the_new_feature_level() {
    let key = Setting::NodesPerUser.key().to_owned();
    let changes = vec![v1::SettingChange { key, value: Some(3) }];
    let change = Op::from(v1::ChangeSettings { changes, keeps_limits: true });
    assert_eq!(required_level(&change), hydrascale_machine::FEATURE_LEVELS.max);
    let mut net = Tailnet::new();
    net.ok(change);
    assert_eq!(nodes_per_user(&net), (3, Source::Api));
    assert_eq!(net.state.setting_limit(Setting::NodesPerUser), None);
}
