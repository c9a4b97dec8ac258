//! List of the clients that any replica has refused because their version is too old.

use hydrascale_proto::state::v1::{RecordRefusedClient, RefusedClient, RefusedClientsRow};
use hydrascale_types::MachineKey;

use super::{CLIENTS_MAX, LISTED_FOR, age};
use crate::apply::result::{OpResult, done, invalid};
use crate::apply::txn::Txn;
use crate::reason;

/// Maximum length of each text: that of a DNS label.
const TEXT_BYTES_MAX: usize = 63;

impl Txn<'_> {
    pub(crate) fn record_refused_client(&mut self, op: &RecordRefusedClient) -> OpResult {
        let Some(client) = op.client.as_ref().filter(|client| is_valid(client)) else {
            return Err(invalid(reason::refused_client_invalid(TEXT_BYTES_MAX)));
        };
        let now = self.now();
        let mut clients = self.state.refused_clients.clients.clone();
        clients.retain(|listed| {
            listed.machine_key != client.machine_key && age(listed, now) < LISTED_FOR
        });
        clients.push(RefusedClient { refused_at_ms: now.unix_ms(), ..client.clone() });
        if clients.len() > CLIENTS_MAX {
            let unknown = clients.iter().position(|listed| !listed.has_credential);
            clients.remove(unknown.unwrap_or(0));
        }
        self.put(RefusedClientsRow { clients });
        Ok(done(0))
    }
}

fn is_valid(client: &RefusedClient) -> bool {
    let is_printable = |text: &str| text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let mut texts = [&client.name, &client.version, &client.source].into_iter();
    MachineKey::from_slice(&client.machine_key).is_some()
        && texts.all(|text| text.len() <= TEXT_BYTES_MAX && is_printable(text))
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{RefusalCode, RegisterNode};

    use super::*;
    use crate::testing::{Tailnet, refusal, registration};

    const HOUR_MS: i64 = 3_600_000;

    fn client(device: u8, has_credential: bool) -> RefusedClient {
        RefusedClient {
            machine_key: vec![device; 32].into(),
            name: format!("host{device}"),
            version: "1.78.1".into(),
            has_credential,
            ..Default::default()
        }
    }

    fn record(client: RefusedClient) -> RecordRefusedClient {
        let client = Some(client);
        RecordRefusedClient { client }
    }

    fn listed(net: &Tailnet) -> Vec<&str> {
        let clients = net.state.refused_clients(net.now);
        clients.map(|client| client.name.as_str()).collect()
    }

    #[test]
    fn unknown_clients_do_not_replace_those_with_a_credential() {
        let mut net = Tailnet::new();
        net.ok(record(client(1, true)));
        for device in 2..100 {
            net.ok(record(client(device, false)));
        }
        assert_eq!(listed(&net).len(), CLIENTS_MAX);
        assert_eq!(listed(&net)[..2], ["host1", "host69"]);
        let lacks = |refused| net.state.lacks_refused_client(&refused, net.now);
        assert!(!lacks(client(100, false)) && lacks(client(100, true)));
        for device in 100..131 {
            net.ok(record(client(device, true)));
        }
        net.ok(record(client(2, false)));
        assert_eq!(listed(&net)[0], "host1");
        assert!(!listed(&net).contains(&"host2"));
    }

    #[test]
    fn an_entry_is_renewed_after_an_hour_and_ends_after_a_day_or_an_upgrade() {
        let mut net = Tailnet::new();
        let lacks = |net: &Tailnet| net.state.lacks_refused_client(&client(1, true), net.now);
        net.ok(record(client(1, true)));
        assert!(!lacks(&net));
        net.pass(HOUR_MS);
        assert!(lacks(&net));
        net.ok(record(client(2, true)));
        net.pass(23 * HOUR_MS);
        assert_eq!(listed(&net), ["host2"]);
        let user = net.create_user("ann");
        let key = net.auth_key(user);
        for (version, count) in [("1.78.1", 1), ("1.90.0", 0)] {
            net.ok(RegisterNode {
                hostinfo_json: format!(r#"{{"IPNVersion":"{version}"}}"#).into(),
                ..registration(2, 2, &key)
            });
            assert_eq!(listed(&net).len(), count);
        }
    }

    #[test]
    fn a_text_cannot_forge_a_line() {
        let forged = RefusedClient { name: "a\nb".into(), ..client(1, false) };
        let (code, _) = refusal(&Tailnet::new().apply(record(forged)));
        assert_eq!(code, RefusalCode::Invalid);
    }
}
