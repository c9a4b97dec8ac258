//! Sections of the configuration that a file manages.

use hydrascale_proto::state::v1::{ConfigSection, ManagedSectionRow, SetManagingFile};

use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::rights::Area;
use crate::{State, names};

/// Returns the area whose scope reads and changes a section.
pub const fn section_area(section: ConfigSection) -> Area {
    match section {
        ConfigSection::Policy | ConfigSection::RequestableGroups => Area::Policy,
        ConfigSection::Settings => Area::Settings,
        ConfigSection::Dns => Area::Dns,
        ConfigSection::Services => Area::Services,
        ConfigSection::Webhooks => Area::Webhooks,
        ConfigSection::LogStreams => Area::Audit,
        ConfigSection::PostureProviders => Area::Posture,
        ConfigSection::FederatedIdentities => Area::FederatedKeys,
    }
}

impl State {
    /// Returns the name of the file that was last applied to a section.
    pub fn managing_file(&self, section: ConfigSection) -> Option<&str> {
        self.managed_sections.get(&(section as u64)).map(|row| row.file.as_str())
    }
}

impl Txn<'_> {
    pub(crate) fn set_managing_file(&mut self, op: &SetManagingFile) -> OpResult {
        names::check_text(&op.file)?;
        if !op.file.is_empty() {
            self.put(ManagedSectionRow { section: op.section().into(), file: op.file.clone() });
        } else if self.state.managing_file(op.section()).is_some() {
            self.delete::<ManagedSectionRow>(op.section() as u64);
        }
        Ok(done(0))
    }
}
