//! Warnings about entries of `nodeAttrs` that do not do what they seem to do for Funnel.

use hydrascale_syntax::PolicyError;

use super::{FUNNEL, FUNNEL_INGRESS, FunnelPorts, IngressTags};
use crate::document::{Document, Text};
use crate::selector::Selector;

pub(crate) fn funnel_warnings(document: &Document) -> Vec<PolicyError> {
    let has_ingress = !IngressTags::of(document).is_empty();
    let mut warnings = Vec::new();
    for entry in &document.node_attrs {
        let mut warn = |at, message| warnings.push(PolicyError { at, message });
        for Text { at, text: name } in &entry.names {
            if name == FUNNEL && !has_ingress {
                let reason = format!("no tag has the attribute {FUNNEL_INGRESS:?}");
                warn(*at, format!("{FUNNEL:?} has no effect: {reason}"));
            } else if FunnelPorts::is_attribute(name) && FunnelPorts::parse(name).is_none() {
                let advice = "end it with a list such as ?ports=443,8000-8010";
                warn(*at, format!("{name:?} allows no port: {advice}"));
            }
        }
        let is_ingress = entry.has(FUNNEL_INGRESS);
        for target in entry.target.iter().filter(|_| is_ingress) {
            if !matches!(target.selector, Selector::Tag(_)) {
                let text = &target.text;
                warn(
                    target.at,
                    format!(
                        "{FUNNEL_INGRESS:?} has no effect on {text:?}: the target must be a tag"
                    ),
                );
            }
        }
    }
    warnings
}
