//! Download of files, which are written as they arrive and never buffered whole.

use std::io::Write;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hydrascale_api_types::{Call, File, NoBody};
use hydrascale_net::http_client;
use hyper::Response;
use hyper::body::Incoming;

use super::address::Address;
use super::failover::Failures;
use super::{
    ApiClient, ApiRequest, Attempt, ClientError, ConnectError, RESPONSE_BYTES_MAX, check_status,
};

/// Maximum time without data before a download fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

impl ApiClient {
    /// Writes the response body to `out` and returns its length in bytes. Tries the next address as
    /// long as no body has begun.
    pub async fn download(
        &self,
        call: Call<NoBody, File>,
        out: &mut dyn Write,
    ) -> Result<u64, ClientError> {
        let request = ApiRequest::new(&call);
        let mut failures = Failures::default();
        for address in self.candidates() {
            match self.begin(address, &request).await {
                Ok(body) => return receive(address, body, out).await,
                Err(Attempt::Next(reason)) => failures.unreachable(address, &reason),
                Err(Attempt::Unavailable(reason)) => failures.unavailable(address, &reason),
                Err(Attempt::Answered(Err(error))) => return Err(error),
                Err(Attempt::Answered(Ok(refusal))) => {
                    return Err(ClientError::Refused(refusal.problem()));
                }
            }
        }
        Err(failures.into_error())
    }

    /// Sends the request to one address and returns the body once the response headers are read.
    async fn begin(
        &self,
        address: &Address,
        request: &ApiRequest<'_>,
    ) -> Result<Incoming, Attempt> {
        let stream = self.connect(address).await.map_err(|error| match error {
            ConnectError::Tls(reason) => Attempt::Answered(Err(ClientError::Tls(reason))),
            ConnectError::Unreachable(reason) => Attempt::Next(reason),
        })?;
        let request =
            self.build(address, request).map_err(|error| Attempt::Answered(Err(error)))?;
        let asking = http_client::send(stream, request);
        let answer: Response<Incoming> = match tokio::time::timeout(self.timeout, asking).await {
            Ok(answer) => answer.map_err(|error| Attempt::Next(error.to_string()))?,
            Err(_) => {
                let reason = format!("no answer within {:?} (cli.timeout)", self.timeout);
                return Err(Attempt::Next(reason));
            }
        };
        let status = answer.status();
        if status.is_success() {
            return Ok(answer.into_body());
        }
        let body = Limited::new(answer.into_body(), RESPONSE_BYTES_MAX).collect();
        let body = tokio::time::timeout(self.timeout, body).await;
        let bytes = body.ok().and_then(Result::ok).map(|body| body.to_bytes()).unwrap_or_default();
        Err(check_status(address, status, bytes))
    }
}

async fn receive(
    address: &Address,
    mut body: Incoming,
    out: &mut dyn Write,
) -> Result<u64, ClientError> {
    let broken = |reason: String| ClientError::Interrupted { address: address.to_string(), reason };
    let mut bytes: u64 = 0;
    loop {
        let frame = tokio::time::timeout(IDLE_TIMEOUT, body.frame()).await;
        let Some(frame) = frame.map_err(|_| broken(format!("no data for {IDLE_TIMEOUT:?}")))?
        else {
            return Ok(bytes);
        };
        let frame = frame.map_err(|error| broken(error.to_string()))?;
        if let Ok(chunk) = frame.into_data() {
            bytes = bytes.saturating_add(chunk.len() as u64);
            out.write_all(&chunk).map_err(ClientError::Output)?;
        }
    }
}
