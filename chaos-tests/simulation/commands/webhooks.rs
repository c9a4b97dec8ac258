//! Webhooks, and the deliveries of their events.

use hydrascale_proto::state::v1::{self, WebhookProvider};
use hydrascale_state::subscription_names;

use super::draw::{Draw, Drawn, Needs};

impl Draw<'_> {
    fn subscriptions(&self) -> Vec<String> {
        self.subset(40, subscription_names().map(String::from))
    }

    fn webhook_id(&self) -> Drawn<u64> {
        let ids = self.state.webhooks().iter().map(|webhook| webhook.id);
        self.id(ids, "CreateWebhook")
    }

    pub(super) fn create_webhook(&self) -> Drawn<v1::CreateWebhook> {
        let provider = self.one_of([WebhookProvider::Generic, WebhookProvider::Slack]);
        Ok(v1::CreateWebhook {
            encrypted_url: self.bytes(),
            encrypted_secret: self.bytes(),
            provider: provider.into(),
            subscriptions: self.subscriptions(),
            creator: "socket".into(),
        })
    }

    pub(super) fn update_webhook(&self) -> Drawn<v1::UpdateWebhook> {
        Ok(v1::UpdateWebhook {
            id: self.webhook_id()?,
            subscriptions: self.maybe(70, || self.subscriptions()).unwrap_or_default(),
            encrypted_secret: self.maybe(40, || self.bytes()).unwrap_or_default(),
        })
    }

    pub(super) fn delete_webhook(&self) -> Drawn<v1::DeleteWebhook> {
        let id = self.webhook_id()?;
        Ok(v1::DeleteWebhook { id })
    }

    pub(super) fn test_webhook(&self) -> Drawn<v1::TestWebhook> {
        let id = self.webhook_id()?;
        Ok(v1::TestWebhook { id })
    }

    pub(super) fn dequeue_events(&self) -> Drawn<v1::DequeueEvents> {
        let webhooks = self.state.webhooks();
        let events = webhooks.iter().flat_map(|webhook| webhooks.queue(webhook.id));
        let event = self.pick(events).ok_or(Needs("TestWebhook"))?;
        Ok(v1::DequeueEvents {
            webhook_id: event.webhook_id,
            last_number: event.number,
            dropped: self.chance(15),
        })
    }
}
