//! Parts of Tailscale's policy language that have no effect here. Each of them can only add access,
//! so it is left out with a warning.

use super::Text;
use super::decode::{Decoder, Fields};
use super::selectors::SelectorContext;

const NO_SERVICE_ATTRIBUTES: &str = "services have no attributes; name the tags of their hosts";
const NO_SHARING: &str = "nodes cannot be shared between tailnets";

/// Sections of the top level, with the reason why they have no effect.
const SECTIONS: [(&str, &str); 3] = [
    ("attrConfig", "only administrators set custom: attributes, and peers do not receive them"),
    ("externalTailnets", NO_SHARING),
    ("extraDNSRecords", "add the records with `dns add`"),
];

impl Decoder<'_> {
    pub(super) fn ignore_sections(&mut self, fields: &Fields<'_>) {
        for (name, reason) in SECTIONS {
            self.ignore(fields, name, reason);
        }
    }

    /// Warns about a field, unless it is absent or empty.
    pub(super) fn ignore(&mut self, fields: &Fields<'_>, name: &str, reason: &str) {
        if let Some(value) = fields.get(name).filter(|value| !value.is_empty()) {
            self.warn(value.at, format!("{name} has no effect: {reason}"));
        }
    }

    /// Warns and returns true if Tailscale allows a selector here that can match nothing.
    pub(super) fn ignores_selector(&mut self, text: &Text, context: SelectorContext) -> bool {
        use SelectorContext::{AclDst, GrantDst, Owner, Recorder, Src, SshDst, SshSrc, Target};
        let has_prefix = |prefix: &str| text.text.starts_with(prefix);
        let reason = match context {
            Target if has_prefix("svc:") => NO_SERVICE_ATTRIBUTES,
            Src | SshSrc if has_prefix("group://") || has_prefix("tag://") => NO_SHARING,
            Src | SshSrc if text.text == "autogroup:shared" => NO_SHARING,
            AclDst | GrantDst | Target | Src | SshSrc | SshDst | Owner | Recorder => return false,
        };
        self.warn(text.at, format!("{:?} is ignored: {reason}", text.text));
        true
    }
}
