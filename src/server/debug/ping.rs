//! Page that sends a request to a client through its map stream, on any replica.

use std::time::Duration;

use axum::extract::{self, FromRequest, Request, State};
use axum::http::StatusCode;
use hydrascale_cluster::Cluster;
use hydrascale_maps::c2n::ECHO;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_pages::{Form, Page};
use tokio::time::{Instant, timeout};

use super::view::Selection;

/// Time for the form to arrive, and for the client to answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of listed nodes; the form reaches the others.
const LINKS_MAX: usize = 200;

pub(super) async fn page(
    State((cluster, streams)): State<(Cluster, MapStreams)>,
    request: Request,
) -> Page {
    let page = Page::new("Ping a node");
    let form = extract::Form::<Selection>::from_request(request, &());
    let Ok(Ok(selection)) = timeout(TIMEOUT, form).await else {
        return page
            .status(StatusCode::BAD_REQUEST)
            .text("The request must be a form with the field node.");
    };
    let state = cluster.state();
    let start = Instant::now();
    let page = match selection.find(&state) {
        Ok(None) => page,
        Ok(Some(node)) => match streams.c2n().ask(node, ECHO, TIMEOUT).await {
            Ok(_) => {
                page.text(format!("Pong from {} in {:.1?}.", node.given_name, start.elapsed()))
            }
            Err(error) => page.warning(format!("No answer from {}: {error}.", node.given_name)),
        },
        Err((status, text)) => page.status(status).warning(text),
    };
    let form = Form::new("/debug/ping").input("node", "Id, name or address");
    let mut page = page.form(form.button("ping", "Ping")).heading("Online nodes");
    let mut online = state.nodes().filter(|node| state.is_online(node.id));
    for node in online.by_ref().take(LINKS_MAX) {
        page = page.link(&node.given_name, format!("/debug/ping?node={}", node.id));
    }
    match online.count() {
        0 => page,
        more => page.text(format!("{more} more are not listed.")),
    }
}
