//! Starts the delivery of events.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::reload::Reloader;
use crate::cluster::Cluster;
use crate::control::ControlOptions;
use crate::webhooks::{Delivery, Destinations, WebhookMetrics, WebhookOptions};

/// Starts the delivery, and returns the settings for the API and the metrics.
pub(super) fn spawn(
    reloader: &mut Reloader,
    cluster: &Cluster,
    control: &ControlOptions,
    tasks: &mut JoinSet<()>,
) -> (WebhookOptions, WebhookMetrics) {
    let networks = reloader.select(|config| config.webhooks.allowed_networks.clone());
    let options = WebhookOptions {
        destinations: Destinations::new(networks),
        noise_key: Arc::clone(&control.noise_key),
    };
    let delivery = Delivery::new(cluster.clone(), options.clone(), control);
    let metrics = delivery.metrics().clone();
    tasks.spawn(delivery.run());
    (options, metrics)
}
