//! Loading of the rows of webhooks.

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{EventRow, NodeMarksRow, WebhookRow};
use hydrascale_types::NodeId;

use super::{Loader, check_key, message};
use crate::load_error::RowError;
use crate::rows::Table;
use crate::rows::webhooks::event_key;

impl Loader {
    pub(super) fn webhook(&mut self, row: &Row) -> Result<(), RowError> {
        if row.key == Table::Webhooks.name_key("") {
            self.state.webhooks.counters = message(row)?;
            return Ok(());
        }
        let webhook: WebhookRow = message(row)?;
        check_key(row, &Table::Webhooks.id_key(webhook.id))?;
        self.state.webhooks.insert(webhook);
        Ok(())
    }

    pub(super) fn event(&mut self, row: &Row) -> Result<(), RowError> {
        let event: EventRow = message(row)?;
        check_key(row, &event_key(event.webhook_id, event.number))?;
        if self.state.webhooks.get(event.webhook_id).is_none() {
            return Err(RowError::Missing("webhook_id"));
        }
        self.state.webhooks.push(event);
        Ok(())
    }

    pub(super) fn node_marks(&mut self, row: &Row) -> Result<(), RowError> {
        let marks: NodeMarksRow = message(row)?;
        let id = NodeId(marks.node_id);
        self.state.webhooks.marks.insert(id, marks);
        check_key(row, &Table::NodeMarks.id_key(id.0))
    }
}
