//! Map of the DERP regions and relays: `tailcfg.DERPMap`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::RegionId;

/// `tailcfg.DERPMap`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DerpMap {
    /// Parameters for the choice of the home region (capver 65).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home_params: Option<DerpHomeParams>,
    /// All regions; always written. `null` keeps the regions that the client already has.
    pub regions: Option<BTreeMap<RegionId, DerpRegion>>,
    /// True if clients must drop their built-in regions.
    #[serde(rename = "omitDefaultRegions", skip_serializing_if = "is_default")]
    pub omit_default_regions: bool,
}

/// `tailcfg.DERPHomeParams`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DerpHomeParams {
    /// Factor on the latency of a region: below 1 makes it preferred, above 1 avoided. `None` keeps
    /// the current factors, an empty map resets them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region_score: Option<BTreeMap<RegionId, f64>>,
}

/// `tailcfg.DERPRegion`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DerpRegion {
    /// At least 1; 900 to 999 for self-hosted regions.
    #[serde(rename = "RegionID")]
    pub region_id: RegionId,
    /// Short name.
    pub region_code: String,
    /// Long name.
    pub region_name: String,
    /// Latitude in degrees.
    #[serde(skip_serializing_if = "is_default")]
    pub latitude: f64,
    /// Longitude in degrees.
    #[serde(skip_serializing_if = "is_default")]
    pub longitude: f64,
    /// True if clients must neither measure the region nor choose it as home region (capver 115).
    #[serde(skip_serializing_if = "is_default")]
    pub no_measure_no_home: bool,
    /// Relays in the order in which clients try them.
    pub nodes: Vec<DerpNode>,
}

impl DerpRegion {
    /// Renames the relays whose names are empty or in `used`, and adds all names to `used`. Clients
    /// look up the relay that they measure by its name, in all regions.
    pub fn make_names_unique(&mut self, used: &mut BTreeSet<String>) {
        let mut number = 0;
        for relay in &mut self.nodes {
            while relay.name.is_empty() || !used.insert(relay.name.clone()) {
                number += 1;
                relay.name = format!("{}-{number}", self.region_id);
            }
        }
    }
}

/// `tailcfg.DERPNode`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DerpNode {
    /// Name, unique over all regions.
    pub name: String,
    /// Region of the relay.
    #[serde(rename = "RegionID")]
    pub region_id: RegionId,
    /// DNS name or address that clients connect to.
    pub host_name: String,
    /// Expected certificate name, or `sha256-raw:<hex>` to pin one.
    #[serde(skip_serializing_if = "is_default")]
    pub cert_name: String,
    /// IPv4 address; empty means DNS lookup, `none` disables IPv4.
    #[serde(rename = "IPv4", skip_serializing_if = "is_default")]
    pub ipv4: String,
    /// IPv6 address; empty means DNS lookup, `none` disables IPv6.
    #[serde(rename = "IPv6", skip_serializing_if = "is_default")]
    pub ipv6: String,
    /// UDP port of STUN; 0 means 3478, -1 disables STUN.
    #[serde(rename = "STUNPort", skip_serializing_if = "is_default")]
    pub stun_port: i32,
    /// True if the relay only answers STUN and does not relay packets.
    #[serde(rename = "STUNOnly", skip_serializing_if = "is_default")]
    pub stun_only: bool,
    /// TCP port of DERP; 0 means 443.
    #[serde(rename = "DERPPort", skip_serializing_if = "is_default")]
    pub derp_port: u16,
    /// True if clients skip certificate checks.
    #[serde(skip_serializing_if = "is_default")]
    pub insecure_for_tests: bool,
    /// Address of the STUN server in tests.
    #[serde(rename = "STUNTestIP", skip_serializing_if = "is_default")]
    pub stun_test_ip: String,
    /// True if `/generate_204` is served on port 80.
    #[serde(rename = "CanPort80", skip_serializing_if = "is_default")]
    pub can_port_80: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tailcfg::decode;

    #[test]
    fn regions_are_keyed_by_number_as_text_and_always_written() {
        let json = r#"{"Regions":{"900":{"RegionID":900,"RegionCode":"r1","RegionName":"Replica 1","Nodes":[{"Name":"900a","RegionID":900,"HostName":"192.0.2.1","IPv6":"none","STUNPort":-1,"DERPPort":8443}]}},"omitDefaultRegions":true}"#;
        let map: DerpMap = decode(json.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string(&map).unwrap(), json);
        assert_eq!(serde_json::to_string(&DerpMap::default()).unwrap(), r#"{"Regions":null}"#);
    }
}
