//! Reception of a request's body before the request waits for its tailnet's turn, so that a slow
//! client cannot hold the turn.

use std::future::ready;
use std::mem::take;

use axum::body::Body;
use axum::extract::Request;
use futures::{StreamExt, stream};
use hydrascale_api_types::Route;
use tokio::time::timeout;

use super::responses::{Charge, Recipient};
use crate::additional::Operator;
use crate::authorize::check_permission;
use crate::body::{BODY_TIMEOUT, too_large};
use crate::caller::Caller;
use crate::state::ApiState;

impl ApiState {
    /// Buffers the body of an expensive request, and returns its share in the tailnet's memory limit.
    /// If the body is too long or incomplete, the handler gets an error when it reads it.
    pub(crate) async fn receive_body(
        &self,
        route: &Route,
        caller: &Caller,
        request: &mut Request,
    ) -> Option<Charge> {
        let needs_turn = self.additional.is_some();
        let needs_body = !request.method().is_safe() && check_permission(caller, route).is_ok();
        // An operator's key is verified again when the body ends, which must be after the wait.
        if !needs_turn || !needs_body || request.extensions().get::<Operator>().is_some() {
            return None;
        }
        let recipient = Recipient::of(request);
        let buffering = self.buffer(&recipient, take(request.body_mut()), route.body_bytes_max);
        let Ok(Some((body, charge))) = timeout(BODY_TIMEOUT, buffering).await else {
            let error = Err::<Vec<u8>, _>(too_large(route.body_bytes_max));
            *request.body_mut() = Body::from_stream(stream::once(ready(error)));
            return None;
        };
        *request.body_mut() = body;
        charge
    }

    /// Reads at most `limit` bytes. They are charged as they arrive, because announcing a length
    /// costs a client nothing.
    pub(super) async fn buffer(
        &self,
        recipient: &Recipient,
        body: Body,
        limit: usize,
    ) -> Option<(Body, Option<Charge>)> {
        let mut chunks = body.into_data_stream();
        let mut bytes = Vec::<u8>::new();
        let mut charge = None;
        while let Some(received) = chunks.next().await {
            let chunk = received.ok().filter(|chunk| bytes.len() + chunk.len() <= limit)?;
            let capacity = bytes.capacity();
            bytes.extend_from_slice(&chunk);
            if bytes.capacity() > capacity {
                drop(charge);
                charge = self.reserve(recipient, bytes.capacity() as u64);
            }
        }
        Some((Body::from(bytes), charge))
    }
}
