//! Stored form of services, and their index.

use bytes::Bytes;
use hydrascale_proto::state::v1::{
    ReportServices, ServiceAnnotation, ServiceDefinition, ServiceRegionRow, ServiceRow,
};
use hydrascale_types::{NodeId, RegionId};

use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;
use crate::{Service, State};

impl Service {
    /// Decodes a definition, without decisions; the error is an address that is invalid.
    pub(crate) fn from_definition(definition: &ServiceDefinition) -> Result<Self, &str> {
        let addresses =
            definition.addresses.iter().map(|text| text.parse().map_err(|_| text.as_str()));
        let annotation = |pair: &ServiceAnnotation| (pair.key.clone(), pair.value.clone());
        Ok(Self {
            name: definition.name.clone(),
            addresses: addresses.collect::<Result<_, _>>()?,
            display_name: definition.display_name.clone(),
            comment: definition.comment.clone(),
            annotations: definition.annotations.iter().map(annotation).collect(),
            ports: definition.ports.clone(),
            tags: definition.tags.clone(),
            decisions: Default::default(),
        })
    }

    /// Encodes everything but the decisions.
    pub(crate) fn to_definition(&self) -> ServiceDefinition {
        let annotation = |(key, value): (&String, &String)| ServiceAnnotation {
            key: key.clone(),
            value: value.clone(),
        };
        ServiceDefinition {
            name: self.name.clone(),
            addresses: self.addresses.iter().map(ToString::to_string).collect(),
            display_name: self.display_name.clone(),
            comment: self.comment.clone(),
            annotations: self.annotations.iter().map(annotation).collect(),
            ports: self.ports.clone(),
            tags: self.tags.clone(),
        }
    }
}

impl Codec for Service {
    type Message = ServiceRow;

    fn to_bytes(&self) -> Bytes {
        let hosts = |approved: bool| {
            let decided = self.decisions.iter().filter(|(_, decision)| **decision == approved);
            decided.map(|(id, _)| id.0).collect()
        };
        encode(&ServiceRow {
            definition: Some(self.to_definition()),
            approved_hosts: hosts(true),
            refused_hosts: hosts(false),
        })
    }

    fn from_message(row: ServiceRow) -> Result<Self, RowError> {
        let definition = row.definition.ok_or(RowError::Field("definition"))?;
        let mut service =
            Self::from_definition(&definition).map_err(|_| RowError::Field("addresses"))?;
        for (ids, approved) in [(row.approved_hosts, true), (row.refused_hosts, false)] {
            service.decisions.extend(ids.into_iter().map(|id| (NodeId(id), approved)));
        }
        Ok(service)
    }
}

/// First home region of a node that has moved to another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServiceRegion {
    pub(crate) node_id: NodeId,
    pub(crate) region: RegionId,
}

impl Codec for ServiceRegion {
    type Message = ServiceRegionRow;

    fn to_bytes(&self) -> Bytes {
        encode(&ServiceRegionRow { node_id: self.node_id.0, region_id: self.region.0.into() })
    }

    fn from_message(row: ServiceRegionRow) -> Result<Self, RowError> {
        let id = row.region_id.try_into().map_err(|_| RowError::Field("region_id"))?;
        Ok(Self { node_id: NodeId(row.node_id), region: RegionId(id) })
    }
}

impl State {
    pub(crate) fn index_service(
        &mut self,
        name: &str,
        old: Option<&Service>,
        new: Option<&Service>,
    ) {
        for address in old.iter().flat_map(|service| &service.addresses) {
            self.services.by_address.remove(address);
        }
        for address in new.iter().flat_map(|service| &service.addresses) {
            self.services.by_address.insert(*address, name.to_owned());
        }
        for id in refused_only_by(new, old) {
            *self.services.refusals.entry(id).or_default() += 1;
        }
        for id in refused_only_by(old, new) {
            if let Some(count @ 2..) = self.services.refusals.remove(&id) {
                self.services.refusals.insert(id, count - 1);
            }
        }
    }

    pub(crate) fn validate_service(&self, service: &Service) -> Result<(), RowError> {
        service.decisions.keys().try_for_each(|id| self.require_node(*id))
    }

    pub(crate) fn validate_service_report(&self, report: &ReportServices) -> Result<(), RowError> {
        self.require_node(NodeId(report.node_id))
    }

    pub(crate) fn validate_service_region(&self, row: &ServiceRegion) -> Result<(), RowError> {
        self.require_node(row.node_id)
    }
}

/// Returns the hosts that one version of a service refuses and the other does not.
fn refused_only_by(one: Option<&Service>, other: Option<&Service>) -> Vec<NodeId> {
    let decisions = one.into_iter().flat_map(|service| &service.decisions);
    decisions
        .filter_map(|(id, approved)| (!approved).then_some(*id))
        .filter(|id| other.and_then(|service| service.decisions.get(id)) != Some(&false))
        .collect()
}
