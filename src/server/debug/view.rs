//! Input of a page, and the limits of its output.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use hydrascale_config::Config;
use hydrascale_netmap::NetmapInput;
use hydrascale_state::{Node, State};
use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

/// Maximum size of a page about all nodes. Rules can grow with the square of their number.
const PAGE_BYTES_MAX: usize = 32 << 20;
/// Maximum time to render such a page.
const PAGE_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) type Failure = (StatusCode, String);
pub(super) type Rendered = Result<Response, Failure>;

/// Query or form that selects a node by id, name or address.
#[derive(Deserialize)]
pub(super) struct Selection {
    #[serde(default)]
    node: String,
}

impl Selection {
    /// Returns the node; `None` if the request selects none.
    pub(super) fn find<'a>(&self, state: &'a State) -> Result<Option<&'a Arc<Node>>, Failure> {
        let text = self.node.trim();
        let node = match (text.parse(), text.parse()) {
            _ if text.is_empty() => return Ok(None),
            (Ok(id), _) => state.node(id),
            (_, Ok(address)) => state.node_by_ip(address),
            _ => state
                .node_by_given_name(text)
                .or_else(|| state.nodes().find(|node| node.hostname == text)),
        };
        let unknown = "there is no node with this id, name or address\n";
        node.map(Some).ok_or_else(|| (StatusCode::NOT_FOUND, unknown.to_owned()))
    }
}

/// State and request from which a page is rendered.
pub(super) struct View {
    pub(super) input: Arc<NetmapInput>,
    pub(super) config: Arc<Config>,
    pub(super) now: Timestamp,
    pub(super) selection: Selection,
    pub(super) wants_json: bool,
    pub(super) started: Instant,
}

impl View {
    /// Concatenates the texts of all nodes, or returns the text of the selected node.
    pub(super) fn for_nodes(
        &self,
        mut render: impl FnMut(&Node) -> serde_json::Result<String>,
    ) -> Result<String, Failure> {
        if let Some(node) = self.selection.find(&self.input.state)? {
            return render(node).map_err(failed);
        }
        let mut text = String::new();
        for node in self.input.state.nodes() {
            text += &render(node).map_err(failed)?;
            if text.len() > PAGE_BYTES_MAX || self.started.elapsed() > PAGE_TIME_MAX {
                return Err(needs_node("this page is too large for all nodes"));
            }
        }
        Ok(text)
    }

    /// Renders a JSON object with one line for each node.
    pub(super) fn object<T: Serialize>(&self, entry: impl Fn(&Node) -> (String, T)) -> Rendered {
        let entries = self.for_nodes(|node| {
            let (key, value) = entry(node);
            Ok(format!("\n  {}: {},", Value::from(key), serde_json::to_string(&value)?))
        })?;
        Ok(json(format!("{{{}\n}}\n", entries.trim_end_matches(','))))
    }

    /// Returns the form that the request accepts.
    pub(super) fn either(&self, value: &Value, text: String) -> Response {
        if self.wants_json { pretty(value) } else { text.into_response() }
    }
}

pub(super) fn pretty(value: &Value) -> Response {
    json(format!("{value:#}\n"))
}

pub(super) fn json(text: impl Into<Body>) -> Response {
    ([(CONTENT_TYPE, "application/json")], text.into()).into_response()
}

pub(super) fn needs_node(reason: &str) -> Failure {
    (StatusCode::BAD_REQUEST, format!("{reason}: add ?node= with an id, name or address\n"))
}

pub(super) fn failed(error: impl Display) -> Failure {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot render the page: {error}\n"))
}
