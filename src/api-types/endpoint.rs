//! Declaration of an endpoint.

pub(crate) mod call;
pub(crate) mod permission;

use std::any::TypeId;
use std::fmt::Display;
use std::marker::PhantomData;

use hydrascale_state::rights::Area::{Cluster, Secrets, Settings};
use hydrascale_state::rights::Rights;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa::openapi::{RefOr, Schema};

use crate::Permission::{Operate, Write};
use crate::parameter::{Parameter, Place};
use crate::{Call, Permission};

/// Start of the paths of API v1.
pub const V1: &str = "/api/v1";
/// Start of the paths of API v2.
pub const V2: &str = "/api/v2";

/// Default for [`Route::body_bytes_max`]; the largest legitimate body is a list of routes or tags.
const BODY_BYTES_MAX: usize = 256 * 1024;

/// Route with the types of its bodies, and the number of placeholders in its path.
pub struct Endpoint<Request, Response, const PLACEHOLDERS: usize = 0> {
    pub route: Route,
    bodies: PhantomData<fn(Request) -> Response>,
}

/// All properties of an endpoint except its types.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// [`V1`] or [`V2`].
    pub prefix: &'static str,
    pub method: Method,
    /// Path after the prefix, with placeholders such as `{id}`.
    pub path: &'static str,
    pub permission: Permission,
    /// Action in the audit log.
    pub action: &'static str,
    /// Wording of the action in the console. Of the endpoints that share an action, one has it.
    pub sentence: Option<Sentence>,
    pub parameters: &'static [Parameter],
    /// Maximum size of the body of a request.
    pub body_bytes_max: usize,
    /// True if an absent body must not count as `{}`, because that would delete settings.
    pub requires_body: bool,
    /// HTTP status of a successful response.
    pub status: u16,
    pub openapi: Option<Operation>,
    /// Method of `headscale.v1.HeadscaleService`.
    pub grpc: Option<&'static str>,
    /// Part of the request that the state machine validates, such as `body.tags`. A refusal of an
    /// invalid value names it, because the state machine does not know the names in the APIs.
    pub validated_field: Option<&'static str>,
    /// True if it accepts a key that is limited to users or tags. `{id}` is then the id of a node,
    /// which the server checks before the handler; the handler checks everything else.
    pub is_for_limited_keys: bool,
    /// True if it evaluates a policy or reads the whole state. Few of these run at once per caller.
    pub is_expensive: bool,
    /// True if it sends a request to a server that the caller names, before it proposes.
    pub calls_out: bool,
    /// True if it reads the local state by default, because it must work without a leader.
    pub works_without_leader: bool,
    /// True if it needs the rights of an operator, but concerns one tailnet. An additional tailnet
    /// has no other route that needs these rights.
    pub is_in_every_tailnet: bool,
    /// Additional rights with which a dry run includes the response; `None` if it never does. The response
    /// must have no secret, no random value and not the current time, because the fingerprint covers it.
    pub dry_run_response: Option<Rights>,
    pub is_deprecated: bool,
}

/// Wording of an audit record: "ann approved node 7", or "ann tried to approve node 7".
#[derive(Clone, Copy, Debug)]
pub struct Sentence {
    /// Past tense of the first word of `phrase`, such as `approved`.
    pub past: &'static str,
    /// Phrase in the infinitive, in which `%` stands for the target, such as `approve %`.
    pub phrase: &'static str,
}

/// Entry in the OpenAPI document.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// headscale's name if headscale has the route, so that generated clients keep their methods.
    pub id: &'static str,
    pub summary: &'static str,
    pub request: fn() -> Option<BodySchema>,
    pub response: fn() -> Option<BodySchema>,
}

/// Schema of a JSON body.
pub struct BodySchema {
    pub body: RefOr<Schema>,
    /// Schemas to which it refers, by name.
    pub parts: Vec<(String, RefOr<Schema>)>,
}

impl BodySchema {
    /// Returns the schema of a type; `None` for [`NoBody`] and [`File`].
    pub fn of<T: ToSchema + 'static>() -> Option<Self> {
        if [TypeId::of::<NoBody>(), TypeId::of::<File>()].contains(&TypeId::of::<T>()) {
            return None;
        }
        let body = T::schema();
        let mut parts = Vec::new();
        T::schemas(&mut parts);
        Some(Self { body, parts })
    }
}

/// Request whose body the server ignores.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ToSchema)]
pub struct NoBody;

/// Body that is not a JSON value of a fixed form.
#[derive(Clone, Copy, Debug, ToSchema)]
pub struct File;

/// HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Patch,
    Delete,
}

impl Method {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }
}

impl<Request, Response, const PLACEHOLDERS: usize> Endpoint<Request, Response, PLACEHOLDERS> {
    pub(crate) const fn v1(
        method: Method,
        path: &'static str,
        permission: Permission,
        action: &'static str,
    ) -> Self {
        assert!(
            count_placeholders(path.as_bytes()) == PLACEHOLDERS,
            "the type must state the number of placeholders in the path"
        );
        let route = Route {
            prefix: V1,
            method,
            path,
            permission,
            action,
            sentence: None,
            parameters: &[],
            body_bytes_max: BODY_BYTES_MAX,
            requires_body: false,
            status: 200,
            openapi: None,
            grpc: None,
            validated_field: None,
            is_for_limited_keys: false,
            is_expensive: false,
            calls_out: false,
            works_without_leader: false,
            is_in_every_tailnet: false,
            dry_run_response: None,
            is_deprecated: false,
        };
        let bodies = PhantomData;
        Self { route, bodies }
    }

    pub(crate) const fn v2(
        method: Method,
        path: &'static str,
        permission: Permission,
        action: &'static str,
    ) -> Self {
        let mut endpoint = Self::v1(method, path, permission, action);
        endpoint.route.prefix = V2;
        endpoint
    }

    pub(crate) const fn openapi(mut self, id: &'static str, summary: &'static str) -> Self
    where
        Request: ToSchema + 'static,
        Response: ToSchema + 'static,
    {
        self.route.openapi = Some(Operation {
            id,
            summary,
            request: BodySchema::of::<Request>,
            response: BodySchema::of::<Response>,
        });
        self
    }

    pub(crate) const fn sentence(mut self, past: &'static str, phrase: &'static str) -> Self {
        self.route.sentence = Some(Sentence { past, phrase });
        self
    }

    pub(crate) const fn status(mut self, status: u16) -> Self {
        self.route.status = status;
        self
    }

    pub(crate) const fn grpc(mut self, method: &'static str) -> Self {
        self.route.grpc = Some(method);
        self
    }

    pub(crate) const fn parameters(mut self, parameters: &'static [Parameter]) -> Self {
        self.route.parameters = parameters;
        self
    }

    pub(crate) const fn body_bytes_max(mut self, bytes: usize) -> Self {
        self.route.body_bytes_max = bytes;
        self
    }

    pub(crate) const fn requires_body(mut self) -> Self {
        self.route.requires_body = true;
        self
    }

    pub(crate) const fn validated_field(mut self, field: &'static str) -> Self {
        self.route.validated_field = Some(field);
        self
    }

    pub(crate) const fn for_limited_keys(mut self) -> Self {
        self.route.is_for_limited_keys = true;
        self
    }

    pub(crate) const fn expensive(mut self) -> Self {
        self.route.is_expensive = true;
        self
    }

    pub(crate) const fn calls_out(mut self) -> Self {
        self.route.calls_out = true;
        self
    }

    pub(crate) const fn without_leader(mut self) -> Self {
        self.route.works_without_leader = true;
        self
    }

    pub(crate) const fn in_every_tailnet(mut self) -> Self {
        self.route.is_in_every_tailnet = true;
        self
    }

    pub(crate) const fn with_dry_run_response(self) -> Self {
        self.with_dry_run_response_for(Rights::NONE)
    }

    pub(crate) const fn with_dry_run_response_for(mut self, rights: Rights) -> Self {
        self.route.dry_run_response = Some(rights);
        self
    }

    pub(crate) const fn deprecated(mut self) -> Self {
        self.route.is_deprecated = true;
        self
    }

    /// Starts a request with these values for the placeholders of the path.
    pub fn call(&self, values: [&dyn Display; PLACEHOLDERS]) -> Call<Request, Response> {
        Call::new(&self.route, &values)
    }
}

const fn count_placeholders(path: &[u8]) -> usize {
    match path {
        [] => 0,
        [b'{', rest @ ..] => 1 + count_placeholders(rest),
        [_, rest @ ..] => count_placeholders(rest),
    }
}

impl Route {
    /// Returns true if the route changes a tailnet, and does so only with commands.
    pub const fn supports_dry_run(&self) -> bool {
        let is_of_cluster = matches!(self.permission, Write(Cluster | Secrets));
        // An additional tailnet deletes itself with a command of the first tailnet.
        let is_outside_log = matches!(self.permission, Operate(area) if !matches!(area, Settings));
        self.permission.has_effect()
            && !is_of_cluster
            && !is_outside_log
            && !matches!(self.method, Method::Get)
    }

    /// Returns the prefix and the path, in which `values` replace the placeholders in order.
    pub fn fill(&self, values: impl IntoIterator<Item = String>) -> String {
        let mut values = values.into_iter();
        let segments = self.path.split('/').map(|segment| {
            let value = segment.starts_with('{').then(|| values.next());
            value.flatten().unwrap_or_else(|| segment.to_owned())
        });
        format!("{}{}", self.prefix, segments.collect::<Vec<_>>().join("/"))
    }

    /// Returns the names of the parameters in a part of the request.
    pub fn parameter_names(&self, place: Place) -> impl Iterator<Item = &'static str> + use<> {
        let found = self.parameters.iter().filter(move |parameter| parameter.place == place);
        found.map(|parameter| parameter.name)
    }
}
