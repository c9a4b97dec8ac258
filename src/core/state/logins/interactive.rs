//! Interactive logins of nodes.

mod apply;

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::{MachineKey, NodeId, NodeKey, Timestamp};

use crate::State;
use crate::tables::Codec;
use crate::tables::codec::{array, encode};
use crate::tables::convert::timestamp;
use crate::tables::load_error::RowError;

/// Interactive login that is pending approval or was decided recently.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingLogin {
    /// `hskey-authreq-` and 24 hex digits.
    pub auth_id: String,
    /// Noise key of the client.
    pub machine_key: MachineKey,
    /// Node key that the node gets on approval.
    pub node_key: NodeKey,
    /// `tailcfg.Hostinfo` as JSON.
    pub hostinfo_json: Arc<[u8]>,
    /// Capability version of the client.
    pub capver: u16,
    /// True if the client requested an ephemeral node.
    pub ephemeral: bool,
    /// Key expiry requested by the client.
    pub requested_expiry: Option<Timestamp>,
    /// Time at which the login started; it expires after [`crate::Settings::login_ttl`].
    pub created_at: Timestamp,
    /// Node that was created or updated by the approval.
    pub approved_node: Option<NodeId>,
    /// True if an administrator rejected the login.
    pub rejected: bool,
    /// Address from which the client started the login.
    pub source: Option<IpAddr>,
}

impl Codec for PendingLogin {
    type Message = v1::PendingLoginRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::PendingLoginRow {
            login: Some(v1::StartLogin {
                auth_id: self.auth_id.clone(),
                machine_key: self.machine_key.as_bytes().to_vec().into(),
                node_key: self.node_key.as_bytes().to_vec().into(),
                hostinfo_json: self.hostinfo_json.to_vec().into(),
                capver: u32::from(self.capver),
                ephemeral: self.ephemeral,
                source: self.source.map(|ip| ip.to_string()).unwrap_or_default(),
                requested_expiry_ms: self.requested_expiry.map(|at| at.unix_ms()),
                is_new_node: false,
            }),
            created_at_ms: self.created_at.unix_ms(),
            approved_node_id: self.approved_node.map(|id| id.0),
            rejected: self.rejected,
        })
    }

    fn from_message(row: v1::PendingLoginRow) -> Result<Self, RowError> {
        let login = row.login.ok_or(RowError::Field("login"))?;
        Ok(Self {
            auth_id: login.auth_id,
            machine_key: MachineKey::from_bytes(array("machine_key", &login.machine_key)?),
            node_key: NodeKey::from_bytes(array("node_key", &login.node_key)?),
            hostinfo_json: login.hostinfo_json.as_ref().into(),
            capver: u16::try_from(login.capver).map_err(|_| RowError::Field("capver"))?,
            ephemeral: login.ephemeral,
            requested_expiry: timestamp(login.requested_expiry_ms),
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
            approved_node: row.approved_node_id.map(NodeId),
            rejected: row.rejected,
            source: login.source.parse().ok(),
        })
    }
}

impl State {
    /// Returns the stored logins of a device.
    fn logins_of(&self, machine_key: MachineKey) -> impl Iterator<Item = &PendingLogin> {
        let entries = self.index.logins_by_machine.get(machine_key);
        entries.filter_map(|(_, auth_id)| Some(&**self.pending_login(auth_id)?))
    }

    /// Returns true if the device has since begun a login with another node key. A client keeps only
    /// its newest key, so approving this login would not connect it.
    pub fn is_superseded(&self, login: &PendingLogin) -> bool {
        self.logins_of(login.machine_key)
            .any(|other| other.created_at > login.created_at && other.node_key != login.node_key)
    }

    pub(crate) fn index_pending_login(
        &mut self,
        auth_id: &str,
        old: Option<&PendingLogin>,
        new: Option<&PendingLogin>,
    ) {
        if let Some(old) = old {
            let age = (old.created_at, auth_id.to_owned());
            self.index.logins_by_age.remove(&age);
            self.index.logins_by_machine.remove(old.machine_key, age);
        }
        if let Some(new) = new {
            let age = (new.created_at, auth_id.to_owned());
            self.index.logins_by_age.insert(age.clone());
            self.index.logins_by_machine.insert(new.machine_key, age);
        }
        self.refresh_login_deadline(auth_id);
    }
}
