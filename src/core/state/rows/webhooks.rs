//! Rows of webhooks.

use bytes::Bytes;
use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{EventRow, NodeMarksRow, WebhookCountersRow, WebhookRow};

use super::table::{Table, row};
use crate::webhooks::Webhooks;

pub(super) fn all(webhooks: &Webhooks) -> impl Iterator<Item = Row> {
    let first = Some(&webhooks.counters).filter(|it| it.last_webhook_id > 0);
    let events = webhooks.iter().flat_map(|it| webhooks.queue(it.id));
    first
        .map(counters)
        .into_iter()
        .chain(webhooks.iter().map(webhook))
        .chain(events.map(event))
        .chain(webhooks.marks.values().map(marks))
}

pub(crate) fn counters(counters: &WebhookCountersRow) -> Row {
    row(Table::Webhooks.name_key(""), counters)
}

pub(crate) fn webhook(webhook: &WebhookRow) -> Row {
    row(Table::Webhooks.id_key(webhook.id), webhook)
}

pub(crate) fn event(event: &EventRow) -> Row {
    row(event_key(event.webhook_id, event.number), event)
}

pub(crate) fn event_key(webhook_id: u64, number: u64) -> Bytes {
    let queue = Table::Events.id_key(webhook_id);
    [&queue[..], &number.to_be_bytes()].concat().into()
}

pub(crate) fn marks(marks: &NodeMarksRow) -> Row {
    row(Table::NodeMarks.id_key(marks.node_id), marks)
}
