//! The file of `apply`: its keys are checked against the schema, and its references are resolved.

use anyhow::{Context as _, anyhow, bail, ensure};
use hydrascale_api_types::config::{ConfigResponse, TailnetConfig, file_schema};
use hydrascale_policy::closest;
use hydrascale_syntax::hujson::{Kind, Member, Value as Node};
use hydrascale_syntax::yaml;
use serde_json::{Map, Value as Json, json};

use crate::value::Value;

/// Keys whose values the server keeps if a document has none.
const SECRET_KEYS: [&str; 3] = ["endpointUrl", "secret", "url"];

/// Place from which a text comes.
#[derive(Clone, Copy)]
pub(super) enum Reference<'a> {
    Variable(&'a str),
    File(&'a str),
}

/// Returns the text of a reference; `None` for a variable that is not set.
type Resolver<'a> = &'a dyn Fn(Reference<'_>) -> anyhow::Result<Option<String>>;

pub(super) struct Resolved {
    pub(super) config: TailnetConfig,
    /// Variables for secrets that are not set.
    pub(super) unset: Vec<String>,
}

pub(super) fn parse(text: &str, resolve: Resolver<'_>) -> anyhow::Result<Resolved> {
    let root =
        yaml::parse(text).map_err(|error| anyhow!("line {}: {}", error.at.line, error.message))?;
    let root = root.filter(|root| !root.members().is_empty());
    let root = root.context("the file is empty, too large, or has no sections such as `policy:`; start from `apply --print`")?;
    let schema = file_schema();
    let mut reader = Reader { definitions: &schema["$defs"], resolve, unset: Vec::new() };
    if let Some(empty) = root.members().iter().find(|section| {
        section.value.kind == Kind::Null && !schema["properties"][&section.key].is_null()
    }) {
        bail!(
            "line {}: the section {} has no value: remove it, or write {{}} or [] for none",
            empty.at.line,
            empty.key
        );
    }
    let json = reader.value("the file", &root, &schema)?;
    Ok(Resolved { config: serde_json::from_value(json)?, unset: reader.unset })
}

struct Reader<'a> {
    definitions: &'a Json,
    resolve: Resolver<'a>,
    unset: Vec<String>,
}

impl<'a> Reader<'a> {
    /// Follows references, and skips the alternative null of an optional value.
    fn definition(&self, schema: &'a Json) -> &'a Json {
        if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
            return self.definition(&self.definitions[name]);
        }
        let alternative =
            schema["oneOf"].as_array().and_then(|all| all.iter().find(|one| one["type"] != "null"));
        alternative.map_or(schema, |one| self.definition(one))
    }

    fn value(&mut self, key: &str, node: &Node, schema: &'a Json) -> anyhow::Result<Json> {
        let schema = self.definition(schema);
        let allows = |kind: &str| {
            schema["type"] == kind
                || schema["type"].as_array().is_some_and(|all| all.iter().any(|one| one == kind))
        };
        let line = node.at.line;
        let value = match &node.kind {
            Kind::Null => return Ok(Json::Null),
            Kind::Object(members) if allows("string") => self.referenced(key, members, line)?,
            // The version 1.90 must not become the number 1.9.
            Kind::String(text) | Kind::Number(text) if allows("string") => text.as_str().into(),
            Kind::Bool(flag) if allows("string") => flag.to_string().into(),
            Kind::Bool(flag) if allows("boolean") => (*flag).into(),
            Kind::Number(text) if allows("integer") => text
                .parse::<u64>()
                .with_context(|| format!("line {line}: {key} must be a whole number"))?
                .into(),
            Kind::Array(items) if allows("array") => items
                .iter()
                .map(|item| self.value(key, item, &schema["items"]))
                .collect::<anyhow::Result<_>>()?,
            Kind::Object(members) if allows("object") => self.object(key, members, schema, line)?,
            Kind::Bool(_)
            | Kind::Number(_)
            | Kind::String(_)
            | Kind::Array(_)
            | Kind::Object(_) => {
                let kinds = [
                    ("string", "a text"),
                    ("array", "a list"),
                    ("boolean", "true or false"),
                    ("integer", "a whole number"),
                ];
                let wanted = kinds
                    .into_iter()
                    .find(|(kind, _)| allows(kind))
                    .map_or("a mapping of keys to values", |(_, words)| words);
                bail!("line {line}: {key} must be {wanted}");
            }
        };
        if let Some(names) = schema["enum"].as_array().filter(|names| !names.contains(&value)) {
            bail!(
                "line {line}: {key} must be one of {}",
                Vec::from_iter(names.iter().filter_map(Json::as_str)).join(", ")
            );
        }
        Ok(value)
    }

    fn object(
        &mut self,
        name: &str,
        members: &[Member],
        schema: &'a Json,
        line: u32,
    ) -> anyhow::Result<Json> {
        let mut object = Map::new();
        for Member { at, key, value, .. } in members {
            let part = Some(&schema["properties"][key])
                .filter(|part| !part.is_null())
                .unwrap_or_else(|| &schema["additionalProperties"]);
            if !part.is_object() {
                let known = Vec::from_iter(
                    schema["properties"]
                        .as_object()
                        .into_iter()
                        .flat_map(Map::keys)
                        .map(String::as_str),
                );
                let advice = closest(key, known.iter().copied()).map_or_else(
                    || format!("it has {}", known.join(", ")),
                    |near| format!("did you mean {near}?"),
                );
                bail!(
                    "line {}: unknown key {:?} in {name}; {advice}",
                    at.line,
                    format!("{key:.64}")
                );
            }
            let is_item = schema["properties"][key].is_null()
                || name == "settings"
                || name == "dns" && key != "configuration";
            ensure!(
                value.kind != Kind::Null || !is_item,
                "line {}: {key} has no value: remove it, or give one",
                at.line
            );
            let value = self.value(key, value, part)?;
            object.extend((!value.is_null()).then(|| (key.clone(), value)));
        }
        let mut required =
            schema["required"].as_array().into_iter().flatten().filter_map(Json::as_str);
        match required
            .find(|key| !object.contains_key(*key) && !is_nullable(&schema["properties"][key]))
        {
            Some(missing) => bail!("line {line}: {name} needs the key {missing}"),
            None => Ok(object.into()),
        }
    }

    fn referenced(&mut self, key: &str, members: &[Member], line: u32) -> anyhow::Result<Json> {
        let reference = match members {
            [Member { key, value: Node { kind: Kind::String(name), .. }, .. }] if key == "env" => {
                Reference::Variable(name)
            }
            [Member { key, value: Node { kind: Kind::String(name), .. }, .. }] if key == "file" => {
                Reference::File(name)
            }
            _ => bail!("line {line}: {key} must be a text, {{env: NAME}} or {{file: PATH}}"),
        };
        let (Reference::Variable(name) | Reference::File(name)) = reference;
        let is_secret = SECRET_KEYS.contains(&key);
        match (self.resolve)(reference).with_context(|| format!("line {line}"))? {
            Some(text) if !text.trim().is_empty() => {
                Ok(if is_secret { text.trim() } else { &text }.into())
            }
            // A pipeline without access to a secret sets its variable to nothing.
            Some(_) | None if is_secret && matches!(reference, Reference::Variable(_)) => {
                self.unset.push(name.to_owned());
                Ok(Json::Null)
            }
            Some(_) | None => bail!("line {line}: {name} is empty or not set"),
        }
    }
}

/// The schema calls an optional list required.
fn is_nullable(schema: &Json) -> bool {
    schema["type"]
        .as_array()
        .is_some_and(|all| all.contains(&json!("null")) && !all.contains(&json!("string")))
}

/// Returns the document with a reference for each secret, and without fields that have no value.
pub(super) fn printed(response: &ConfigResponse) -> anyhow::Result<Value> {
    let mut json = json!(response.config);
    for path in &response.secrets {
        let words = path
            .iter()
            .filter(|key| *key != "destination")
            .flat_map(|key| key.split(|c: char| !c.is_ascii_alphanumeric()));
        let name =
            Vec::from_iter(words.filter(|word| !word.is_empty())).join("_").to_ascii_uppercase();
        *path.iter().fold(&mut json, |value, key| &mut value[key]) = json!({"env": name});
    }
    for section in ["services", "requestableGroups", "webhooks", "logStreams", "postureProviders"] {
        json.get_mut(section)
            .and_then(Json::as_object_mut)
            .into_iter()
            .flat_map(Map::values_mut)
            .for_each(drop_empty_texts);
    }
    json.get_mut("federatedIdentities")
        .and_then(Json::as_array_mut)
        .into_iter()
        .flatten()
        .for_each(drop_empty_texts);
    Ok(Value::of(&json)?)
}

fn drop_empty_texts(item: &mut Json) {
    if let Some(fields) = item.as_object_mut() {
        fields.retain(|_, value| !value.is_null() && *value != "");
        fields.get_mut("destination").into_iter().for_each(drop_empty_texts);
    }
}

pub(super) fn to_yaml(document: &Value) -> anyhow::Result<String> {
    Ok(format!(
        "# Apply this file with: hydrascale apply -f FILE\n{}",
        serde_saphyr::to_string(document)?
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> anyhow::Result<Resolved> {
        parse(text, &|reference| {
            Ok(match reference {
                Reference::Variable(name) => (name == "TOKEN").then(|| "secret\n".to_owned()),
                Reference::File(name) => Some(format!("text of {name}\n")),
            })
        })
    }

    #[test]
    fn references_are_resolved_and_an_unset_secret_is_left_out() {
        let text = "policy: {file: policy.hujson}\nsettings:\n  node.client_version.minimum: 1.90\n  device_approval: true\n\
            postureProviders:\n  fleet: {secret: {env: TOKEN}}\n  intune: {secret: {env: OTHER}}\n";
        let Resolved { config, unset } = read(text).unwrap();
        let expected = json!({
            "policy": "text of policy.hujson\n",
            "settings": {"device_approval": "true", "node.client_version.minimum": "1.90"},
            "postureProviders": {"fleet": {"secret": "secret"}, "intune": {}},
        });
        assert_eq!((json!(config), unset), (expected, vec!["OTHER".to_owned()]));
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (text, message) in [
            ("", "the file is empty"),
            ("# only a comment\n", "the file is empty"),
            (
                "policy: x\nservcies: {}\n",
                "line 2: unknown key \"servcies\" in the file; did you mean services?",
            ),
            (
                "services:\n  svc:web:\n    prots: []\n",
                "line 3: unknown key \"prots\" in svc:web; did you mean ports?",
            ),
            (
                "settings:\n  node.expirey: 1d\n",
                "line 2: unknown key \"node.expirey\" in settings; did you mean node.expiry?",
            ),
            ("services:\n  svc:web:\n    ports: tcp:443\n", "line 3: ports must be a list"),
            ("dns:\n  records:\n    - name: a.example\n", "line 3: records needs the key value"),
            ("logStreams:\n  siem: {records: all}\n", "line 2: records must be one of audit"),
            ("policy: {env: OTHER}\n", "line 1: OTHER is empty or not set"),
            ("policy: x\nwebhooks:\n", "line 2: the section webhooks has no value"),
            ("policy: x\npolicy: y\n", "is set twice"),
        ] {
            let error = format!("{:#}", read(text).err().unwrap());
            assert!(error.contains(message), "{text}: {error}");
        }
    }

    #[test]
    fn a_printed_policy_reads_back_unchanged() {
        for policy in ["{}", "{\n\t// a: b # c\n}\n", "  {\r\n} \n\n", "{\"é\": [\n\n]}", "\n{\n}"]
        {
            let config =
                TailnetConfig { policy: Some(policy.to_owned()), ..TailnetConfig::default() };
            let text = to_yaml(
                &printed(&ConfigResponse { config, secrets: Vec::new(), unreadable: Vec::new() })
                    .unwrap(),
            )
            .unwrap();
            assert_eq!(read(&text).unwrap().config.policy.as_deref(), Some(policy), "{text}");
        }
    }
}
