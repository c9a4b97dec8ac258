//! Request of a client to an endpoint.

use std::fmt::{Display, Write as _};
use std::marker::PhantomData;

use crate::dry_run::{DRY_RUN, DryRun};
use crate::parameter::Place;
use crate::{Method, Route};

/// Method and URI of a request, with the types of its bodies. The client sends it.
#[must_use]
pub struct Call<Request, Response> {
    route: Route,
    uri: String,
    bodies: PhantomData<fn(Request) -> Response>,
}

impl<Request, Response> Call<Request, Response> {
    pub(crate) fn new(route: &Route, values: &[&dyn Display]) -> Self {
        Self { route: *route, uri: route.fill(values.iter().map(escape)), bodies: PhantomData }
    }

    /// Adds a parameter that the endpoint declares to the query.
    pub fn query(self, name: &str, value: impl Display) -> Self {
        debug_assert!(
            self.route.parameter_names(Place::Query).any(|declared| declared == name),
            "{} has no parameter {name}",
            self.route.path
        );
        self.append(name, &escape(value))
    }

    /// Like [`Self::query`], if there is a value.
    pub fn optional_query(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Asks for the local state of the replica, which needs no leader.
    pub fn stale(self) -> Self {
        self.append("consistency", "stale")
    }

    /// Returns the dry run of this request.
    pub fn dry_run(&self) -> Call<Request, DryRun> {
        let mut uri = self.uri.clone();
        uri.insert_str(self.route.prefix.len(), DRY_RUN);
        Call { route: self.route, uri, bodies: PhantomData }
    }

    fn append(mut self, name: &str, value: &str) -> Self {
        let separator = if self.uri.contains('?') { '&' } else { '?' };
        self.uri = format!("{}{separator}{name}={value}", self.uri);
        self
    }

    pub const fn route(&self) -> &Route {
        &self.route
    }

    pub const fn method(&self) -> Method {
        self.route.method
    }

    /// Returns the path and the query, such as `/api/v1/node?user=ann`.
    pub fn uri(&self) -> &str {
        &self.uri
    }
}

/// Percent-encodes a value for a path or query.
fn escape(value: impl Display) -> String {
    let mut escaped = String::new();
    for byte in value.to_string().bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~') {
            escaped.push(char::from(byte));
        } else {
            let _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use crate::{nodes, v2};

    #[test]
    fn values_are_escaped_in_the_path_and_in_the_query() {
        let rename = nodes::RENAME_NODE.call([&7, &"a b/ü@x.y"]);
        assert_eq!(rename.uri(), "/api/v1/node/7/rename/a%20b%2F%C3%BC%40x.y");
        let list = nodes::LIST_NODES.call([]).query("user", "a&b").stale();
        assert_eq!(list.uri(), "/api/v1/node?user=a%26b&consistency=stale");
        let keys = v2::keys::LIST_KEYS.call([&"-"]);
        assert_eq!(keys.uri(), "/api/v2/tailnet/-/keys");
        assert_eq!(nodes::DELETE_NODE.call([&7]).dry_run().uri(), "/api/v1/dry-run/node/7");
    }
}
