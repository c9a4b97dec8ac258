//! The name for which a node has Funnel on. Its client keeps that name in its own settings, does not
//! follow a new one, and reports only whether Funnel is on.

use crate::Node;

impl Node {
    /// Stores the present name when Funnel is turned on, and deletes it when Funnel is turned off.
    pub(crate) fn follow_funnel(&mut self, base_domain: &str) {
        // A client that starts reports no Funnel until it has a netmap. Only then does it listen on
        // the port of its peer API.
        let mut services = self.hostinfo.peer_api.iter();
        let has_started =
            services.any(|service| matches!(&*service.proto, "peerapi4" | "peerapi6"));
        if self.hostinfo.ingress_enabled && self.funnel_name.is_empty() {
            self.funnel_name = format!("{}.{base_domain}", self.given_name).into();
        } else if !self.hostinfo.ingress_enabled && has_started {
            self.funnel_name = Box::default();
        }
    }

    /// Returns true if the node has another name than the one for which it turned Funnel on.
    pub fn has_funnel_for_other_name(&self, base_domain: &str) -> bool {
        self.funnel_name.split_once('.').is_some_and(|(label, domain)| {
            label != self.given_name || !domain.is_empty() && domain != base_domain
        })
    }
}
