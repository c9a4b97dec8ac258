//! Tests that the samples without a schema have every field.

use std::collections::BTreeSet;

use hydrascale_types::tailcfg::Hostinfo;
use serde_json::{Value, json};

use crate::dimension::{graft, visit};
use crate::replica::Replica;
use crate::script::{self, Role, Step, decode, read};
use crate::trial::Trial;
use crate::{ALONE, growth, vary};

#[test]
fn the_sample_hostinfo_has_every_list_and_string() {
    let hostinfo: Hostinfo = decode(&read("samples/hostinfo.json"));
    let text = format!("{hostinfo:#?}");
    let is_unset =
        |line: &&str| ["\"\",", "[],", "{},", "None,"].iter().any(|end| line.ends_with(end));
    let missing: Vec<&str> = text.lines().filter(is_unset).collect();
    assert!(missing.is_empty(), "add these fields to samples/hostinfo.json: {missing:#?}");
}

/// The decoder lists the fields of an object when it finds an unknown one.
#[test]
fn the_sample_policy_has_every_field() {
    let _alone = ALONE.lock();
    let policy: Value = decode(&read("samples/policy.json"));
    let mut present = BTreeSet::new();
    let mut objects = vec![Vec::new()];
    visit(&policy, &mut Vec::new(), &mut |path, _, value| {
        present.insert(field_name(path));
        objects.extend(value.is_object().then(|| path.to_vec()));
    });
    let mut known = BTreeSet::new();
    Replica::run(async |mut replica| {
        for path in objects {
            let mut step = Step::parse("POST v2/tailnet/-/acl <policy.json>");
            graft(&mut step.value["body"], &policy, &path)["unknown"] = json!(1);
            let text = match replica.perform(&step, 0).await.0 {
                Ok(_) => continue,
                Err(error) => error.to_string(),
            };
            let Some((_, list)) = text.split_once("use one of: ") else { continue };
            let list = list.split(|c: char| !c.is_alphanumeric() && !", ".contains(c)).next();
            for field in list.unwrap_or_default().split(", ") {
                known.insert(field_name(&[&path[..], &[field.trim().to_owned()]].concat()));
            }
        }
    });
    assert!(known.contains("grants.*.via"), "the errors no longer list the fields: {known:?}");
    let missing = &known - &present;
    assert!(missing.is_empty(), "add these fields to samples/policy.json: {missing:#?}");
}

#[test]
fn every_step_of_the_setup_and_every_probe_succeeds() {
    let _alone = ALONE.lock();
    let unchanged = growth::select(&script::blocks(), &Vec::new());
    for skips_setup in [false, true] {
        let trial =
            Trial { ignores_cpu: true, skips_setup, ..Trial::default() }.run(&unchanged, &[]);
        assert_eq!((trial.refusal, trial.failed_probes), (None, Vec::new()));
    }
}

#[test]
fn the_samples_of_scim_and_of_the_client_protocol_are_accepted() {
    let _alone = ALONE.lock();
    let subjects = script::blocks().into_iter().filter(|block| block.role == Role::Subject);
    let empty = || Trial { ignores_cpu: true, skips_setup: true, ..Trial::default() };
    let refusals: Vec<String> =
        subjects.filter_map(|block| empty().run(&[block], &[]).refusal).collect();
    assert!(refusals.is_empty(), "fix these steps of samples/script.txt: {refusals:#?}");
}

fn field_name(path: &[String]) -> String {
    let is_field = |key: &str| !vary::is_chosen(key) && key.parse::<usize>().is_err();
    path.iter().map(|key| if is_field(key) { key } else { "*" }).collect::<Vec<_>>().join(".")
}
