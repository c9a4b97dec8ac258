//! Random texts: a corpus of policies that are cut, joined and scrambled.
//!
//! The mutations depend on a seed only, so that failures can be reproduced.
//! `HYDRASCALE_FUZZ_ROUNDS` makes a run longer; add a text that caused a failure to the corpus.

use std::path::Path;

use hydrascale_syntax::hujson::print;
use hydrascale_syntax::{hujson, yaml};

use super::tailnet::{TestNodes, device};
use crate::engine::Engine;

/// Default number of mutations per file.
const ROUNDS: u64 = 150;
/// Maximum length of a mutated text.
const BYTES_MAX: usize = 64 * 1024;

const TOKENS: [&str; 40] = [
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"",
    "//",
    "/*",
    "*/",
    "\n",
    "- ",
    "\\u",
    "null",
    "true",
    "-1",
    "1e9",
    "\"*\"",
    "\"*:*\"",
    "tag:",
    "group:",
    "autogroup:",
    "self",
    "internet",
    "danger-all",
    "user:*@",
    "@",
    "0.0.0.0/0",
    "::/0",
    "fd7a::1",
    ":22-80",
    "65536",
    "posture:",
    "node:os",
    " IN [",
    "'",
    "&a",
    "*a",
    "<<: ",
    "é\u{0}",
];

/// A linear congruential generator (Knuth's MMIX).
struct RandomNumbers(u64);

impl RandomNumbers {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = self.0.wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % end.max(1)
    }
}

fn corpus() -> Vec<(String, String)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/corpus");
    let mut files: Vec<_> =
        std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let read = |path: std::path::PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        (name, std::fs::read_to_string(path).unwrap())
    };
    files.into_iter().map(read).collect()
}

fn tailnet() -> TestNodes {
    let mut tailnet = TestNodes::of(&["ada", "anna", "default", "guest"]);
    for (index, user) in tailnet.users.iter_mut().enumerate() {
        std::sync::Arc::make_mut(user).email = format!("{}@example.com", user.name);
        if index == 0 {
            std::sync::Arc::make_mut(user).role = hydrascale_state::UserRole::Owner;
        }
    }
    for (id, owner) in [(1, "ada"), (2, "anna"), (3, "default"), (4, "guest"), (5, "")] {
        tailnet.node(id, owner).device = device("macOS", "1.84.0-t1-g2");
    }
    tailnet.tag(5, &["tag:web", "tag:router"]);
    tailnet.node(7, "");
    tailnet.tag(7, &["tag:db", "tag:nas", "tag:rec", "tag:test"]);
    let router = tailnet.node(6, "ada");
    router.subnets = vec!["10.20.0.0/16".parse().unwrap()];
    router.exits = vec!["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()];
    tailnet
}

fn mutate(text: &str, other: &str, random: &mut RandomNumbers) -> String {
    let mut bytes = text.as_bytes().to_vec();
    for _ in 0..=random.below(4) {
        let at = random.below(bytes.len() + 1);
        let length = random.below(24).min(bytes.len() - at);
        let piece = match random.below(6) {
            0 => Vec::new(),
            1 => vec![u8::try_from(random.below(256)).unwrap()],
            2 if random.below(16) == 0 => bytes[at..at + length].repeat(1_000),
            2 => bytes[at..at + length].repeat(2),
            3 => {
                let from = random.below(other.len() + 1);
                let end = (from + random.below(200)).min(other.len());
                other.as_bytes()[from..end].to_vec()
            }
            _ => TOKENS[random.below(TOKENS.len())].as_bytes().to_vec(),
        };
        bytes.splice(at..at + length, piece);
        bytes.truncate(BYTES_MAX);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Compiles a policy and returns all its results as one text.
fn answers(text: &str, tailnet: &TestNodes) -> Result<String, String> {
    let engine = tailnet.try_engine(text)?;
    Ok(answers_of(&engine, tailnet))
}

fn answers_of(engine: &Engine, tailnet: &TestNodes) -> String {
    let mut all = String::new();
    for node in &tailnet.nodes {
        let id = node.id;
        let filter = serde_json::to_string(&engine.filter(id)).unwrap();
        let logins = serde_json::to_string(&engine.ssh_policy(id)).unwrap();
        let attributes = serde_json::to_string(&engine.attributes(id)).unwrap();
        let routes = ["10.20.0.0/16", "0.0.0.0/0"].map(|route| route.parse().unwrap());
        let approved = engine.approved_routes(id, &routes);
        all += &format!("{id} {filter} {logins} {attributes} {approved:?}\n");
        for peer in &tailnet.nodes {
            let routes = engine.routes(id, peer.id, &peer.subnets);
            all += &format!("{} {routes:?}\n", engine.sees(id, peer.id));
        }
    }
    all
}

/// Parses a text and returns its canonical form.
fn reprinted(text: &str) -> Option<String> {
    let value =
        if yaml::begins(text) { yaml::parse(text).ok()? } else { hujson::parse(text).ok()? };
    value.as_ref().map(print::canonical)
}

#[test]
fn corpus_files_are_valid_unless_named_wrong() {
    let tailnet = tailnet();
    for (name, text) in corpus() {
        let set = answers(&text, &tailnet);
        assert_eq!(set.is_err(), name.starts_with("wrong"), "{name}: {set:?}");
        let is_yaml = name.ends_with(".yaml");
        assert_eq!(yaml::begins(&text), is_yaml, "{name}");
        if let Some(printed) = reprinted(&text).filter(|_| set.is_ok() && !is_yaml) {
            assert_eq!(answers(&printed, &tailnet), set, "{name}");
        }
    }
}

#[test]
fn mutated_texts_cause_no_panic_and_have_a_stable_canonical_form() {
    let rounds = std::env::var("HYDRASCALE_FUZZ_ROUNDS")
        .ok()
        .map_or(ROUNDS, |rounds| rounds.parse().unwrap());
    let tailnet = tailnet();
    let corpus = corpus();
    let mut accepted = 0;
    for (number, (name, text)) in corpus.iter().enumerate() {
        for round in 0..rounds {
            let mut random = RandomNumbers(round * 1_000 + u64::try_from(number).unwrap());
            let other = &corpus[random.below(corpus.len())].1;
            let text = mutate(text, other, &mut random);
            let _ = yaml::parse(&text);
            let found = answers(&text, &tailnet);
            let printed = reprinted(&text);
            if let Some(printed) = &printed {
                assert_eq!(reprinted(printed).as_ref(), Some(printed), "{name} {round}");
            }
            // In YAML, bare words have more meanings, so only HuJSON is compared with its canonical
            // text.
            if let (Ok(found), Some(printed)) = (found, printed)
                && !yaml::begins(&text)
            {
                accepted += 1;
                assert_eq!(answers(&printed, &tailnet), Ok(found), "{name} {round}");
            }
        }
    }
    assert!(accepted > 0, "every mutation was refused");
}
