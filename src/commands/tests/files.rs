//! Gives every setting and every flag that names a file the forms in which editors save text.
//!
//! The cases come from the keys that the configuration knows and from the tree of commands. A new
//! one gets every sample, and must report the shared reader's error for bytes that are not text.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use hydrascale_config::Config;
use hydrascale_raft::SealingKeys;

use super::examples::office;
use super::forms::Replica;
use super::typed_values::commands;
use super::{call, environment, serve};

const NOT_TEXT: &[u8] = b"Z\xfcrich";
const PEM: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n\
    -----BEGIN PRIVATE KEY-----\nAQID\n-----END PRIVATE KEY-----";
const READER_ERROR: &str = "line 1 is not valid UTF-8 or UTF-16";

const CONFIG: &str = "server_url: http://127.0.0.1:8080\n\
    prefixes: {v4: 100.64.0.0/10}\n\
    dns: {magic_dns: false, override_local_dns: false}\n\
    cluster: {data_dir: data, replica_name: one, peer_advertise_addr: '127.0.0.1:7443'}\n\
    oidc: {issuer: 'https://id.example', client_id: c, allowed_domains: [example.com]}";

/// Settings without which a key has no effect, by the start of the key. `FILE` is the tested file.
const COMPANIONS: &[(&str, &str)] = &[
    ("tls_", "tls_cert_path=FILE tls_key_path=FILE"),
    ("cluster.derp.", "cluster.derp.cert_file=FILE cluster.derp.key_file=FILE"),
    ("cluster.bootstrap", "cluster.bootstrap_expect=1 cluster.peers=127.0.0.1:7443"),
    ("cluster.rejoin", "cluster.peers=127.0.0.1:7443"),
    (
        "dns.certificates.rfc2136.",
        "dns.certificates.provider=rfc2136 dns.certificates.rfc2136.server=127.0.0.1:53 \
         dns.certificates.rfc2136.key_name=acme dns.magic_dns=true dns.base_domain=net.example",
    ),
];

/// Keys whose files `configtest` does not read as text.
const UNREAD_KEYS: &[&str] = &[
    // headscale's database.
    "database.sqlite.path",
    "db_path",
    // It has no effect.
    "private_key_path",
    // They are read only when a server is contacted.
    "acme_ca_file",
    "backup.recovery_secret_file",
];

/// Arguments without which a command does not read its file, by the start of the command.
const ARGUMENTS: &[(&str, &str)] = &[
    ("api --input", "/api/v1/policy/check"),
    ("apply", "--dry-run"),
    ("audit streams", "siem --format json --url http://10.0.0.1"),
    ("import headscale", "--dry-run --db DATABASE"),
    ("inventories set", "fleet --url http://10.0.0.1"),
    ("oidc set", "--issuer invalid --client-id c"),
    ("policy check --members", "--offline -"),
    ("policy set", "--dry-run"),
];

/// Starts of the commands whose files are not a user's text, or that this test must not run.
const OTHER_FILES: &[&str] = &[
    // Backups and databases.
    "access report --backup",
    "backup",
    // They write the file.
    "export",
    "generate",
    "sessions export",
    "tailnets export",
    // It changes the host. It passes its files to the settings.
    "setup",
];

/// Returns one text of each format, without a final line break.
fn samples() -> Vec<String> {
    let secret = call(&environment(&[]), "h generate recovery-secret", "").1;
    let texts = [
        CONFIG,
        PEM,
        &secret,
        &SealingKeys::new_line().1,
        &format!("privkey:{}", "1".repeat(64)),
        &"AQID".repeat(16),
        "// Nothing is allowed.\n{\n  \"grants\": [],\n}",
        "regions:\n  900: null",
        "[\n{\"name\": \"a.example\", \"type\": \"A\", \"value\": \"192.0.2.1\"}]",
        "{\"policy\":\n\"{}\"}",
    ];
    texts.map(|text| text.trim_end().to_owned()).into()
}

/// Returns the forms of a text.
fn saved(text: &str) -> [(&'static str, Vec<u8>); 5] {
    let marked = format!("\u{feff}{text}");
    let crlf = |text: &str| format!("{text}\n").replace('\n', "\r\n");
    [
        ("byte order mark", marked.clone().into()),
        ("UTF-16 of PowerShell", crlf(&marked).encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("big-endian UTF-16", marked.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("CRLF", crlf(text).into()),
        ("final newline", format!("{text}\n").into()),
    ]
}

/// Returns the problems of a command that reads `file`. `run` returns its exit code and messages.
fn problems(file: &Path, samples: &[String], run: impl Fn() -> (u8, String)) -> Vec<String> {
    let with = |bytes: &[u8]| {
        fs::write(file, bytes).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
        run()
    };
    let (_, refusal) = with(NOT_TEXT);
    // PEM may have comments in any encoding. Its readers show that they parse the file instead.
    let reads_pem = || with(PEM.as_bytes()).1 != refusal;
    if !refusal.contains(READER_ERROR) && !reads_pem() {
        return vec![format!("the file is not read by `text::read`: {refusal}")];
    }
    let mut problems = Vec::new();
    let mut seen = BTreeSet::new();
    for sample in samples {
        // The position in an error moves with the end of the text.
        let without_numbers =
            |(code, text): (u8, String)| (code, text.replace(|c: char| c.is_ascii_digit(), ""));
        let clean = without_numbers(with(sample.as_bytes()));
        // Most samples have another format, and get the same error.
        if !seen.insert(clean.clone()) {
            continue;
        }
        for (form, bytes) in saved(sample) {
            let result = without_numbers(with(&bytes));
            if result != clean {
                problems.push(format!("{form} of {sample:.20}: {result:?} instead of {clean:?}"));
            }
        }
    }
    problems
}

#[test]
fn every_setting_reads_its_file_in_every_form() {
    let dir = tempfile::tempdir().unwrap();
    let [config, file] = ["config.yaml", "file"].map(|name| dir.path().join(name));
    fs::write(&config, CONFIG).unwrap();
    let known = Config::load(&environment(&[]), Some(&config)).unwrap();
    let names_file = |key: &&String| ["file", "path", "paths"].iter().any(|end| key.ends_with(end));
    let keys = Vec::from_iter(known.input_keys().iter().filter(names_file));
    assert!(keys.len() > 12, "{keys:?}");
    let samples = samples();
    let mut found = Vec::new();
    for key in keys.into_iter().filter(|key| !UNREAD_KEYS.contains(&key.as_str())) {
        let companions = COMPANIONS.iter().filter(|(start, _)| key.starts_with(start));
        let settings = companions.flat_map(|(_, settings)| settings.split_whitespace());
        let settings = settings.filter_map(|setting| setting.split_once('='));
        let variables = settings.chain([(key.as_str(), "FILE")]).map(|(key, value)| {
            let name = format!("HYDRASCALE_{}", key.to_uppercase().replace('.', "_"));
            (name, value.replace("FILE", file.to_str().unwrap()))
        });
        let environment = hydrascale_config::Environment::new(variables, None);
        let run = || {
            let (code, _, err) =
                call(&environment, &format!("h configtest -c {}", config.display()), "");
            (code, err)
        };
        found.extend(problems(&file, &samples, run).iter().map(|text| format!("{key}: {text}")));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn every_argument_reads_its_file_in_every_form() {
    let replica = Replica::start(async |socket| serve(office().await, socket));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    let database = dir.path().join("db.sqlite");
    let rows = include_str!("../../migration/testdata/0.25.sql");
    rusqlite::Connection::open(&database).unwrap().execute_batch(rows).unwrap();
    fs::write(dir.path().join("noise_private.key"), format!("privkey:{}", "7".repeat(64))).unwrap();
    let mut lines = Vec::new();
    for (path, command) in commands() {
        let is_file =
            |arg: &&clap::Arg| arg.get_value_names().is_some_and(|names| names[0] == "FILE");
        // Every command has a copy of the global flags, also those that start a server.
        let own = command.get_arguments().filter(|arg| path.is_empty() || !arg.is_global_set());
        for arg in own.filter(is_file) {
            // The flags of the program need a command.
            let path = if path.is_empty() { "configtest" } else { &path };
            lines.push(
                arg.get_long().map_or_else(|| path.to_owned(), |long| format!("{path} --{long}")),
            );
        }
    }
    lines.retain(|line| !OTHER_FILES.iter().any(|start| line.starts_with(start)));
    assert!(lines.len() > 10, "{lines:?}");
    let samples = samples();
    let mut found = Vec::new();
    for line in lines {
        let others = ARGUMENTS.iter().find(|(start, _)| line.starts_with(start));
        let others =
            others.map_or("", |(_, words)| words).replace("DATABASE", database.to_str().unwrap());
        let whole = format!("hydrascale {line} {} {others}", file.display());
        let run = || {
            let (code, _, err) = call(&replica.environment, &whole, "{}");
            (code, err)
        };
        found.extend(problems(&file, &samples, run).iter().map(|text| format!("{line}: {text}")));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
