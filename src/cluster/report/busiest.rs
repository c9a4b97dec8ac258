//! The additional tailnets that use the most of this replica.

use hydrascale_api_types::cluster::TailnetUsage;
use hydrascale_types::TailnetId;

use crate::Cluster;
use crate::view::View;

/// Tailnet that uses the most of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Busiest {
    /// Name of the resource, with its unit.
    pub resource: &'static str,
    /// ID of the tailnet.
    pub tailnet: TailnetId,
    /// Amount that it uses.
    pub usage: u64,
}

impl Cluster {
    /// Sets the tailnets with the most connections at each listener, for the report.
    pub fn set_busiest_at_listeners(&self, busiest: Vec<Busiest>) {
        self.inner.replica.busiest_at_listeners.set(busiest);
    }

    /// Leaves out a resource that no additional tailnet uses noticeably.
    pub(super) fn busiest_tailnets(&self) -> Vec<TailnetUsage> {
        let views = self.additional_views();
        let most = |resource, load: fn(&View) -> f64| {
            let all = views.iter().map(|(id, view)| ((load(view) * 100.0) as u64, *id));
            all.max().map(|(usage, tailnet)| Busiest { resource, tailnet, usage })
        };
        let state = self.state();
        let at_listeners = self.inner.replica.busiest_at_listeners.get();
        most("cpu_percent", |view| view.cpu.load())
            .into_iter()
            .chain(most("log_percent", |view| view.log_share.load()))
            .chain(at_listeners.iter().copied())
            .filter(|busiest| busiest.usage > 0)
            .filter_map(|Busiest { resource, tailnet, usage }| {
                let entry = state.additional_tailnets().get(tailnet)?;
                Some(TailnetUsage {
                    resource: resource.to_owned(),
                    tailnet: entry.name.clone(),
                    usage,
                })
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hydrascale_state::Queue;

    use crate::testing::{Start as _, Tailnet};

    #[tokio::test(start_paused = true)]
    async fn the_status_names_the_tailnet_that_uses_the_most() {
        let (first, _control) = Tailnet::builder().start().await;
        let evil = first.create_tailnet("evil").await;
        let acme = first.create_tailnet("acme").await;
        assert!(first.report().busiest_tailnets.is_empty());
        evil.inner.view.log_share.account(Queue::Report).charge(Duration::from_secs(5));
        acme.inner.view.log_share.account(Queue::Admin).charge(Duration::from_secs(1));
        let [busiest] = &first.report().busiest_tailnets[..] else { panic!("not one resource") };
        assert_eq!([&busiest.resource, &busiest.tailnet], ["log_percent", "evil"]);
        assert_eq!(busiest.usage, 50);
        assert!(acme.busiest_tailnets().is_empty());
    }
}
