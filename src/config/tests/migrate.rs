//! `config migrate`.

use std::path::Path;

use super::super::{MigrationError, migrate};
use super::{EXAMPLE, environment};

fn migrated(text: &str) -> Result<String, MigrationError> {
    let run = |text: &str| migrate(&environment(&[]), Path::new("/etc/config.yaml"), text);
    let once = run(text)?.text;
    let twice = run(&once)?;
    assert_eq!((&twice.text, twice.changes.len()), (&once, 0));
    Ok(once)
}

#[test]
fn keys_of_headscale_0_22_are_renamed_with_their_comments() {
    let old = "\
server_url: https://hs.example.org
# Office ranges
ip_prefixes:
- fd7a:115c:a1e0::/48
- 100.64.0.0/10 # all of it

# Test runners
ephemeral_node_inactivity_timeout: 30m # was 5m
db_type: sqlite3
# On the volume
db_path: /data/db.sqlite
randomize_client_port: false
dns_config:
    # Ours first
    nameservers:
        - 10.0.0.53
        # - 1.1.1.1

    # A free comment

    magic_dns: true
    base_domain: net.example.com
    restricted_nameservers: {corp.test: [10.0.0.54]}
oidc:
  # Half a year
  expiry: 180d
";
    let new = "\
server_url: https://hs.example.org
# Office ranges
# replaced by prefixes.v4 and prefixes.v6
# ip_prefixes:
# - fd7a:115c:a1e0::/48
# - 100.64.0.0/10 # all of it
prefixes:
  v4: 100.64.0.0/10
  v6: fd7a:115c:a1e0::/48

node:
  ephemeral:
    # Test runners
    inactivity_timeout: 30m # was 5m
database:
  type: sqlite3
  sqlite:
    # On the volume
    path: /data/db.sqlite
# no effect: set randomizeClientPort in the policy file instead
# randomize_client_port: false
dns:
    nameservers:
      # Ours first
      global:
          - 10.0.0.53
          # - 1.1.1.1
      split: {corp.test: [10.0.0.54]}

    # A free comment

    magic_dns: true
    base_domain: net.example.com
oidc:
  # Half a year
  expiry: 180d
";
    assert_eq!(migrated(old).unwrap(), new);
    let with_crlf = |text: &str| text.replace('\n', "\r\n");
    assert_eq!(migrated(&with_crlf(old)).unwrap(), with_crlf(new));
}

const BASE: &str = "server_url: https://hs.example.org\nip_prefixes: [100.64.0.0/10]\n";

#[test]
fn dns_switches_that_only_old_files_may_omit_are_written() {
    for dns in ["", "dns_config:\n  magic_dns: true\n"] {
        let new = migrated(&format!("{BASE}{dns}")).unwrap();
        assert!(new.ends_with("  magic_dns: false\n  override_local_dns: false\n"), "{new}");
    }
}

#[test]
fn the_new_key_wins_if_a_file_has_both() {
    let both = "dns:\n  base_domain: new.test\ndns_config:\n  base_domain: old.test\n  \
                nameservers: [1.1.1.1]\n";
    let new = migrated(&format!("{BASE}{both}")).unwrap();
    assert!(new.contains("# base_domain: old.test"), "{new}");
    assert!(new.contains("  nameservers:\n    global: [1.1.1.1]\n"), "{new}");
}

#[test]
fn a_current_file_stays_byte_for_byte() {
    assert_eq!(migrated(EXAMPLE).unwrap(), EXAMPLE);
}

#[test]
fn a_file_that_cannot_be_edited_safely_is_refused() {
    for text in [
        format!("{BASE}dns_config: {{base_domain: a.test, nameservers: [1.1.1.1]}}\n"),
        format!("{BASE}log: {{}}\nlog_level: debug\n"),
        "{\n\"server_url\": \"http://a\",\n\"ip_prefixes\": [\"100.64.0.0/10\"]\n}".to_owned(),
    ] {
        let refused = migrated(&text);
        assert!(matches!(refused, Err(MigrationError::Style(_))), "{text}");
    }
}

#[test]
fn values_of_the_environment_are_neither_written_nor_overridden() {
    let text = format!("{BASE}dns_config:\n  base_domain: file.test\n");
    let run = |name, value| migrate(&environment(&[(name, value)]), Path::new("/c"), &text);
    let new = run("HEADSCALE_PREFIXES_V4", "100.99.0.0/16").unwrap().text;
    assert!(new.contains("v4: 100.64.0.0/10"), "{new}");
    let refused = run("HEADSCALE_DNS_CONFIG_BASE_DOMAIN", "variable.test");
    assert!(matches!(refused, Err(MigrationError::Differs)));
}

#[test]
fn the_defaults_of_0_22_are_written() {
    let old = "server_url: http://10.0.0.1\ndb_type: sqlite3\ndns_config:\n  base_domain: t.test\n  \
               nameservers: [192.0.2.1]\n";
    let new = migrated(old).unwrap();
    for line in ["v4: 100.64.0.0/10", "magic_dns: false"] {
        assert!(new.contains(line), "{new}");
    }
}
