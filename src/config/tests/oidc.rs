//! Tests of `oidc`.

use hydrascale_state::UserRole;

use super::{MINIMAL, check, check_with, errors, mistakes, notices};
use crate::{ClientSecret, PkceMethod};

const CLIENT: &str = "issuer: 'https://id.example/', client_id: a, client_secret: hush";

fn with(keys: &str) -> String {
    format!("{MINIMAL}oidc: {{{CLIENT}, admit_all: true, {keys}}}")
}

#[test]
fn headscales_keys_are_the_first_provider_and_others_follow() {
    let text = with(
        "pkce: {enabled: true}, providers: {b: {issuer: 'https://b.example', client_id: b, \
         client_secret_path: '${DIR}/$FILE.txt'}}",
    );
    let params = ("HEADSCALE_OIDC_EXTRA_PARAMS", r#"{"hd": "example.org"}"#);
    let config = check_with(&[("DIR", "/run"), ("FILE", "b"), params], &text).unwrap();
    let (first, second) = (&config.oidc.providers[0], &config.oidc.providers[1]);
    assert_eq!([&first.name, &first.display_name], ["default", "id.example"]);
    assert_eq!(first.scope, ["openid", "profile", "email"]);
    assert_eq!(first.extra_params["hd"], "example.org");
    assert_eq!((first.pkce, second.pkce), (Some(PkceMethod::S256), None));
    assert_eq!(second.client_secret, ClientSecret::File("/run/b.txt".into()));
    assert_eq!(notices(&config), "");
    assert!(config.unsupported.is_empty() && !format!("{config:?}").contains("hush"));
}

#[test]
fn audited_values_are_readable_have_no_secret_and_follow_the_end_of_a_long_list() {
    let values = |keys: &str| {
        let all = check(&with(keys)).unwrap().summary().values;
        Vec::from_iter(all.iter().map(|value| format!("{}: {}", value.key, value.text))).join("\n")
    };
    let text = values("roles: {admin: [ops, it]}, refresh_interval: 15m");
    for line in [
        "oidc.issuer: https://id.example",
        "oidc.roles.admin: it, ops",
        "oidc.refresh_interval: 15 minutes",
    ] {
        assert!(text.contains(line), "{text}");
    }
    assert!(!text.contains("hush"));
    let ending_with =
        |last: &str| values(&format!("allowed_groups: [{0}, b{0}, c{0}, {last}]", "a".repeat(100)));
    assert_ne!(ending_with("y"), ending_with("z"));
}

#[test]
fn an_invalid_option_is_an_error_only_with_an_issuer() {
    for keys in [
        "allowed_groups: {a: b}",
        "roles: admin",
        "refresh_interval: 5ms",
        "refresh_grace_period: soon",
    ] {
        assert_eq!(errors(&with(keys)).lines().count(), 1, "{keys}");
        let without_issuer = check(&format!("{MINIMAL}oidc: {{{keys}}}")).unwrap();
        assert_eq!(without_issuer.mistakes.len(), 1, "{keys}");
    }
}

#[test]
fn further_providers_need_a_plain_name_and_an_issuer_of_their_own() {
    assert!(errors(&with("providers: {a/b: {}}")).contains("letters"));
    assert!(errors(&with("providers: {b: {client_id: b}}")).contains("b.issuer: is missing"));
    assert!(errors(&with(&format!("providers: {{b: {{{CLIENT}}}}}"))).contains("another provider"));
}

#[test]
fn scim_admits_only_provisioned_users_by_default() {
    for (keys, required) in [
        ("", false),
        ("scim: {token_path: a}", true),
        ("scim: {token_path: a, required: false}", false),
    ] {
        let provider = check(&with(keys)).unwrap().oidc.providers[0].scim_provider();
        assert_eq!(provider.required, required, "{keys}");
    }
}

#[test]
fn the_highest_role_comes_first_and_an_empty_one_counts() {
    let roles = |keys| {
        let provider = check(&with(keys)).unwrap().oidc.providers[0].scim_provider();
        Vec::from_iter(provider.roles.iter().map(|role| role.role))
    };
    let [admin, auditor] = [UserRole::Admin, UserRole::Auditor].map(i32::from);
    assert_eq!(roles("roles: {auditor: [a], admin: [b]}"), [admin, auditor]);
    assert_eq!(roles("roles: {admin: []}"), [admin]);
    assert!(roles("").is_empty());
}

#[test]
fn a_list_beside_the_providers_is_a_mistake() {
    let text = format!("{MINIMAL}oidc: {{allowed_users: [a], providers: {{b: {{{CLIENT}}}}}}}");
    assert!(mistakes(&check(&text).unwrap()).contains("has allowed_users but no issuer"));
}

#[test]
fn an_offboarded_user_does_not_keep_access_silently() {
    let warnings = |text: String| check(&text).unwrap().summary().warnings.concat();
    for expiry in ["0", "180d"] {
        let text = format!("{}\nnode: {{expiry: {expiry}}}", with(""));
        assert!(warnings(text).contains("keeps access"), "{expiry}");
    }
    for keys in ["refresh_interval: auto", "scim: {token_path: t}", "use_expiry_from_token: true"] {
        assert!(!warnings(with(keys)).contains("keeps access"), "{keys}");
    }
    let guide = include_str!("../../../deploy/docs/how-to/set-up-sso.md");
    let first_block = guide.split("\n\n").find(|block| block.starts_with("    oidc:"));
    let first_block = format!("\n{}", first_block.unwrap()).replace("\n    ", "\n");
    assert_eq!(warnings(format!("{MINIMAL}{first_block}")), "");
}

#[test]
fn lists_are_trimmed_and_never_become_empty() {
    let provider = |keys: &str| check(&with(keys)).unwrap().oidc.providers.remove(0);
    for list in ["'a.org, b.org'", "['a.org, b.org,']", "[a.org, ' b.org']", "'a.org,b.org'"] {
        let domains = provider(&format!("allowed_domains: {list}")).allowed_domains;
        assert_eq!(domains, ["a.org", "b.org"], "{list}");
    }
    assert_eq!(provider("allowed_groups: [' cn=a b,o=c ']").allowed_groups, ["cn=a b,o=c"]);
    assert_eq!(provider("roles: {admin: [' ops']}").roles[0].1, ["ops"]);
    assert!(!provider("allowed_domains: [', ']").allowed_domains.is_empty());
}

#[test]
fn an_entry_that_matches_nobody_is_refused_but_does_not_close_a_provider_in_effect() {
    for (list, entry) in [
        ("allowed_domains", "@a.org"),
        ("allowed_domains", "*.a.org"),
        ("allowed_domains", "https://a.org"),
        ("allowed_domains", "a.org;b.org"),
        ("allowed_domains", "a.org."),
        ("allowed_users", "ana"),
        ("allowed_users", "*@a.org"),
        ("allowed_users", "Ana <ana@a.org>"),
    ] {
        let config = check(&with(&format!("{list}: ['{entry}']"))).unwrap();
        assert_eq!(config.cautions.len(), 1, "{entry}");
        assert!(!config.oidc.providers[0].is_closed());
        let json =
            format!(r#"{{"issuer": "https://id", "client_id": "a", "{list}": ["{entry}"]}}"#);
        let stored = crate::ProviderConfig::from_stored(&json, "").unwrap();
        assert!(stored.check_lists().unwrap_err().to_string().contains(entry));
    }
}

/// Source: support.okta.com/help/s/article/What-is-the-lifetime-of-the-JWT-tokens.
#[test]
fn only_the_issuer_of_an_okta_organization_has_a_known_token_lifetime() {
    for (keys, days) in [
        ("issuer: 'https://a.okta.com/'", Some(90)),
        ("issuer: 'https://a.okta.com/oauth2/default'", None),
        ("issuer: 'https://a.okta.com', refresh_token_lifetime: 0", Some(0)),
        ("issuer: 'https://id.test', refresh_token_lifetime: 30d", Some(30)),
    ] {
        let text = format!("{MINIMAL}oidc: {{client_id: a, client_secret: b, {keys}}}");
        let lifetime = check(&text).unwrap().oidc.providers[0].refresh_token_lifetime;
        assert_eq!(lifetime.map(|lifetime| lifetime.as_secs() / 86_400), days, "{keys}");
    }
}

#[test]
fn the_lists_of_an_additional_tailnet_have_the_same_rules() {
    let provider = check(&with("")).unwrap().oidc.providers.remove(0);
    let mut rules = hydrascale_proto::state::v1::TailnetProvider {
        allowed_domains: vec!["a.org, b.org".to_owned()],
        ..Default::default()
    };
    provider.tidy_rules(&mut rules).unwrap();
    assert_eq!(rules.allowed_domains, ["a.org", "b.org"]);
    rules.allowed_groups.push(" ".to_owned());
    assert!(provider.tidy_rules(&mut rules).is_err());
}

#[test]
fn the_name_of_a_group_is_never_split_at_a_space() {
    for keys in [
        "allowed_groups: 'vpn, Domain Users'",
        "allowed_groups: 'cn=Domain Users,dc=example'",
        "roles: {owner: Domain Admins}",
    ] {
        let config = check(&with(keys)).unwrap();
        assert!(mistakes(&config).contains("has a space that may separate groups"), "{keys}");
        let provider = &config.oidc.providers[0];
        let mut groups =
            provider.roles.iter().flat_map(|(_, groups)| groups).chain(&provider.allowed_groups);
        assert!(groups.all(|group| group.contains("Domain ")), "{keys}");
    }
    let variable = [("HEADSCALE_OIDC_ALLOWED_GROUPS", "vpn ops")];
    for config in [
        check(&with("allowed_groups: [vpn, Domain Users]")),
        check(&with("allowed_groups: 'vpn, ops'")),
        check_with(&variable, &with("")),
    ] {
        let config = config.unwrap();
        assert_eq!((&*mistakes(&config), config.oidc.providers[0].allowed_groups.len()), ("", 2));
    }
}
