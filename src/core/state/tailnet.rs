//! Data that exists once per tailnet: settings, cluster-wide keys and ID counters.

pub(crate) mod additional;
mod follow;
pub(crate) mod isolation;
pub(crate) mod locator;
pub(crate) mod quotas;

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use bytes::Bytes;
use hydrascale_proto::state::v1::{self, ObservedPeriod, RefreshRound};
use hydrascale_types::{TailnetId, Timestamp};

use super::tables::Codec;
use super::tables::codec::{array, encode, optional};
use super::{Change, Settings, State};
use crate::tables::convert::{settings_from_proto, settings_to_proto};
use crate::tables::load_error::RowError;

/// Tailnet-wide data, created by the first command of a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Tailnet {
    /// Values from the configuration file. [`crate::State::settings`] has the values in effect.
    pub settings: Settings,
    /// True if new nodes wait for the approval of an administrator.
    pub(super) device_approval: bool,
    /// Noise private key of the control plane: 32 raw bytes, or the sealed key.
    pub(super) noise_private_key: Bytes,
    /// Key of the hash with which secrets are stored.
    pub(super) secret_pepper: [u8; 32],
    /// Last assigned IDs. They are stored because IDs are never reused.
    pub(super) last_user_id: u64,
    pub(super) last_node_id: u64,
    pub(super) last_pre_auth_key_id: u64,
    pub(super) last_api_key_id: u64,
    pub(super) last_access_request_id: u64,
    /// Zero until the first tailnet lists an additional one.
    pub(super) last_tailnet_id: u64,
    /// Last round of the token refresh at each identity provider, the oldest first.
    pub(super) refresh_rounds: Vec<RefreshRound>,
    /// Last allocated addresses, after which sequential allocation continues.
    pub(super) last_ipv4: Option<Ipv4Addr>,
    pub(super) last_ipv6: Option<Ipv6Addr>,
    /// Time up to which key expiries were announced, so that each is announced only once.
    pub(super) announced_until: Timestamp,
    /// Periods that count towards the absence of a node, the oldest first.
    pub(super) observed: Vec<ObservedPeriod>,
}

impl Tailnet {
    /// Returns the row of a new tailnet, without a Noise key.
    pub(super) fn new(id: TailnetId, settings: Settings, secret_pepper: [u8; 32]) -> Self {
        Self {
            settings,
            noise_private_key: Bytes::new(),
            secret_pepper,
            device_approval: false,
            last_user_id: id.object_ids().start,
            last_node_id: id.object_ids().start,
            last_pre_auth_key_id: 0,
            last_api_key_id: 0,
            last_access_request_id: 0,
            last_tailnet_id: 0,
            refresh_rounds: Vec::new(),
            last_ipv4: None,
            last_ipv6: None,
            announced_until: Timestamp::default(),
            observed: Vec::new(),
        }
    }
}

impl fmt::Debug for Tailnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tailnet")
            .field("settings", &self.settings)
            .field("last_user_id", &self.last_user_id)
            .field("last_node_id", &self.last_node_id)
            .field("last_pre_auth_key_id", &self.last_pre_auth_key_id)
            .field("last_api_key_id", &self.last_api_key_id)
            .field("last_access_request_id", &self.last_access_request_id)
            .field("last_tailnet_id", &self.last_tailnet_id)
            .field("refresh_rounds", &self.refresh_rounds)
            .field("last_ipv4", &self.last_ipv4)
            .field("last_ipv6", &self.last_ipv6)
            .field("announced_until", &self.announced_until)
            .field("observed", &self.observed)
            .finish_non_exhaustive()
    }
}

impl Codec for Tailnet {
    type Message = v1::TailnetRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::TailnetRow {
            settings: Some(settings_to_proto(&self.settings)),
            noise_private_key: self.noise_private_key.clone(),
            secret_pepper: self.secret_pepper.to_vec().into(),
            device_approval: self.device_approval,
            last_user_id: self.last_user_id,
            last_node_id: self.last_node_id,
            last_pre_auth_key_id: self.last_pre_auth_key_id,
            last_api_key_id: self.last_api_key_id,
            last_access_request_id: self.last_access_request_id,
            last_tailnet_id: self.last_tailnet_id,
            refresh_rounds: self.refresh_rounds.clone(),
            now_ms: self.announced_until.unix_ms(),
            observed: self.observed.clone(),
            last_ipv4: self.last_ipv4.map(|ip| ip.octets().to_vec()).unwrap_or_default().into(),
            last_ipv6: self.last_ipv6.map(|ip| ip.octets().to_vec()).unwrap_or_default().into(),
        })
    }

    fn from_message(row: v1::TailnetRow) -> Result<Self, RowError> {
        let settings = row.settings.as_ref().ok_or(RowError::Field("settings"))?;
        Ok(Self {
            settings: settings_from_proto(settings).map_err(|_| RowError::Field("settings"))?,
            noise_private_key: row.noise_private_key,
            secret_pepper: array("secret_pepper", &row.secret_pepper)?,
            device_approval: row.device_approval,
            last_user_id: row.last_user_id,
            last_node_id: row.last_node_id,
            last_pre_auth_key_id: row.last_pre_auth_key_id,
            last_api_key_id: row.last_api_key_id,
            last_access_request_id: row.last_access_request_id,
            last_tailnet_id: row.last_tailnet_id,
            refresh_rounds: row.refresh_rounds,
            last_ipv4: optional(&row.last_ipv4, |ip| array("last_ipv4", ip).map(Ipv4Addr::from))?,
            last_ipv6: optional(&row.last_ipv6, |ip| {
                array::<16>("last_ipv6", ip).map(Ipv6Addr::from)
            })?,
            announced_until: Timestamp::from_unix_ms(row.now_ms),
            observed: row.observed,
        })
    }
}

impl State {
    pub(crate) fn index_tailnet(
        &mut self,
        _key: &(),
        old: Option<&Tailnet>,
        new: Option<&Tailnet>,
    ) {
        if old.zip(new).is_none_or(|(old, new)| {
            old.settings != new.settings || old.device_approval != new.device_approval
        }) {
            self.resolve_settings();
        }
    }
}

impl Change {
    pub(crate) fn mark_tailnet(&mut self, before: &State, _key: &(), new: Option<&Tailnet>) {
        self.settings |= match before.tailnet().zip(new) {
            Some((old, new)) => {
                old.settings != new.settings || old.device_approval != new.device_approval
            }
            // An additional tailnet has no readers before its first row.
            None => before.is_first(),
        };
    }
}
