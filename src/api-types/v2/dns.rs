//! DNS settings.

use std::collections::BTreeMap;

use hydrascale_core::rights::Area::Dns;
use serde::{Deserialize, Serialize};

use crate::Method::{Delete, Get, Patch, Post, Put};
use crate::Permission::{Read, Write};
use crate::{Endpoint, NoBody};

pub const GET_NAMESERVERS: Endpoint<NoBody, GlobalResponse, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/dns/nameservers",
    Read(Dns),
    "dns.get",
);

pub const SET_NAMESERVERS: Endpoint<GlobalRequest, GlobalResponse, 1> = Endpoint::v2(
    Post,
    "/tailnet/{tailnet}/dns/nameservers",
    Write(Dns),
    "dns.set",
);

pub const GET_SEARCH_PATHS: Endpoint<NoBody, SearchResponse, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/dns/searchpaths",
    Read(Dns),
    "dns.get",
);

pub const SET_SEARCH_PATHS: Endpoint<SearchRequest, SearchResponse, 1> = Endpoint::v2(
    Post,
    "/tailnet/{tailnet}/dns/searchpaths",
    Write(Dns),
    "dns.set",
);

pub const GET_PREFERENCES: Endpoint<NoBody, MagicDns, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/dns/preferences",
    Read(Dns),
    "dns.get",
);

pub const SET_PREFERENCES: Endpoint<MagicDns, MagicDns, 1> = Endpoint::v2(
    Post,
    "/tailnet/{tailnet}/dns/preferences",
    Write(Dns),
    "dns.set",
);

pub const GET_CONFIGURATION: Endpoint<NoBody, ConfigurationResponse, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/dns/configuration",
    Read(Dns),
    "dns.get",
);

pub const SET_CONFIGURATION: Endpoint<Configuration, ConfigurationResponse, 1> = Endpoint::v2(
    Post,
    "/tailnet/{tailnet}/dns/configuration",
    Write(Dns),
    "dns.set",
);

pub const RESET_CONFIGURATION: Endpoint<NoBody, ConfigurationResponse, 1> = Endpoint::v2(
    Delete,
    "/tailnet/{tailnet}/dns/configuration",
    Write(Dns),
    "dns.reset",
);

pub const GET_SPLIT_DNS: Endpoint<NoBody, SplitResponse, 1> = Endpoint::v2(
    Get,
    "/tailnet/{tailnet}/dns/split-dns",
    Read(Dns),
    "dns.get",
);

pub const SET_SPLIT_DNS: Endpoint<SplitRequest, SplitResponse, 1> = Endpoint::v2(
    Put,
    "/tailnet/{tailnet}/dns/split-dns",
    Write(Dns),
    "dns.set",
);

pub const UPDATE_SPLIT_DNS: Endpoint<SplitRequest, SplitResponse, 1> = Endpoint::v2(
    Patch,
    "/tailnet/{tailnet}/dns/split-dns",
    Write(Dns),
    "dns.update_split",
);

/// List in a request. Go encodes an empty one as null.
pub type List<T> = Option<Vec<T>>;

/// Name servers by domain.
pub type SplitRequest = Option<BTreeMap<String, List<String>>>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct GlobalRequest {
    #[serde(deserialize_with = "Option::deserialize")]
    pub dns: List<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SearchRequest {
    #[serde(rename = "searchPaths", deserialize_with = "Option::deserialize")]
    pub domains: List<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct MagicDns {
    #[serde(rename = "magicDNS")]
    pub magic_dns: bool,
}

/// All settings. An absent field is empty or false, so a misspelt one must be refused.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Configuration {
    pub nameservers: List<Resolver>,
    #[serde(rename = "splitDNS")]
    pub split: Option<BTreeMap<String, List<Resolver>>>,
    pub search_paths: List<String>,
    pub preferences: Option<Preferences>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Preferences {
    #[serde(rename = "magicDNS")]
    pub magic_dns: bool,
    #[serde(rename = "overrideLocalDNS")]
    pub override_local_dns: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resolver {
    pub address: String,
    #[serde(default)]
    pub use_with_exit_node: bool,
}

impl From<String> for Resolver {
    fn from(address: String) -> Self {
        Self {
            address,
            use_with_exit_node: false,
        }
    }
}

/// Addresses of name servers by domain.
pub type SplitResponse = BTreeMap<String, Vec<String>>;

#[derive(Clone, Serialize, Deserialize)]
pub struct GlobalResponse {
    pub dns: Vec<String>,
    /// Only in the response to a change.
    #[serde(rename = "magicDNS", skip_serializing_if = "Option::is_none")]
    pub magic_dns: Option<bool>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SearchResponse {
    pub search_paths: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigurationResponse {
    pub nameservers: Vec<Resolver>,
    pub preferences: Preferences,
    pub search_paths: Vec<String>,
    #[serde(rename = "splitDNS")]
    pub split: BTreeMap<String, Vec<Resolver>>,
}
