//! Loading of the rows of services.

use std::sync::Arc;

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{ReportServices, ServiceRegionRow, ServiceRow};
use hydrascale_types::{NodeId, RegionId};

use super::{Loader, check_key, message};
use crate::load_error::RowError;
use crate::rows::{Table, services};

impl Loader {
    pub(super) fn service(&mut self, row: &Row) -> Result<(), RowError> {
        let stored: ServiceRow = message(row)?;
        let definition = stored.definition.ok_or(RowError::Field("definition"))?;
        check_key(row, &Table::Services.name_key(&definition.name))?;
        let service = services::decode(&definition);
        let mut service = service.map_err(|_| RowError::Field("addresses"))?;
        for (ids, approved) in [(stored.approved_hosts, true), (stored.refused_hosts, false)] {
            for id in ids {
                service.decisions.insert(self.known_node(id)?, approved);
            }
        }
        let service = Some(Arc::new(service));
        self.state.services.set(&definition.name, service);
        Ok(())
    }

    pub(super) fn service_report(&mut self, row: &Row) -> Result<(), RowError> {
        let report: ReportServices = message(row)?;
        check_key(row, &Table::ServiceReports.id_key(report.node_id))?;
        let id = self.known_node(report.node_id)?;
        self.state.services.reports.insert(id, Arc::new(report));
        Ok(())
    }

    pub(super) fn service_region(&mut self, row: &Row) -> Result<(), RowError> {
        let ServiceRegionRow { node_id, region_id } = message(row)?;
        check_key(row, &Table::ServiceRegions.id_key(node_id))?;
        let region = region_id.try_into().map(RegionId);
        let region = region.map_err(|_| RowError::Field("region_id"))?;
        let id = self.known_node(node_id)?;
        self.state.services.regions.insert(id, region);
        Ok(())
    }

    fn known_node(&self, id: u64) -> Result<NodeId, RowError> {
        let known = Some(NodeId(id)).filter(|id| self.has_node(*id));
        known.ok_or(RowError::Missing("node_id"))
    }
}
