//! State that all requests to one tailnet share. Handlers reach it only through their `Call`.

use std::error::Error;
use std::future::ready;
use std::sync::Arc;

use axum::http::Extensions;
use futures::future::BoxFuture;
use hydrascale_archive::Archive;
use hydrascale_cluster::{AuditEvent, Cluster};
use hydrascale_config::{OidcConfig, PolicyMode};
use hydrascale_delivery::{Downloader, WebhookOptions};
use hydrascale_identity::federation::{self, Issuers};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::client_address::{ClientAddress, report_refusal};
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use tokio::sync::Mutex;

use super::additional::{Additional, Operator};
use super::error::{ApiError, ErrorKind};
use super::limits::{ApiLimits, ResponseLimit};
use crate::v1::inventory::Chunks;
use crate::v1::node_list::NodeList;

/// Callers that may use the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Callers with an API key, sent as bearer token.
    ApiKey,
    /// All callers: the file permission of the socket restricts access.
    LocalTrust,
}

/// State shared by all requests.
#[derive(Clone)]
pub struct ApiState {
    /// Handle on the cluster.
    pub cluster: Cluster,
    /// Map streams, which have the compiled policy.
    pub streams: MapStreams,
    /// Callers that may use this API.
    pub access: Access,
    /// Wall clock for expiries.
    pub clock: Clock,
    /// Policy mode; the API can set the policy only in [`PolicyMode::Database`].
    pub policy_mode: Reloadable<PolicyMode>,
    /// Settings for webhooks.
    pub webhooks: WebhookOptions,
    /// Connection logs and recorded sessions of all tailnets.
    pub archive: Archive,
    /// Identity providers.
    pub oidc: Reloadable<OidcConfig>,
    /// Public URL of the cluster, for links.
    pub server_url: Arc<str>,
    /// Limits of the callers.
    pub limits: Arc<ApiLimits>,
    /// Only an additional tailnet has one.
    pub(super) response_limit: Option<ResponseLimit>,
    /// Keys of the issuers of federated identities.
    pub issuers: Arc<Issuers>,
    pub(super) node_list: NodeList,
    pub(super) inventory: Arc<Mutex<Chunks>>,
    pub(super) additional: Option<Arc<Additional>>,
}

impl ApiState {
    /// Creates the state for the client port, where callers need an API key.
    pub fn remote(
        cluster: &Cluster,
        streams: &MapStreams,
        policy_mode: Reloadable<PolicyMode>,
        webhooks: &WebhookOptions,
    ) -> Self {
        Self {
            cluster: cluster.clone(),
            streams: streams.clone(),
            access: Access::ApiKey,
            clock: Clock::new(cluster.clock()),
            policy_mode,
            webhooks: webhooks.clone(),
            archive: Archive::in_memory(cluster, Arc::clone(&webhooks.noise_key)),
            oidc: Reloadable::default(),
            server_url: Arc::default(),
            limits: Arc::default(),
            response_limit: None,
            issuers: Arc::new(Issuers::new(Arc::new(IssuerTransport {
                downloader: webhooks.downloader(),
                cluster: cluster.clone(),
            }))),
            node_list: NodeList::default(),
            inventory: Arc::default(),
            additional: None,
        }
    }

    /// Replaces the empty archive in memory.
    pub fn with_archive(self, archive: Archive) -> Self {
        Self { archive, ..self }
    }

    /// Adds the settings of single sign-on.
    pub fn with_oidc(self, oidc: Reloadable<OidcConfig>, server_url: &str) -> Self {
        Self { oidc, server_url: server_url.into(), ..self }
    }

    /// Creates the state for the local socket, where every caller that can open it is trusted.
    pub fn local(&self) -> Self {
        Self { access: Access::LocalTrust, ..self.clone() }
    }

    /// Returns what a request needs. The first tailnet has authenticated an operator already.
    pub(super) fn access_of(&self, request: &Extensions) -> Access {
        match request.get::<Operator>().filter(|_| self.additional.is_some()) {
            Some(_) => Access::LocalTrust,
            None => self.access,
        }
    }

    /// Logs a request that was refused before its caller was known. A failed authentication is also
    /// counted and recorded.
    pub(super) fn record_refusal(&self, request: &Extensions, error: &ApiError) {
        if !matches!(error.kind(), ErrorKind::Unauthorized | ErrorKind::TooManyRequests) {
            return tracing::debug!(reason = %error, "api request refused before authentication");
        }
        report_refusal(request, error);
        self.limits.count_failure();
        let event = AuditEvent {
            actor: String::new(),
            source: request.get::<ClientAddress>().map(|address| address.0),
            action: "api.authenticate".to_owned(),
            target: String::new(),
        };
        self.cluster.audit_refusal(event, &error.to_string());
    }
}

/// Reaches the issuers of federated identities at the addresses that are allowed for webhooks.
struct IssuerTransport {
    downloader: Downloader,
    cluster: Cluster,
}

impl federation::Transport for IssuerTransport {
    fn get<'a>(
        &'a self,
        url: &'a str,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<Vec<u8>, Box<dyn Error + Send + Sync>>> {
        if self.cluster.is_drill() {
            return Box::pin(ready(Err("a drill contacts no outside service".into())));
        }
        Box::pin(self.downloader.get(url, bytes_max))
    }
}
