//! Decoding of `derpMap`. A relay that clients cannot use is left out, and the caller decides if that
//! is an error.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_syntax::Position;
use hydrascale_syntax::hujson::{Kind, Value};
use hydrascale_types::RegionId;
use hydrascale_types::relay_field::{RelayField, is_dialable, is_label_char};
use hydrascale_types::tailcfg::{DerpNode, DerpRegion};

use super::decode::{Decoder, Fields};
use super::derp_regions::DerpRegions;

const REGION: [&str; 8] = [
    "RegionID",
    "RegionCode",
    "RegionName",
    "Latitude",
    "Longitude",
    "Avoid",
    "NoMeasureNoHome",
    "Nodes",
];
const NODE: [&str; 12] = [
    "Name",
    "RegionID",
    "HostName",
    "CertName",
    "IPv4",
    "IPv6",
    "STUNPort",
    "STUNOnly",
    "DERPPort",
    "InsecureForTests",
    "STUNTestIP",
    "CanPort80",
];

impl Decoder<'_> {
    pub(super) fn derp_map(&mut self, value: &Value) -> DerpRegions {
        let fields = self.fields(value, &["OmitDefaultRegions", "Regions", "HomeParams"]);
        self.ignore(&fields, "HomeParams", "clients choose a region by its latency");
        let mut map = DerpRegions {
            omit_default: self.flag(&fields, "OmitDefaultRegions"),
            regions: BTreeMap::new(),
        };
        let mut names = BTreeSet::new();
        for member in fields.get("Regions").map_or(&[][..], |v| self.members(v)) {
            let id = member.key.parse().ok().filter(|id| *id > 0);
            let Some(id) = id.map(RegionId) else {
                let message = format!("region {:?} must be a number from 1 to 65535", member.key);
                self.invalid(member.at, &message);
                continue;
            };
            let region = (member.value.kind != Kind::Null)
                .then(|| self.region(id, &member.value, &mut names));
            if region.as_ref().is_none_or(|region| !region.nodes.is_empty()) {
                map.regions.insert(id, region);
            }
        }
        map
    }

    fn region(&mut self, id: RegionId, value: &Value, names: &mut BTreeSet<String>) -> DerpRegion {
        let fields = self.fields(value, &REGION);
        self.same_region(id, &fields);
        let written = fields.get("Nodes").map_or(&[][..], |field| self.items(field));
        if written.is_empty() {
            self.invalid(value.at, &format!("region {id} has no nodes"));
        }
        let nodes = written.iter().filter_map(|node| self.relay(id, node, names)).collect();
        DerpRegion {
            region_id: id,
            region_code: self.label(&fields, "RegionCode"),
            region_name: self.label(&fields, "RegionName"),
            latitude: self.degrees(&fields, "Latitude", 90.0),
            longitude: self.degrees(&fields, "Longitude", 180.0),
            // `Avoid` is an older name; clients treat both alike.
            no_measure_no_home: self.flag(&fields, "NoMeasureNoHome") | self.flag(&fields, "Avoid"),
            nodes,
        }
    }

    /// Decodes a relay; `None` if clients cannot use it.
    fn relay(
        &mut self,
        region: RegionId,
        value: &Value,
        names: &mut BTreeSet<String>,
    ) -> Option<DerpNode> {
        let fields = self.fields(value, &NODE);
        self.same_region(region, &fields);
        let name = self.label(&fields, "Name");
        let reported = self.invalid_relays.count();
        let stun_port = self.integer(&fields, "STUNPort", -1).unwrap_or_default();
        let derp_port = self.integer(&fields, "DERPPort", 0).unwrap_or_default();
        let relay = DerpNode {
            name,
            region_id: region,
            host_name: self.checked(&fields, "HostName", RelayField::Host),
            cert_name: self.checked(&fields, "CertName", RelayField::Certificate),
            ipv4: self.checked(&fields, "IPv4", RelayField::Ipv4),
            ipv6: self.checked(&fields, "IPv6", RelayField::Ipv6),
            stun_port,
            stun_only: self.flag(&fields, "STUNOnly"),
            derp_port: u16::try_from(derp_port).unwrap_or_default(),
            insecure_for_tests: self.flag(&fields, "InsecureForTests"),
            stun_test_ip: self.checked(&fields, "STUNTestIP", RelayField::TestAddress),
            can_port_80: self.flag(&fields, "CanPort80"),
        };
        let name = &relay.name;
        if !self.is_derp_source && (name.is_empty() || !names.insert(name.clone())) {
            let message = format!("region {region}: each node needs a unique name, got: {name:?}");
            self.invalid(value.at, &message);
        }
        if !fields.contains_key("HostName") {
            self.invalid(value.at, "a node needs a HostName");
        }
        if !is_dialable(&relay.host_name, &relay.ipv4, &relay.ipv6) {
            let message = "the node has no address left: remove \"none\" from IPv4 or IPv6";
            self.invalid(value.at, message);
        }
        if relay.stun_only && relay.stun_port < 0 {
            let message = "a node with STUNOnly and STUNPort -1 does nothing: remove one of them";
            self.invalid(value.at, message);
        }
        (self.invalid_relays.count() == reported).then_some(relay)
    }

    fn invalid(&mut self, at: Position, problem: &str) {
        let section = if self.is_derp_source { "" } else { "derpMap: " };
        self.invalid_relays.push(at, format!("{section}{problem}"));
    }

    /// Decodes a text; an absent one is empty. The text is not quoted in the message, because a URL
    /// in the wrong field can have a password.
    fn checked(&mut self, fields: &Fields<'_>, name: &str, field: RelayField) -> String {
        let Some(text) = self.string(fields, name) else {
            return String::new();
        };
        if let Err(problem) = field.check(&text.text) {
            self.invalid(text.at, &format!("{name} {problem}"));
        }
        text.text
    }

    /// Decodes a name without its invalid characters, which are no reason to lose a working relay.
    fn label(&mut self, fields: &Fields<'_>, name: &str) -> String {
        let mut text = self.checked(fields, name, RelayField::Label);
        text.retain(is_label_char);
        text
    }

    /// Reports an error if `RegionID` is given and is not the id of the region.
    fn same_region(&mut self, id: RegionId, fields: &Fields<'_>) {
        let said = self.integer(fields, "RegionID", 1);
        let at = fields.get("RegionID").map(|value| value.at);
        if let Some((said, at)) = said.zip(at).filter(|(said, _)| *said != i32::from(id.0)) {
            let message = format!("RegionID {said} does not match region {id}");
            self.invalid(at, &message);
        }
    }

    /// Decodes a whole number from `least` to 65535.
    fn integer(&mut self, fields: &Fields<'_>, name: &str, least: i32) -> Option<i32> {
        let value = fields.get(name)?;
        let parsed = match &value.kind {
            Kind::Number(text) => text.parse().ok(),
            Kind::Null | Kind::Bool(_) | Kind::String(_) | Kind::Array(_) | Kind::Object(_) => None,
        };
        let number = parsed.filter(|number| (least..=i32::from(u16::MAX)).contains(number));
        if number.is_none() {
            let message = format!("{name} must be a number from {least} to 65535");
            self.invalid(value.at, &message);
        }
        number
    }

    fn degrees(&mut self, fields: &Fields<'_>, name: &str, most: f64) -> f64 {
        let Some(value) = fields.get(name) else {
            return 0.0;
        };
        let parsed = match &value.kind {
            Kind::Number(text) => text.parse::<f64>().ok(),
            Kind::Null | Kind::Bool(_) | Kind::String(_) | Kind::Array(_) | Kind::Object(_) => None,
        };
        let number = parsed.filter(|number| number.abs() <= most);
        if number.is_none() {
            let message = format!("{name} must be a number from -{most} to {most}");
            self.invalid(value.at, &message);
        }
        number.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::State;
    use hydrascale_types::tailcfg::{DerpHomeParams, DerpMap};

    use super::*;
    use crate::document::Document;
    use crate::node_table::policy_users::PolicyUsers;

    fn read(regions: &str) -> Result<DerpRegions, String> {
        let text = format!(r#"{{"derpMap": {{{regions}}}}}"#);
        crate::check(&text, &State::default()).map_err(|errors| errors.to_string())?;
        let document = Document::parse(&text, &PolicyUsers::default());
        document.map(|document| document.derp_map.unwrap()).map_err(|errors| errors.to_string())
    }

    fn replicas() -> DerpMap {
        let region = |id| DerpRegion { region_id: RegionId(id), ..DerpRegion::default() };
        let ids = [900, 901];
        DerpMap {
            home_params: Some(DerpHomeParams {
                region_score: Some(ids.map(|id| (RegionId(id), 1.0)).into()),
            }),
            regions: Some(ids.map(|id| (RegionId(id), region(id))).into()),
            omit_default_regions: true,
        }
    }

    #[test]
    fn regions_are_added_replaced_and_removed() {
        let policy = read(
            r#""Regions": {
                "1": {"RegionID": 1, "RegionCode": "own", "RegionName": "Own", "Nodes": [
                    {"name": "1a", "RegionID": 1, "HostName": "derp.example.com", "IPv6": "none",
                     "IPv4": "192.0.2.1", "STUNPort": -1, "DERPPort": 8443, "CanPort80": true}]},
                "900": null,
                "901": {"Nodes": [{"Name": "901x", "HostName": "other.example.com"}]},
            }"#,
        )
        .unwrap();
        let mut map = replicas();
        policy.merge_into(&mut map);
        let shown = serde_json::to_string(&map).unwrap();
        assert_eq!(
            shown,
            concat!(
                r#"{"HomeParams":{"RegionScore":{}},"Regions":{"1":{"RegionID":1,"#,
                r#""RegionCode":"own","RegionName":"Own","Nodes":[{"Name":"1a","RegionID":1,"#,
                r#""HostName":"derp.example.com","IPv4":"192.0.2.1","IPv6":"none","#,
                r#""STUNPort":-1,"DERPPort":8443,"CanPort80":true}]},"901":{"RegionID":901,"#,
                r#""RegionCode":"","RegionName":"","Nodes":[{"Name":"901x","RegionID":901,"#,
                r#""HostName":"other.example.com"}]}},"omitDefaultRegions":true}"#
            )
        );
    }

    #[test]
    fn regions_of_replicas_can_be_omitted() {
        let policy = read(
            r#""OmitDefaultRegions": true,
            "Regions": {"5": {"Nodes": [{"Name": "a", "HostName": "b"}]}}"#,
        );
        let mut map = replicas();
        policy.unwrap().merge_into(&mut map);
        assert_eq!(map.regions.unwrap().into_keys().collect::<Vec<_>>(), [RegionId(5)]);
    }

    #[test]
    fn a_relay_with_the_name_of_one_of_the_policy_is_renamed() {
        let mut map = DerpMap::default();
        for id in [5, 6] {
            let text =
                format!(r#""Regions":{{"{id}":{{"Nodes":[{{"Name":"a","HostName":"b"}}]}}}}"#);
            read(&text).unwrap().merge_into(&mut map);
        }
        assert_eq!(map.regions.unwrap()[&RegionId(5)].nodes[0].name, "5-1");
    }

    #[test]
    fn a_region_that_hides_a_replica_causes_a_warning() {
        let mut net = hydrascale_state::testing::Tailnet::new();
        net.start_replica(1);
        let text = r#"{"derpMap":{"Regions":{"900":{"Nodes":[{"Name":"a","HostName":"b"}]}}}}"#;
        let warnings = crate::check(text, &net.state).unwrap();
        assert!(warnings.to_string().contains("relay of replica 1"));
    }

    #[test]
    fn a_url_as_host_name_is_refused_but_does_not_close_a_stored_policy() {
        let text = r#"{"grants": [], "derpMap": {"Regions": {
            "5": {"Nodes": [{"Name": "a", "HostName": "https://relay.example.org:8443/derp"}]},
            "6": {"RegionName": "\"Six\"", "Nodes": [{"Name": "b", "HostName": "b"}]}}}}"#;
        let expected = "line 2, column 55: derpMap: HostName must be a host name or an address";
        let errors = crate::check(text, &State::default()).unwrap_err();
        assert!(errors.to_string().starts_with(expected), "{errors}");

        let users = PolicyUsers::default();
        let stored = Document::parse(text, &users).unwrap();
        let warnings = crate::check::warnings(&stored, &users);
        assert!(warnings.to_string().starts_with(expected), "{warnings}");
        let regions = stored.derp_map.unwrap().regions.into_values().flatten();
        assert_eq!(Vec::from_iter(regions.map(|region| region.region_name)), ["Six"]);
    }

    #[test]
    fn invalid_regions_are_refused() {
        let refused = |nodes: &str| {
            read(&format!(r#""Regions": {{"5": {{"Nodes": [{nodes}]}}}}"#)).unwrap_err()
        };
        assert!(refused("").contains("region 5 has no nodes"));
        assert!(refused(r#"{"Name": "a"}"#).contains("needs a HostName"));
        assert!(refused(r#"{"HostName": "a"}"#).contains("a unique name"));
        let twice = r#"{"Name": "a", "HostName": "b"}, {"Name": "a", "HostName": "c"}"#;
        assert!(refused(twice).contains("a unique name"));
        let node = |rest: &str| refused(&format!(r#"{{"Name": "a", "HostName": "b", {rest}}}"#));
        assert!(node(r#""IPv4": "::1""#).contains("IPv4 must be the IPv4 address"));
        assert!(node(r#""CertName": "sha256-raw:AB""#).contains("CertName must be a name"));
        assert!(node(r#""IPv4": "none", "IPv6": "none""#).contains("no address left"));
        assert!(node(r#""STUNOnly": true, "STUNPort": -1"#).contains("does nothing"));
        assert!(node(r#""DERPPort": 65536"#).contains("DERPPort must be a number from 0"));
        assert!(node(r#""STUNPort": -2"#).contains("STUNPort must be a number from -1"));
        assert!(node(r#""RegionID": 6"#).contains("RegionID 6 does not match region 5"));
        assert!(node(r#""Shoe": 6"#).contains("unknown field: \"Shoe\""));
        assert!(read(r#""Regions": {"0": null}"#).unwrap_err().contains("from 1 to 65535"));
    }
}
