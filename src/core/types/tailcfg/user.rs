//! Users in register responses and netmaps.

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{Timestamp, UserId};

/// `tailcfg.User`: the owner in a register response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct User {
    /// User ID; 0 while no user is logged in.
    #[serde(rename = "ID")]
    pub id: UserId,
    /// Name shown in user interfaces.
    pub display_name: String,
    /// URL of the profile picture, or empty.
    #[serde(rename = "ProfilePicURL", skip_serializing_if = "is_default")]
    pub profile_pic_url: String,
    /// Time at which the user was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<Timestamp>,
}

/// `tailcfg.Login`: identity used for the login, in a register response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Login {
    /// `tailcfg.LoginID`; here equal to the user ID.
    #[serde(rename = "ID")]
    pub id: u64,
    /// `oidc`, or empty for local users.
    pub provider: String,
    /// Login name; by convention in the form of an e-mail address.
    pub login_name: String,
    /// Name shown in user interfaces.
    pub display_name: String,
    /// URL of the profile picture, or empty.
    #[serde(rename = "ProfilePicURL", skip_serializing_if = "is_default")]
    pub profile_pic_url: String,
}

/// `tailcfg.UserProfile`: owner of nodes in a netmap.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UserProfile {
    /// User ID, equal to `Node.User`.
    #[serde(rename = "ID")]
    pub id: UserId,
    /// Login name; SSH principals match it and `tailscale whois` shows it.
    pub login_name: String,
    /// Name shown in user interfaces.
    pub display_name: String,
    /// URL of the profile picture, or empty.
    #[serde(rename = "ProfilePicURL", skip_serializing_if = "is_default")]
    pub profile_pic_url: String,
    /// Groups visible to the receiving node, sorted.
    #[serde(skip_serializing_if = "is_default")]
    pub groups: Vec<String>,
}
