//! `autoApprovers` and `nodeAttrs`.

use ipnet::{IpNet, Ipv4Net};

use super::decode::Decoder;
use super::selectors::SelectorContext;
use super::{AutoApprovers, NodeAttr, Text};
use crate::policy::hujson::{Member, Value};
use crate::policy::selector::parse_prefix;

/// Ranges inside 100.64.0.0/10 that Tailscale reserves: for its resolver and for ChromeOS virtual
/// machines.
const RESERVED: [&str; 2] = ["100.100.100.0/24", "100.115.92.0/23"];
const CGNAT: &str = "100.64.0.0/10";

impl Decoder<'_> {
    pub(super) fn auto_approvers(&mut self, value: &Value) -> AutoApprovers {
        let fields = self.fields(value, &["routes", "exitNode", "services"]);
        self.ignore_services(&fields);
        let mut approvers = AutoApprovers::default();
        if let Some(routes) = fields.get("routes") {
            for Member { at, key, value } in self.members(routes) {
                let Some(prefix) = parse_prefix(key) else {
                    self.error(*at, format!("autoApprovers: invalid route {key:?}"));
                    continue;
                };
                let texts = self.each(value, Self::text);
                let selectors = self.selectors(texts, SelectorContext::Owner);
                approvers.routes.push((prefix, selectors));
            }
        }
        let texts = self.texts(&fields, "exitNode");
        approvers.exit_node = self.selectors(texts, SelectorContext::Owner);
        approvers
    }

    pub(super) fn node_attr(&mut self, value: &Value) -> Option<NodeAttr> {
        let fields = self.fields(value, &["target", "attr", "app", "ipPool"]);
        let target = self.trimmed(&fields, "target");
        let app = fields.get("app").map(|value| self.attr_app(value));
        let attr = self.texts(&fields, "attr");
        Some(NodeAttr {
            target: self.selectors(target, SelectorContext::Target),
            attr: self.attr(attr),
            app: app.unwrap_or_default(),
            ip_pool: self
                .texts(&fields, "ipPool")
                .into_iter()
                .filter_map(|text| self.ip_pool(&text))
                .collect(),
        })
    }

    fn ip_pool(&mut self, text: &Text) -> Option<IpNet> {
        let pool = &text.text;
        let Ok(prefix) = pool.parse::<Ipv4Net>() else {
            self.error(text.at, format!("IPPool({pool}): not an IPv4 network"));
            return None;
        };
        let overlaps = |range: &str| {
            let range = range.parse::<Ipv4Net>();
            range.is_ok_and(|range| range.contains(&prefix) || prefix.contains(&range))
        };
        if RESERVED.iter().any(|range| overlaps(range)) {
            let message = format!("IPPool({pool}): network within reserved range");
            self.error(text.at, message);
            return None;
        }
        if !CGNAT
            .parse::<Ipv4Net>()
            .is_ok_and(|cgnat| cgnat.contains(&prefix))
        {
            let message = format!("nodeAttrs ipPool must be within {CGNAT}: {pool:?}");
            self.error(text.at, message);
            return None;
        }
        Some(prefix.trunc().into())
    }
}
