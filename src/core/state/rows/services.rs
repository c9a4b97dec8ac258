//! Rows of services.

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{
    ReportServices, ServiceAnnotation, ServiceDefinition, ServiceRegionRow, ServiceRow,
};
use hydrascale_types::{NodeId, RegionId};

use super::table::{Table, row};
use crate::{Service, Services};

pub(super) fn all(services: &Services) -> impl Iterator<Item = Row> {
    let regions = services.regions.iter();
    let definitions = services.iter().map(|it| service(it));
    definitions
        .chain(services.reports().map(report))
        .chain(regions.map(|(node, id)| region(*node, *id)))
}

pub(crate) fn service(service: &Service) -> Row {
    let hosts = |approved: bool| {
        let decided = service.decisions.iter().filter(|it| *it.1 == approved);
        decided.map(|(id, _)| id.0).collect()
    };
    let annotation = |(key, value): (&String, &String)| ServiceAnnotation {
        key: key.clone(),
        value: value.clone(),
    };
    let message = ServiceRow {
        definition: Some(ServiceDefinition {
            name: service.name.clone(),
            addresses: service.addresses.iter().map(ToString::to_string).collect(),
            display_name: service.display_name.clone(),
            comment: service.comment.clone(),
            annotations: service.annotations.iter().map(annotation).collect(),
            ports: service.ports.clone(),
            tags: service.tags.clone(),
        }),
        approved_hosts: hosts(true),
        refused_hosts: hosts(false),
    };
    row(Table::Services.name_key(&service.name), &message)
}

/// Decodes a definition, without decisions; the error is an address that is invalid.
pub(crate) fn decode(definition: &ServiceDefinition) -> Result<Service, &str> {
    let addresses = definition.addresses.iter();
    let addresses = addresses.map(|text| text.parse().map_err(|_| text.as_str()));
    let annotation = |it: &ServiceAnnotation| (it.key.clone(), it.value.clone());
    Ok(Service {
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

pub(crate) fn report(report: &ReportServices) -> Row {
    row(Table::ServiceReports.id_key(report.node_id), report)
}

pub(crate) fn region(node: NodeId, region: RegionId) -> Row {
    let message = ServiceRegionRow { node_id: node.0, region_id: region.0.into() };
    row(Table::ServiceRegions.id_key(node.0), &message)
}
