//! Serial numbers and inventories.

use hydrascale_proto::state::v1;
use hydrascale_state::inventories::{Device, Inventory, source_hash};

use super::draw::{Draw, Drawn, Needs, PEOPLE};
use super::users::email;

const NAMES: [&str; 2] = ["intune", "assets"];
/// Two spellings of one number, and a placeholder.
const NUMBERS: [&str; 6] = ["C02AB1", "c02 ab1", "PF3X9", "5CD71", "R90K2", "Default string"];

impl Draw<'_> {
    pub(super) fn report_serial_numbers(&self) -> Drawn<v1::ReportSerialNumbers> {
        let is_on = self.state.settings().is_some_and(|settings| settings.collects_serial_numbers);
        if !is_on && self.chance(80) {
            return Err(Needs("ChangeSettings"));
        }
        let numbers = self.texts(25, &NUMBERS);
        Ok(v1::ReportSerialNumbers {
            node_id: self.node_id()?,
            is_disabled: numbers.is_empty(),
            numbers,
        })
    }

    pub(super) fn confirm_serial_numbers(&self) -> Drawn<v1::ConfirmSerialNumbers> {
        let reports = |node: &hydrascale_state::Node| !node.reported_serial_numbers().is_empty();
        let node =
            self.prefer(self.state.nodes().map(AsRef::as_ref), reports, "ReportSerialNumbers")?;
        Ok(v1::ConfirmSerialNumbers {
            node_id: node.id.0,
            numbers: node.reported_serial_numbers().to_vec(),
        })
    }

    pub(super) fn put_inventory(&self) -> Drawn<v1::PutInventory> {
        Ok(v1::PutInventory {
            name: self.text(&NAMES),
            encrypted_source: self.bytes(),
            summary: "mdm.example.com".into(),
        })
    }

    fn inventory_name(&self) -> Drawn<String> {
        let inventory = self.pick(self.state.inventories()).ok_or(Needs("PutInventory"))?;
        Ok(self.or_unknown(&inventory.name))
    }

    pub(super) fn delete_inventory(&self) -> Drawn<v1::DeleteInventory> {
        Ok(v1::DeleteInventory { name: self.inventory_name()? })
    }

    pub(super) fn request_sync(&self) -> Drawn<v1::RequestSync> {
        Ok(v1::RequestSync { name: self.inventory_name()?, accepted_removals: self.range(0..5) })
    }

    pub(super) fn sync_inventory(&self) -> Drawn<v1::SyncInventory> {
        let name = self.one_of(NAMES);
        let device = |serial_number| Device {
            serial_number,
            users: Vec::from_iter(self.maybe(20, || email(self.one_of(PEOPLE)))),
            attributes: [(format!("{name}:compliant"), self.chance(70).into())].into(),
        };
        let devices = self.texts(70, &NUMBERS).into_iter().map(device);
        let inventory = Inventory::new(name, devices.collect());
        let plan = inventory.plan(self.state, self.one_of([0, 100]));
        let source = self.state.inventory(name).map(source_hash).unwrap_or_default();
        let commands = inventory.commands(&plan, &source, self.maybe(85, || self.lifetime_ms()));
        commands.into_iter().next().ok_or(Needs("ReportSerialNumbers"))
    }
}
