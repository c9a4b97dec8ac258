//! The document as a web page.

use std::collections::BTreeSet;

use hydrascale_pages::Page;
use serde_json::Value;

use super::operation::ERRORS;

pub(super) fn page(document: &Value) -> Page {
    let common = members(&document["components"]["parameters"]);
    let mut page = Page::new(text(&document["info"]["title"]))
        .text(text(&document["info"]["description"]))
        .link("OpenAPI 3.1 as JSON", "openapi.json")
        .link("OpenAPI 3.1 as YAML", "openapi.yaml")
        .text("A question mark follows optional names. Every GET has these parameters:")
        .command(parameters(common.map(|(_, parameter)| parameter)));
    let mut shown = BTreeSet::new();
    for (path, methods) in members(&document["paths"]) {
        for (method, operation) in members(methods) {
            page = page.heading(format!("{} {path}", method.to_uppercase()));
            page = describe(page, document, operation, &mut shown);
        }
    }
    page = page.heading("Errors").text("The body is a Problem.");
    for (status, _, description) in ERRORS {
        page = page.text(format!("{status}: {description}"));
    }
    for (name, schema) in members(&document["components"]["schemas"]) {
        if !shown.contains(name) {
            page = page.heading(name).command(fields(schema));
        }
    }
    page
}

/// Adds an operation to the page, and the names of its bodies to `shown`.
fn describe(
    mut page: Page,
    document: &Value,
    operation: &Value,
    shown: &mut BTreeSet<String>,
) -> Page {
    let [id, summary, description] =
        ["operationId", "summary", "description"].map(|name| text(&operation[name]));
    page = page.text(format!("{id}: {summary}. {description}"));
    let own = parameters(
        items(&operation["parameters"]).filter(|parameter| parameter["name"].is_string()),
    );
    if !own.is_empty() {
        page = page.command(own);
    }
    for (label, body) in
        [("Request", &operation["requestBody"]), ("Response", &operation["responses"]["200"])]
    {
        let Some((_, content)) = members(&body["content"]).next() else {
            continue;
        };
        let name = type_name(&content["schema"]);
        if let Some(schema) = document["components"]["schemas"].get(&name) {
            page = page.command(format!("{label} {}", fields(schema)));
            shown.insert(name);
        }
    }
    page
}

fn parameters<'a>(all: impl Iterator<Item = &'a Value>) -> String {
    all.map(|parameter| {
        let name = format!("{}.{}", text(&parameter["in"]), text(&parameter["name"]));
        line(&name, parameter["required"] == true, &parameter["schema"], &parameter["description"])
    })
    .collect()
}

fn fields(schema: &Value) -> String {
    if schema["type"] != "object" {
        return type_name(schema);
    }
    let lines = members(&schema["properties"]).map(|(name, field)| {
        let is_required = items(&schema["required"]).any(|required| required == name);
        line(&format!("  {name}"), is_required, field, &field["description"])
    });
    format!("{{\n{}}}", lines.collect::<String>())
}

fn line(name: &str, is_required: bool, schema: &Value, description: &Value) -> String {
    let mark = if is_required { "" } else { "?" };
    let comment = match text(description) {
        "" => String::new(),
        words => format!("  // {}", words.replace('\n', " ")),
    };
    format!("{name}{mark}: {}{comment}\n", type_name(schema))
}

fn type_name(schema: &Value) -> String {
    if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
        return name.to_owned();
    }
    if let Some(item) = schema.get("items") {
        return format!("[{}]", type_name(item));
    }
    let choices = items(&schema["oneOf"])
        .map(type_name)
        .chain(items(&schema["enum"]).map(Value::to_string))
        .chain(items(&schema["type"]).map(|name| text(name).to_owned()));
    let single = schema["format"].as_str().or_else(|| schema["type"].as_str());
    choices
        .reduce(|all, next| format!("{all} | {next}"))
        .unwrap_or_else(|| single.unwrap_or("any").to_owned())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
