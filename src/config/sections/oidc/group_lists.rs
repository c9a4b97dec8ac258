//! Lists of groups that are written as one text. The name of a group can contain spaces.

use super::{ProviderConfig, ROLES};
use crate::Origin;
use crate::reader::Reader;

const PROBLEM: &str = "has a space that may separate groups or belong to a name; write a list in \
                       the file, such as [vpn, Domain Users]";

impl ProviderConfig {
    /// Reports each such text, and takes it for one name, because a part may name a wider group.
    pub(super) fn refuse_unclear_groups(&mut self, reader: &mut Reader<'_>) {
        let block = self.block();
        let roles = self.roles.iter_mut().filter_map(|(role, groups)| {
            let (name, _) = ROLES.into_iter().find(|(_, listed)| listed == role)?;
            Some((format!("{block}.roles.{name}"), groups))
        });
        let allowed = (format!("{block}.allowed_groups"), &mut self.allowed_groups);
        for (key, groups) in roles.chain([allowed]) {
            let Some(setting) = reader.lookup(&key) else { continue };
            let Some(text) = setting.text() else { continue };
            // Spaces alone are headscale's way to write a list in a variable.
            let is_plain = matches!(setting.origin, Origin::Environment(_)) && !text.contains(", ");
            if !is_plain && text.split(',').any(|part| part.trim().contains(char::is_whitespace)) {
                *groups = vec![text.to_owned()];
                reader.tolerate(setting.error(PROBLEM));
            }
        }
    }
}
