//! Requests to the archive, each in the name of the node that its reports are about.

use hydrascale_sidecar::{Tailscaled, UploadError, Uploader};
use hydrascale_types::uploads::{CONNECTIONS_PATH, Reports, ReportsReply};
use tokio::sync::Mutex;

use crate::client;
use crate::view::Identity;

pub(crate) struct Uplink {
    tailscaled: Tailscaled,
    /// An uploader keeps its token, so each node needs a new one.
    uploader: Mutex<(Option<Identity>, Uploader)>,
}

impl Uplink {
    pub(crate) fn new(tailscaled: Tailscaled) -> Self {
        let uploader = Mutex::new((None, Uploader::new(tailscaled.clone())));
        Self { tailscaled, uploader }
    }

    pub(crate) async fn post(
        &self,
        owner: Option<Identity>,
        reports: Reports,
    ) -> Result<ReportsReply, UploadError> {
        match client::view(&self.tailscaled).await {
            Ok(Some(view)) if owner.as_ref().is_none_or(|owner| *owner == view.identity) => {}
            // At a shutdown, the last token may still be valid.
            Err(error) if client::is_stopped(&error) => {}
            Err(error) => return Err(UploadError::Later(client::explain(&error))),
            Ok(_) => {
                let reason = "tailscaled is not logged in as the node of the reports";
                return Err(UploadError::Later(reason.to_owned()));
            }
        }
        let body = serde_json::to_vec(&reports);
        let body = body.map_err(|error| UploadError::Rejected(error.to_string()))?;
        let mut uploader = self.uploader.lock().await;
        if uploader.0 != owner {
            *uploader = (owner, Uploader::new(self.tailscaled.clone()));
        }
        uploader.1.post(CONNECTIONS_PATH, body).await
    }
}
