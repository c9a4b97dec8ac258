//! Events of services and their hosts.

use std::sync::Arc;

use hydrascale_proto::state::v1::EventKind::{self, *};
use hydrascale_proto::state::v1::EventRow;
use hydrascale_types::NodeId;

use super::event;
use crate::tables::difference::differing;
use crate::{Service, State};

pub(super) fn service_events(before: &State, after: &State) -> Vec<EventRow> {
    let (old, new) = (&before.services, &after.services);
    let mut events = Vec::new();
    let mut add = |kind: EventKind, service: &str, host: Option<NodeId>| {
        let node = host.and_then(|id| after.node(id));
        events.push(EventRow {
            service: service.to_owned(),
            name: node.map(|node| node.given_name.clone()).unwrap_or_default(),
            ..event(kind, host.map_or(0, |id| id.0))
        });
    };
    for name in differing(&old.rows, &new.rows, Arc::ptr_eq) {
        let (Some(old), Some(new)) = (old.get(&name), new.get(&name)) else {
            let exists = new.get(&name).is_some();
            add(if exists { ServiceCreated } else { ServiceDeleted }, &name, None);
            continue;
        };
        if definition(old) != definition(new) {
            add(ServiceUpdated, &name, None);
        }
        for (id, approved) in &new.decisions {
            match (old.decisions.get(id) == Some(approved), approved) {
                (true, _) => {}
                (false, true) => add(ServiceHostApproved, &name, Some(*id)),
                (false, false) => add(ServiceHostRefused, &name, Some(*id)),
            }
        }
    }
    // Without the test of the tags, any user could fill the queues.
    for id in differing(&old.reports, &new.reports, Arc::ptr_eq) {
        for service in new.advertised_by(id).filter(|_| after.may_host(id)) {
            if old.advertised(id, &service.name).is_none() {
                add(ServiceHostAdvertised, &service.name, Some(id));
            }
        }
    }
    events
}

fn definition(service: &Service) -> Service {
    Service { decisions: Default::default(), ..service.clone() }
}
