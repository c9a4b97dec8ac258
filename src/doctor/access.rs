//! Users of this host, and their access to files by mode and access control list.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(crate) const READ: u32 = 4;
pub(crate) const WRITE: u32 = 2;
pub(crate) const ENTER: u32 = 1;

/// Maximum size of an access control list in bytes: 500 entries.
const ACL_BYTES_MAX: usize = 4096;
// Tags of its entries (`linux/posix_acl.h`).
const NAMED_USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const NAMED_GROUP: u16 = 0x08;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    /// Name, or the id if the user has none.
    pub(crate) name: String,
    pub(crate) uid: u32,
    pub(crate) groups: Vec<u32>,
}

/// Entry of an access control list.
struct Entry {
    tag: u16,
    rights: u32,
    id: u32,
}

impl User {
    /// Finds a user by name or id. An id needs no entry, as in a container.
    pub(crate) fn find(name_or_id: &str) -> Option<Self> {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        Self::parse(name_or_id, &read("/etc/passwd"), &read("/etc/group"))
    }

    pub(crate) fn parse(name_or_id: &str, passwd: &str, group: &str) -> Option<Self> {
        let mut entries = passwd.lines().filter_map(fields);
        let Some([name, _, uid, gid]) =
            entries.find(|entry| [entry[0], entry[2]].contains(&name_or_id))
        else {
            let uid = name_or_id.parse().ok()?;
            let name = name_or_id.to_owned();
            let groups = vec![uid];
            return Some(Self { name, uid, groups });
        };
        let groups = group
            .lines()
            .filter_map(fields)
            .filter(|[.., members]| members.split(',').any(|member| member == name))
            .map(|[_, _, gid, _]| gid)
            .chain([gid]);
        Some(Self {
            name: name.to_owned(),
            uid: uid.parse().ok()?,
            groups: groups.filter_map(|number| number.parse().ok()).collect(),
        })
    }

    /// Takes the groups of a running process, which a service manager may have chosen.
    pub(crate) fn with_groups_of(mut self, pid: i32) -> Self {
        if let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) {
            let lines = status
                .lines()
                .filter_map(|line| line.split_once(':'))
                .filter(|(name, _)| matches!(*name, "Gid" | "Groups"));
            let ids = lines.flat_map(|(_, ids)| ids.split_whitespace());
            self.groups = ids.filter_map(|id| id.parse().ok()).collect();
        }
        self
    }

    /// Returns true if the user has all of `rights` on a file, by the rules of acl(5).
    pub(crate) fn may(&self, rights: u32, path: &Path, about: &Metadata) -> bool {
        let mode = about.mode();
        let has = |granted: u32| granted & rights == rights;
        if self.uid == 0 {
            return true;
        }
        if self.uid == about.uid() {
            return has(mode >> 6);
        }
        // With a list, the mode's bits for the group are the mask of the entries.
        let list = read_acl(path);
        let mask = mode >> 3;
        let is_own = |entry: &&Entry| entry.tag == NAMED_USER && entry.id == self.uid;
        if let Some(entry) = list.iter().find(is_own) {
            return has(entry.rights & mask);
        }
        let by_group = list
            .iter()
            .filter_map(|entry| match entry.tag {
                OWNING_GROUP => Some((about.gid(), entry.rights)),
                NAMED_GROUP => Some((entry.id, entry.rights)),
                _ => None,
            })
            .chain(list.is_empty().then_some((about.gid(), mask)));
        let own = by_group.filter(|(gid, _)| self.groups.contains(gid));
        let granted = own.map(|(_, granted)| has(granted & mask)).max();
        granted.unwrap_or_else(|| has(mode))
    }
}

/// Returns the first four fields of a line of `/etc/passwd` or `/etc/group`.
fn fields(line: &str) -> Option<[&str; 4]> {
    let mut all = line.split(':');
    Some([all.next()?, all.next()?, all.next()?, all.next()?])
}

/// Returns the access control list of a file; empty if it has none.
fn read_acl(path: &Path) -> Vec<Entry> {
    let mut bytes = [0; ACL_BYTES_MAX];
    let len = rustix::fs::getxattr(path, "system.posix_acl_access", &mut bytes[..]);
    let after_version = bytes.get(4..len.unwrap_or(0)).unwrap_or_default();
    let entry = |&[t0, t1, rights, _, i0, i1, i2, i3]: &[u8; 8]| Entry {
        tag: u16::from_le_bytes([t0, t1]),
        rights: rights.into(),
        id: u32::from_le_bytes([i0, i1, i2, i3]),
    };
    after_version.as_chunks().0.iter().map(entry).collect()
}
