//! Parameters of a route in its path, its query and its headers.

/// Parameter as the OpenAPI document describes it.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    pub place: Place,
    pub name: &'static str,
    pub kind: Kind,
    pub description: &'static str,
    pub is_required: bool,
}

/// Part of the request that contains a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Place {
    Path,
    Query,
    Header,
}

/// Type of a parameter.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Text,
    Id,
    Flag,
    DateTime,
    Count,
    OneOf(&'static [&'static str]),
}

/// Describes the next placeholder of the path. `name` is its name in OpenAPI and gRPC, which is
/// headscale's and may differ from the placeholder.
pub(crate) const fn path(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { place: Place::Path, ..query(name, kind, description).required() }
}

pub(crate) const fn query(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { place: Place::Query, name, kind, description, is_required: false }
}

pub(crate) const fn header(name: &'static str, kind: Kind, description: &'static str) -> Parameter {
    Parameter { place: Place::Header, ..query(name, kind, description) }
}

impl Parameter {
    pub(crate) const fn required(mut self) -> Self {
        self.is_required = true;
        self
    }
}

/// Parameter of lists whose default form must stay that of headscale.
pub(crate) const DETAILS: Parameter =
    query("details", Kind::Flag, "Include the creator of each key.");
