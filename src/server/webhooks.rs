//! Starts the delivery of events.

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::config::Config;
use crate::control::ControlOptions;
use crate::webhooks::{Delivery, Destinations, WebhookMetrics, WebhookOptions};

/// Starts the delivery, and returns the settings for the API and the metrics.
pub(super) fn spawn(
    config: &Config,
    cluster: &Cluster,
    control: &ControlOptions,
    tasks: &mut JoinSet<()>,
) -> (WebhookOptions, WebhookMetrics) {
    let options = WebhookOptions {
        destinations: Destinations::new(&config.webhooks.allowed_networks),
        noise_key: Arc::clone(&control.noise_key),
    };
    let delivery = Delivery::new(cluster.clone(), options.clone(), control);
    let metrics = delivery.metrics().clone();
    tasks.spawn(delivery.run());
    (options, metrics)
}
