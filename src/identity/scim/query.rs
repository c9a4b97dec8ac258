//! Parameters of reads: filter, page and selection of attributes (RFC 7644, section 3.4.2).

use axum::http::StatusCode;
use axum::response::Response;
use scim_v2::filter::PatchPath;
use serde::Serialize;
use serde_json::value::to_raw_value;
use serde_json::{Map, Value};

use super::error::{ScimError, respond};
use super::filter::{Filter, check_length, items};
use super::limits::PAGE_SIZE_MAX;
use super::schema::{ResourceType, member};

/// Names of attributes, outermost first.
type Path = Vec<&'static str>;

#[derive(Debug)]
pub(super) struct Query {
    pub(super) filter: Option<Filter>,
    /// Position of the first result, from 1.
    start: usize,
    count: usize,
    included: Option<Vec<Path>>,
    excluded: Vec<Path>,
}

impl Query {
    /// Parses a query string, or the body of a search.
    pub(super) fn parse(
        resource: ResourceType,
        params: &Map<String, Value>,
    ) -> Result<Self, ScimError> {
        let number = |name| {
            let parsed = text(params, name)
                .map(|raw| raw.parse::<isize>())
                .transpose()
                .map_err(|_| ScimError::Value(format!("{name} must be an integer")));
            parsed.map(|number| number.map(|number| number.max(0).unsigned_abs()))
        };
        let list = |name| text(params, name).map(|raw| paths(resource, name, &raw));
        let filter = text(params, "filter").map(|raw| Filter::parse(resource, &raw));
        Ok(Self {
            filter: filter.transpose()?,
            start: number("startIndex")?.unwrap_or(1).max(1),
            count: number("count")?.unwrap_or(PAGE_SIZE_MAX).min(PAGE_SIZE_MAX),
            included: list("attributes").transpose()?,
            excluded: list("excludedAttributes").transpose()?.unwrap_or_default(),
        })
    }

    /// Returns the text that the attribute has in every result.
    pub(super) fn required(&self, attribute: &str) -> Option<&str> {
        self.filter.as_ref()?.required(attribute)?.as_str()
    }

    /// Returns true if the request names the attributes that it wants.
    pub(super) const fn names_attributes(&self) -> bool {
        self.included.is_some()
    }

    /// Returns true if the attribute, or a part of it, belongs into the response.
    pub(super) fn wants(&self, path: &[&str]) -> bool {
        let overlaps = |other: &Path| other.starts_with(path) || path.starts_with(other);
        let mut included = self.included.iter();
        matches!(path, ["id" | "schemas"])
            || (included.all(|paths| paths.iter().any(overlaps))
                && !self.excluded.iter().any(|other| other == path))
    }

    /// Returns the wanted attributes of a resource.
    pub(super) fn select(&self, mut resource: Value) -> Value {
        self.retain(&mut resource, &[]);
        resource
    }

    fn retain(&self, value: &mut Value, parent: &[&str]) {
        if let Value::Array(items) = value {
            items.iter_mut().for_each(|item| self.retain(item, parent));
        } else if let Value::Object(object) = value {
            object.retain(|name, value| {
                let path = [parent, &[name.as_str()]].concat();
                self.retain(value, &path);
                self.wants(&path)
            });
        }
    }

    /// Returns the requested page of `matches`. Only one resource is a JSON tree at a time.
    pub(super) fn page<T>(&self, matches: Vec<T>, render: impl Fn(T) -> Value) -> Response {
        let total = matches.len();
        let page = matches.into_iter().skip(self.start - 1).take(self.count);
        let encode = |row| to_raw_value(&self.select(render(row))).expect("a value is valid JSON");
        list(total, self.start, &page.map(encode).collect::<Vec<_>>())
    }
}

/// Returns a `ListResponse`.
pub(super) fn list(
    total_results: usize,
    start_index: usize,
    resources: &[impl Serialize],
) -> Response {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct List<T> {
        schemas: [&'static str; 1],
        total_results: usize,
        start_index: usize,
        items_per_page: usize,
        #[serde(rename = "Resources")]
        resources: T,
    }
    let list = List {
        schemas: ["urn:ietf:params:scim:api:messages:2.0:ListResponse"],
        total_results,
        start_index,
        items_per_page: resources.len(),
        resources,
    };
    respond(StatusCode::OK, &list)
}

/// Returns a parameter as it is written in a query string; an empty one counts as absent.
fn text(params: &Map<String, Value>, name: &str) -> Option<String> {
    let value = member(params, name).filter(|value| !value.is_null())?;
    let plain = |json: &Value| json.as_str().map_or_else(|| json.to_string(), str::to_owned);
    let parts: Vec<String> = items(value).iter().map(plain).collect();
    Some(parts.join(",")).filter(|text| !text.is_empty())
}

fn paths(resource: ResourceType, name: &str, list: &str) -> Result<Vec<Path>, ScimError> {
    check_length(name, list)?;
    let resolve = |text: &str| match text.trim().parse().ok()? {
        PatchPath::Attr(path) => resource.resolve(&path),
        PatchPath::Value(_) => None,
    };
    let known = list.split(',').filter_map(resolve);
    Ok(known.map(|steps| steps.iter().map(|step| step.name).collect()).collect())
}
