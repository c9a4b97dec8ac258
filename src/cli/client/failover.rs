//! Order in which addresses are tried, and the error if none of them works.

use std::sync::atomic::Ordering;

use serde::Deserialize;

use super::address::Address;
use super::{ApiClient, ClientError};

impl ApiClient {
    /// Returns all addresses, starting with the last one that worked, so that a command with several
    /// requests waits for a frozen replica only once.
    pub(super) fn candidates(&self) -> Vec<&Address> {
        let first = self.preferred.load(Ordering::Relaxed);
        self.addresses.iter().cycle().skip(first).take(self.addresses.len()).collect()
    }

    pub(super) fn prefer(&self, address: &Address) {
        let index = self.addresses.iter().position(|other| other == address);
        self.preferred.store(index.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Reasons why the addresses could not serve a request.
#[derive(Default)]
pub(super) struct Failures {
    unreachable: Vec<String>,
    unavailable: Vec<String>,
}

impl Failures {
    pub(super) fn unreachable(&mut self, address: &Address, reason: &str) {
        self.unreachable.push(format!("{address}: {reason}"));
    }

    pub(super) fn unavailable(&mut self, address: &Address, reason: &str) {
        self.unavailable.push(format!("{address}: {reason}"));
    }

    /// Omits connection errors if a replica has responded, because they would bury its explanation.
    pub(super) fn into_error(self) -> ClientError {
        match self.unavailable.is_empty() {
            true => ClientError::Unreachable(self.unreachable.join("; ")),
            false => ClientError::Unavailable(self.unavailable.join("; ")),
        }
    }
}

/// Error response of a replica that has no quorum.
#[derive(Deserialize)]
struct Outage {
    replicas: Vec<Replica>,
}

#[derive(Deserialize)]
struct Replica {
    name: String,
    voter: bool,
    reachable: bool,
}

/// Summarizes an error response that shows that too few voters are reachable.
pub(super) fn lost_quorum(body: &[u8]) -> Option<String> {
    let Outage { mut replicas } = serde_json::from_slice(body).ok()?;
    replicas.retain(|replica| replica.voter);
    let down = replicas.iter().filter(|replica| !replica.reachable);
    let names: Vec<&str> = down.map(|replica| replica.name.as_str()).collect();
    (!names.is_empty() && 2 * names.len() >= replicas.len()).then(|| {
        format!(
            "no quorum: this replica has no leader and cannot reach {}; restart the replicas that \
             are down, or check the network, then try again",
            names.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lost_quorum_is_reported_instead_of_connection_errors() {
        let reason = |is_up: bool| {
            let replicas = [("r1", false), ("r2", is_up), ("r3", true)]
                .map(|(name, up)| json!({"name": name, "voter": true, "reachable": up}));
            lost_quorum(json!({"replicas": replicas}).to_string().as_bytes())
        };
        assert_eq!(reason(true), None);
        let mut failures = Failures::default();
        failures.unreachable(&Address::Socket("/r1".into()), "connection refused");
        failures.unavailable(&Address::Socket("/r3".into()), &reason(false).unwrap());
        let error = failures.into_error().to_string();
        assert!(error.starts_with("/r3: no quorum") && error.contains("r1, r2;"), "{error}");
        assert!(!error.contains("refused"), "{error}");
    }
}
