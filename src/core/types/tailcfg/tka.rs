//! Requests and responses of `/machine/tka/*` (Tailnet Lock).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Base64;
use crate::{NodeId, NodeKey};

/// Fields of all `tailcfg.TKA…Request` types. It has no `Debug` form, because it contains secrets.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TkaRequest {
    /// Key of the node that sends the request.
    pub node_key: NodeKey,
    /// Hash of the client's newest update; empty if it has no lock.
    pub head: String,
    /// `init/begin`: first update of the new lock.
    #[serde(rename = "GenesisAUM")]
    pub genesis_aum: Base64,
    /// `init/finish`: signatures of the existing nodes.
    pub signatures: BTreeMap<NodeId, Base64>,
    /// `init/finish`: disablement secret for the vendor's support.
    pub support_disablement: Base64,
    /// `sync/offer`: hashes of some earlier updates of the client.
    pub ancestors: Vec<String>,
    /// `sync/send`: updates that the server may lack, the oldest first.
    #[serde(rename = "MissingAUMs")]
    pub missing_aums: Vec<Base64>,
    /// `sync/send`: true if a user adds or removes keys.
    pub interactive: bool,
    /// `sign`: signature of a node key.
    pub signature: Base64,
    /// `disable`: secret that disables the lock.
    pub disablement_secret: Base64,
    /// `affected-sigs`: key whose signatures are requested.
    #[serde(rename = "KeyID")]
    pub key_id: Base64,
}

/// All `tailcfg.TKA…Response` types.
#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
pub enum TkaResponse {
    /// Response to `init/finish`, `sign` and `disable`.
    Done {},
    /// Response to `init/begin`.
    Begun {
        /// Nodes that the client must sign.
        need_signatures: Vec<TkaSignInfo>,
    },
    /// Response to `bootstrap` for a client without a lock.
    Genesis {
        /// First update.
        #[serde(rename = "GenesisAUM")]
        genesis_aum: Base64,
    },
    /// Response to `bootstrap` for a client whose lock is disabled.
    Secret {
        /// Secret with which it was disabled.
        disablement_secret: Base64,
    },
    /// Response to `sync/offer`.
    Offer {
        /// Hash of the server's newest update.
        head: String,
        /// Hashes of earlier updates, of which the client must have one.
        ancestors: Vec<String>,
        /// Updates that the client may lack, the oldest first.
        #[serde(rename = "MissingAUMs")]
        missing_aums: Vec<Base64>,
    },
    /// Response to `sync/send`.
    Head {
        /// Hash of the server's newest update.
        head: String,
    },
    /// Response to `affected-sigs`.
    Affected {
        /// Signatures that depend on the key.
        signatures: Vec<Base64>,
    },
}

/// `tailcfg.TKASignInfo`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TkaSignInfo {
    /// ID of the node.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// Node key to sign.
    pub node_public: NodeKey,
    /// Lock key with which the node signs its later node keys, if known.
    pub rotation_pubkey: Option<Base64>,
}
