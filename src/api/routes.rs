//! Binding of endpoints to their handlers. It is the only way to serve an authenticated route, so
//! every such route has a permission, and a handler whose bodies have other types does not compile.

use std::sync::LazyLock;

use axum::extract::{Path, Query, Request, State as AxumState};
use axum::handler::Handler;
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use axum::{Extension, Json, Router};
use hydrascale_api_types::{Endpoint, File, Method, NoBody, Route};

use super::body::{FileBody, JsonBody, Params, RequiredJsonBody};
use super::error::{self, ApiError};
use super::state::{ApiState, ReadState};
use super::{v1_routes, v2};

/// Routes of both APIs, in the order in which they were added.
pub(super) static SERVED: LazyLock<Vec<Route>> =
    LazyLock::new(|| [v1_routes().routes, v2::routes().routes].concat());

/// Endpoints with their handlers.
#[derive(Default)]
#[must_use]
pub(super) struct Routes {
    router: Router<ApiState>,
    routes: Vec<Route>,
}

impl Routes {
    pub(super) fn serve<In, Out, const N: usize, H, Marker: 'static, Arguments>(
        mut self,
        Endpoint { route, .. }: Endpoint<In, Out, N>,
        handler: H,
    ) -> Self
    where
        H: Handler<Marker, ApiState> + Serves<In, Out, Arguments>,
    {
        let method = match route.method {
            Method::Get => MethodFilter::GET,
            Method::Post => MethodFilter::POST,
            Method::Put => MethodFilter::PUT,
            Method::Patch => MethodFilter::PATCH,
            Method::Delete => MethodFilter::DELETE,
        };
        self.router = self.router.route(route.path, on(method, handler));
        self.routes.push(route);
        self
    }

    pub(super) fn merge(mut self, other: Self) -> Self {
        self.router = self.router.merge(other.router);
        self.routes.extend(other.routes);
        self
    }

    pub(super) fn into_router(self) -> Router<ApiState> {
        self.router
    }
}

/// Returns the route for the path that the router has matched.
pub(super) fn find(method: &str, matched: Option<&str>) -> Result<&'static Route, ApiError> {
    let matched = matched.ok_or_else(error::no_such_route)?;
    v2::unsupported::check(matched)?;
    let method = if method == "HEAD" { "GET" } else { method };
    let mut of_path = SERVED
        .iter()
        .filter(|route| matched.strip_prefix(route.prefix) == Some(route.path))
        .peekable();
    of_path.peek().ok_or_else(error::no_such_route)?;
    let route = of_path.find(|route| route.method.as_str() == method);
    route.ok_or_else(error::method_not_allowed)
}

/// Handler whose last argument reads the body `In`, and whose result is the body `Out`.
#[diagnostic::on_unimplemented(
    message = "this handler does not read `{In}` with its last argument and respond with `{Out}`"
)]
pub(super) trait Serves<In, Out, Arguments> {}

impl<F, Fut, Out> Serves<NoBody, Out, ()> for F
where
    F: FnOnce() -> Fut,
    Fut: Future<Output: Responds<Out>>,
{
}

macro_rules! serves {
    ($($argument:ident),*) => {
        impl<F, Fut, In, Out, $($argument,)* Last> Serves<In, Out, ($($argument,)* Last,)> for F
        where
            F: FnOnce($($argument,)* Last) -> Fut,
            Last: Reads<In>,
            Fut: Future<Output: Responds<Out>>,
        {
        }
    };
}

serves!();
serves!(A);
serves!(A, B);
serves!(A, B, C);
serves!(A, B, C, D);
serves!(A, B, C, D, E);

/// Argument of a handler that reads the body `In`.
pub(super) trait Reads<In> {}

impl<In> Reads<In> for JsonBody<In> {}
impl<In> Reads<In> for RequiredJsonBody<In> {}
impl Reads<File> for FileBody {}
/// The handler decodes the body itself.
impl<In> Reads<In> for Request {}
impl Reads<NoBody> for AxumState<ApiState> {}
impl Reads<NoBody> for ReadState {}
impl Reads<NoBody> for Params {}
impl Reads<NoBody> for HeaderMap {}
impl<T> Reads<NoBody> for Extension<T> {}
impl<T> Reads<NoBody> for Path<T> {}
impl<T> Reads<NoBody> for Query<T> {}

/// Result of a handler that has the body `Out`, unless it is an error.
pub(super) trait Responds<Out> {}

impl<Out> Responds<Out> for Json<Out> {}
impl<Out, Head> Responds<Out> for (Head, Json<Out>) {}
impl<Out, T: Responds<Out>> Responds<Out> for Result<T, ApiError> {}
impl<Out> Responds<Out> for ApiError {}
/// The handler encodes a large body itself, on a blocking thread or as a stream.
impl<Out> Responds<Out> for Response {}
