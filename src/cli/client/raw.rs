//! Requests whose path and body the user supplies.

use bytes::Bytes;
use hydrascale_api_types::Method;
use hyper::HeaderMap;

use super::{ApiClient, ApiRequest, ApiResponse, ClientError, problem};

impl ApiClient {
    /// Sends a request without a review, and returns the response body. A redirect is an error.
    pub(crate) async fn send_raw(
        &self,
        method: Method,
        uri: &str,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let request = ApiRequest {
            method,
            is_write: method != Method::Get,
            uri,
            dry_run_uri: String::new(),
            body,
            if_match: None,
            if_effects: None,
            flags: &[],
            headers: Some(headers),
        };
        let ApiResponse { status, body, .. } = self.deliver(&request).await?;
        if status.is_success() {
            return Ok(body);
        }
        Err(ClientError::Refused(format!("{} (HTTP {})", problem(status, &body), status.as_u16())))
    }
}
