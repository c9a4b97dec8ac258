//! A sample of each command and each API request, completed with the other fields of its schema.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use data_encoding::BASE64;
use hydrascale_generator::{Generator, inner, reflect};
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Command, outcome};
use hydrascale_state::{ApplyContext, State};
use prost_reflect::{FieldDescriptor, Kind, MethodDescriptor};
use serde_json::{Value, json};

use crate::protocols::GRPC_SERVICE;
use crate::replica::Replica;
use crate::script::{self, Action, Block, Role, Step, decode};

/// Valid requests; a test of the API makes sure that each endpoint has one.
const REQUESTS: &str = "../../src/api/tests/least_privilege/requests.txt";
/// Number of generated commands after which a refused sample has to do.
const ATTEMPTS_MAX: usize = 30;

/// Returns the script with all subjects, in the order in which the blocks run.
pub(crate) fn complete_script() -> Vec<Block> {
    let mut blocks = script::blocks();
    Replica::run_after_setup(async |mut replica| {
        blocks.extend(hydrascale_generator::ALL.iter().map(|name| command(name, &replica)));
        blocks.extend(requests(&mut replica).await);
    });
    blocks.extend(GRPC_SERVICE.methods().map(|method| grpc_call(&method)));
    blocks.sort_by_key(|block| block.role);
    blocks
}

/// Returns a command of the simulation's generator, after the commands that it needs.
fn command(name: &str, replica: &Replica) -> Block {
    let mut generator = Generator::steady(1);
    let mut state = State::clone(&replica.cluster.state());
    let now = replica.control.now();
    let mut steps = Vec::new();
    let mut sample =
        reflect::empty_ops(FEATURE_LEVELS.max).into_iter().find(|op| op.name() == name);
    for _ in 0..ATTEMPTS_MAX {
        let op = generator.next_of(name, &state, now);
        let index = replica.cluster.applied_index() + steps.len() as u64 + 1;
        let context = ApplyContext { index, now, level: FEATURE_LEVELS.max };
        let applied = state.apply(&context, &Command { op: Some(op.clone()) });
        let result = applied.expect("the command is known").outcome.result;
        let is_accepted = !matches!(result, Some(outcome::Result::Refusal(_)));
        if op.name() == name || inner(&op).any(|wrapped| wrapped.name() == name) {
            sample = Some(op);
            if is_accepted {
                break;
            }
        } else if is_accepted {
            steps.push(Step { complete: Value::Null, ..command_step(&op) });
        }
    }
    steps.push(command_step(&sample.expect("each command has an empty message")));
    Block::new("command", Role::Subject, steps)
}

fn command_step(op: &Op) -> Step {
    let message = reflect::to_message(op);
    let (field, _) = message.fields().next().expect("a command has an operation");
    let name = field.json_name();
    let value = json!(message)[name].take();
    let label = inner(op)
        .next()
        .map_or_else(|| name.to_owned(), |first| format!("{name} {}", first.name()));
    let mut step = Step::new(&label, Action::Command(name.to_owned()), value);
    complete_field(&mut step.complete, &field);
    step
}

/// Returns a call with all lists and strings of a gRPC method, in which each ID is 1.
fn grpc_call(method: &MethodDescriptor) -> Block {
    let mut value = json!({});
    let input = method.input();
    for field in input.fields() {
        if field.is_list() || matches!(field.kind(), Kind::String | Kind::Uint64) {
            complete_field(&mut value[field.json_name()], &field);
        }
    }
    let step = Step::new(method.name(), Action::Grpc(method.name().to_owned()), value);
    Block::new("grpc", Role::Subject, vec![step])
}

/// Adds all lists and strings that the value of a protobuf field lacks.
fn complete_field(value: &mut Value, field: &FieldDescriptor) {
    assert!(!field.is_map(), "the search cannot grow the map {}", field.full_name());
    let value = if field.is_list() { first_element(value) } else { value };
    let kind = field.kind();
    if let Kind::Message(message) = kind {
        let is_command = message == reflect::descriptor();
        if value.is_null() {
            *value = if is_command { json!({ "tick": {} }) } else { json!({}) };
        }
        for field in message.fields() {
            let can_grow = field.is_list()
                || matches!(field.kind(), Kind::Message(_) | Kind::String | Kind::Bytes);
            if can_grow && (!is_command || value.get(field.json_name()).is_some()) {
                complete_field(&mut value[field.json_name()], &field);
            }
        }
    } else if value.is_null() && matches!(kind, Kind::Bytes) {
        // Most fields of this kind are keys or hashes.
        *value = BASE64.encode(&[1; 32]).into();
    } else if value.is_null() {
        let is_text = matches!(kind, Kind::String);
        *value = if is_text { text_for(field.json_name()) } else { json!(1) };
    }
}

/// Returns the sample requests, and fails unless they include each operation of OpenAPI.
async fn requests(replica: &mut Replica) -> Vec<Block> {
    let mut steps: Vec<Step> = Vec::new();
    for line in [REQUESTS, "samples/requests.txt"].into_iter().flat_map(script::lines) {
        let mut step = Step::parse(line.split(" => ").next().unwrap_or_default());
        while steps.iter().any(|other| other.name == step.name) {
            step.name.push('\'');
        }
        steps.push(step);
    }
    let mut completed = Vec::new();
    for version in ["v1", "v2"] {
        let get = Step::parse(&format!("GET {version}/openapi.json"));
        let bytes = replica.perform(&get, 0).await.0.expect("the document is served");
        let document: Value = decode(&String::from_utf8_lossy(&bytes));
        // Literal segments sort before parameters, so the most specific path comes first.
        for (template, operations) in members(&document["paths"]) {
            for (method, operation) in members(operations) {
                let before = completed.len();
                for mut step in steps.extract_if(.., |step| bind(step, method, template)) {
                    step.complete = complete_request(&step.value, operation, &document);
                    completed.push(step);
                }
                assert!(
                    completed.len() > before,
                    "add a request for {method} {template} to {REQUESTS}"
                );
            }
        }
    }
    completed
        .into_iter()
        .chain(steps)
        .map(|step| Block::new("request", Role::Subject, vec![step]))
        .collect()
}

/// Moves the parameters in the path of a request into its value, if it matches the template.
fn bind(step: &mut Step, wanted: &str, template: &str) -> bool {
    let Action::Request { method, path, .. } = &mut step.action else { return false };
    let has_same_length = path.split('/').count() == template.split('/').count();
    if !has_same_length || !method.eq_ignore_ascii_case(wanted) {
        return false;
    }
    let mut parameters = json!({});
    for (given, declared) in path.split('/').zip(template.split('/')) {
        if declared.starts_with('{') {
            parameters[declared.trim_matches(['{', '}'])] = given.into();
        } else if given != declared {
            return false;
        }
    }
    step.value["path"] = parameters;
    template.clone_into(path);
    true
}

fn complete_request(sample: &Value, operation: &Value, document: &Value) -> Value {
    let mut value = sample.clone();
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        if let Some((place, name)) = parameter["in"].as_str().zip(parameter["name"].as_str()) {
            complete_json(&mut value[place][name], name, &parameter["schema"], document);
        }
    }
    for (_, content) in members(&operation["requestBody"]["content"]) {
        complete_json(&mut value["body"], "body", &content["schema"], document);
    }
    value
}

/// Adds all fields of a JSON schema that the value of the field `name` lacks.
fn complete_json(value: &mut Value, name: &str, schema: &Value, document: &Value) {
    let target = schema["$ref"].as_str().and_then(|target| document.pointer(&target[1..]));
    let parts = ["allOf", "oneOf", "anyOf"].into_iter().filter_map(|key| schema[key].as_array());
    for part in parts.flatten().chain(target) {
        complete_json(value, name, part, document);
    }
    let types = schema["type"].to_string();
    if types.contains("array") && (value.is_null() || value.is_array()) {
        complete_json(first_element(value), name, &schema["items"], document);
    } else if types.contains("object") && (value.is_null() || value.is_object()) {
        for (name, schema) in members(&schema["properties"]) {
            complete_json(&mut value[name], name, schema, document);
        }
        if let Some(entry) = schema.get("additionalProperties").filter(|entry| entry.is_object()) {
            complete_json(&mut value["a0.example"], name, entry, document);
        }
    } else if value.is_null() {
        *value = match schema["enum"].get(0) {
            Some(first) if !first.is_null() => first.clone(),
            _ if types.contains("boolean") => json!(false),
            _ if types.contains("integer") || types.contains("number") => json!(1),
            _ if schema["type"] == "null" => Value::Null,
            _ if schema["format"] == "date-time" => json!("2023-12-01T00:00:00Z"),
            _ => text_for(name),
        };
    }
}

/// Returns a plausible value for a field.
fn text_for(field: &str) -> Value {
    static TEXTS: LazyLock<BTreeMap<String, String>> =
        LazyLock::new(|| decode(&script::read("samples/fields.json")));
    TEXTS.get(field).map_or("abc0", String::as_str).into()
}

fn first_element(list: &mut Value) -> &mut Value {
    if list.get(0).is_none() {
        *list = json!([null]);
    }
    &mut list[0]
}

pub(crate) fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
