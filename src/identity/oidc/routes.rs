//! Routes of single sign-on on the client port.

use std::sync::Arc;

use axum::extract::rejection::{FormRejection, PathRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, Form, Path, Query, Request};
use axum::http::{Method, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{Router, get, post};
use serde::Deserialize;
use tokio::time::timeout;

use super::admin_pages::{AdminForm, without_provider};
use super::admin_task::AdminTask;
use super::cli_tokens;
use super::context::Sso;
use super::failure::Reason;
use super::limits::{FORM_BYTES_MAX, PAGE_TIMEOUT};
use super::metrics::Limit;
use super::purpose::Purpose;
use super::sign_in::Callback;
use super::visit::{OTHER_ACCOUNT, Visit};

impl Sso {
    /// Adds the routes of single sign-on to the routes of the client port, and replaces the
    /// pages of the links that a user can decide by signing in.
    pub fn extend(self: &Arc<Self>, control: Router) -> Router {
        let own = Router::new()
            .route("/admin/{id}", get(offer_task))
            .route("/cli/{id}", get(offer_task))
            .route("/invite/{secret}", get(offer_invitation))
            .route("/cli/device-code", post(cli_tokens::device_code))
            .route("/cli/token", post(cli_tokens::token))
            .route("/oidc/admin", post(continue_task))
            .route("/oidc/start/{provider}/{kind}/{id}", get(start))
            .route("/oidc/callback", get(callback))
            .route("/oidc/confirm", get(ask).post(decide));
        control
            .route_layer(from_fn_with_state(Arc::clone(self), offer))
            .merge(self.with_limits(own))
    }

    fn with_limits(self: &Arc<Self>, routes: Router<Arc<Self>>) -> Router {
        routes
            .route_layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
            .route_layer(from_fn_with_state(Arc::clone(self), limit_time))
            .with_state(Arc::clone(self))
    }
}

#[derive(Deserialize)]
struct Confirmation {
    ticket: String,
    #[serde(default)]
    decision: String,
}

async fn limit_time(visit: Visit, request: Request, next: Next) -> Response {
    timeout(PAGE_TIMEOUT, next.run(request)).await.unwrap_or_else(|_| {
        visit.sso.metrics.limit_hit(Limit::PageTime);
        visit.refuse(&Reason::Unavailable.because("the request took too long"))
    })
}

async fn offer(mut visit: Visit, request: Request, next: Next) -> Response {
    let link = request.uri().path().trim_start_matches('/').split_once('/');
    let purpose = link
        .and_then(|(kind, id)| Purpose::of_link(kind, id))
        .filter(|_| request.method() == Method::GET && visit.sso.is_on());
    let other_account = request.uri().query() == Some(OTHER_ACCOUNT);
    if let Some(purpose) = purpose {
        match visit.offer(&purpose, other_account).await {
            Ok(Some(page)) => return page.into_response(),
            Err(failure) => return visit.refuse(&failure),
            Ok(None) => {}
        }
    }
    next.run(request).await
}

async fn start(
    mut visit: Visit,
    uri: Uri,
    path: Result<Path<(String, String, String)>, PathRejection>,
) -> Response {
    let (provider, kind, id) = path.map(|path| path.0).unwrap_or_default();
    let other_account = uri.query() == Some(OTHER_ACCOUNT);
    let result = match Purpose::of_link(&kind, &id) {
        Some(purpose) => visit.start(provider, purpose, other_account).await,
        None => Err(Reason::Malformed.because("the link contains no valid auth id")),
    };
    result.unwrap_or_else(|failure| visit.refuse(&failure))
}

async fn callback(mut visit: Visit, query: Result<Query<Callback>, QueryRejection>) -> Response {
    let result = match query {
        Ok(Query(query)) => visit.callback(query).await,
        Err(_) => Err(Reason::Malformed.because("the link needs one `state` and one `code`")),
    };
    result.unwrap_or_else(|failure| visit.refuse(&failure))
}

async fn ask(mut visit: Visit, query: Result<Query<Confirmation>, QueryRejection>) -> Response {
    let result = match query {
        Ok(query) => visit.ask(&query.ticket).await,
        Err(_) => Err(Reason::Malformed.because("the parameter `ticket` is missing")),
    };
    result.map_or_else(|failure| visit.refuse(&failure), IntoResponse::into_response)
}

async fn decide(mut visit: Visit, form: Result<Form<Confirmation>, FormRejection>) -> Response {
    let result = match form {
        Ok(form) if form.decision == "approve" => visit.approve(&form.ticket).await,
        Ok(form) if form.decision == "cancel" => visit.cancel(&form.ticket).await,
        _ => Err(Reason::Malformed.because("the form needs `ticket` and `decision`")),
    };
    result.map_or_else(|failure| visit.refuse(&failure), IntoResponse::into_response)
}

/// Shows the first page of an administrator.
async fn offer_task(mut visit: Visit, uri: Uri) -> Response {
    let link = uri.path().trim_start_matches('/').split_once('/');
    let Some(task) = link.and_then(|(kind, id)| AdminTask::of_link(kind, id)) else {
        return visit.refuse(&Reason::Malformed.because("the link does not belong to a login"));
    };
    let other_account = uri.query() == Some(OTHER_ACCOUNT);
    let page = match visit.sso.is_on() || matches!(task, AdminTask::Test(_)) {
        true => visit.offer(&Purpose::Admin(task), other_account).await,
        false => Ok(None),
    };
    match page {
        Ok(page) => {
            page.unwrap_or_else(|| without_provider(task, &visit.sso.server_url)).into_response()
        }
        Err(failure) => visit.refuse(&failure),
    }
}

async fn offer_invitation(mut visit: Visit, uri: Uri) -> Response {
    let purpose =
        uri.path().rsplit('/').next().and_then(|secret| Purpose::of_link("invite", secret));
    let offered = match purpose {
        Some(purpose) => visit.offer(&purpose, uri.query() == Some(OTHER_ACCOUNT)).await,
        None => Err(Reason::Invitation.because("the link is incomplete; copy all of it")),
    };
    let closed = || {
        Reason::Invitation
            .because("no identity provider admits guests; tell the person who sent it")
    };
    offered
        .and_then(|page| page.ok_or_else(closed))
        .map_or_else(|failure| visit.refuse(&failure), IntoResponse::into_response)
}

async fn continue_task(mut visit: Visit, form: Result<Form<AdminForm>, FormRejection>) -> Response {
    let result = match form {
        Ok(form) => visit.continue_task(&form).await,
        Err(_) => Err(Reason::Malformed.because("the form needs `session` and `decision`")),
    };
    result.map_or_else(|failure| visit.refuse(&failure), IntoResponse::into_response)
}
