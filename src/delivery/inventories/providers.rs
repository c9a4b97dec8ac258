//! What differs between providers: their addresses, their pages, and the fields of a device. Pure.

use std::collections::BTreeMap;

use hydrascale_state::inventories::Device;
use serde_json::Value;

/// Number of devices in a page. Jamf Pro allows 2,000, and Microsoft Graph 1,000.
const PAGE_DEVICES: usize = 500;
/// Fields of a `managedDevice` that become attributes under their own names.
const INTUNE_FIELDS: [&str; 6] = [
    "azureADRegistered",
    "complianceState",
    "deviceRegistrationState",
    "isEncrypted",
    "isSupervised",
    "managedDeviceOwnerType",
];
/// Attributes, and their places in Jamf Pro's record of a computer.
const JAMF_FIELDS: [(&str, &str); 5] = [
    ("SIPEnabled", "/security/sipStatus"),
    ("fileVaultStatus", "/operatingSystem/fileVault2Status"),
    ("firewallEnabled", "/security/firewallEnabled"),
    ("remoteManaged", "/general/remoteManagement/managed"),
    ("supervised", "/general/supervised"),
];
/// Text in the description of a Fleet policy that precedes the name of its attribute.
const FLEET_MARK: &str = "Tailscale: fleetPolicy:";

/// Service that lists managed devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Microsoft Intune, through Microsoft Graph.
    Intune,
    /// Jamf Pro, for its computers.
    JamfPro,
    /// Fleet.
    Fleet,
}

/// Devices of one response.
pub(super) struct Page {
    /// Each has the time of its last contact, in RFC 3339.
    pub(super) devices: Vec<(String, Device)>,
    /// URL of the next page.
    pub(super) next: Option<String>,
}

impl Provider {
    /// All providers.
    pub const ALL: [Self; 3] = [Self::Intune, Self::JamfPro, Self::Fleet];

    /// Returns the name of the inventory, which is the namespace of its attributes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Intune => "intune",
            Self::JamfPro => "jamfPro",
            Self::Fleet => "fleet",
        }
    }

    /// Returns the provider with this name, in any case.
    pub fn named(name: &str) -> Option<Self> {
        let name = name.replace(['-', '_', ' '], "");
        Self::ALL.into_iter().find(|provider| provider.name().eq_ignore_ascii_case(&name))
    }

    /// Returns the URL of the first page.
    pub(super) fn first_page(self, base: &str) -> String {
        self.page_url(base, 0)
    }

    /// Sorting by ID keeps a device that enrols meanwhile from shifting the pages.
    fn page_url(self, base: &str, number: usize) -> String {
        match self {
            Self::Intune => format!(
                "{base}/v1.0/deviceManagement/managedDevices?$top={PAGE_DEVICES}&$select=serialNumber,userPrincipalName,emailAddress,lastSyncDateTime,{}",
                INTUNE_FIELDS.join(",")
            ),
            Self::JamfPro => format!(
                "{base}/api/v3/computers-inventory?section=GENERAL&section=HARDWARE&section=OPERATING_SYSTEM&section=SECURITY\
                &section=USER_AND_LOCATION&sort=id%3Aasc&page-size={PAGE_DEVICES}&page={number}"
            ),
            Self::Fleet => format!(
                "{base}/api/v1/fleet/hosts?device_mapping=true&populate_policies=true&order_key=id&per_page={PAGE_DEVICES}&page={number}"
            ),
        }
    }

    /// Reads the page with this number; `None` if the body is no list of devices.
    pub(super) fn read_page(self, base: &str, number: usize, body: &Value) -> Option<Page> {
        let records = body[match self {
            Self::Intune => "value",
            Self::JamfPro => "results",
            Self::Fleet => "hosts",
        }]
        .as_array()?;
        let next = match self {
            Self::Intune => body["@odata.nextLink"].as_str().map(str::to_owned),
            Self::JamfPro | Self::Fleet => {
                (records.len() >= PAGE_DEVICES).then(|| self.page_url(base, number + 1))
            }
        };
        Some(Page {
            devices: records.iter().filter_map(|record| self.device(record)).collect(),
            next,
        })
    }

    fn device(self, record: &Value) -> Option<(String, Device)> {
        let text = |path: &str| {
            record
                .pointer(path)
                .and_then(Value::as_str)
                .map(str::trim)
                .unwrap_or_default()
                .to_owned()
        };
        let (serial_number, seen, mut users, attributes) = match self {
            Self::Intune => (
                text("/serialNumber"),
                text("/lastSyncDateTime"),
                vec![text("/userPrincipalName"), text("/emailAddress")],
                INTUNE_FIELDS
                    .iter()
                    .map(|field| (format!("intune:{field}"), record[field].clone()))
                    .collect(),
            ),
            Self::JamfPro => (
                text("/hardware/serialNumber"),
                text("/general/reportDate"),
                // A user name counts only without an address, because people can often choose theirs.
                vec![
                    Some(text("/userAndLocation/email"))
                        .filter(|email| !email.is_empty())
                        .unwrap_or_else(|| text("/userAndLocation/username")),
                ],
                JAMF_FIELDS
                    .iter()
                    .map(|(name, path)| {
                        (
                            format!("jamfPro:{name}"),
                            record.pointer(path).cloned().unwrap_or_default(),
                        )
                    })
                    .collect(),
            ),
            // Fleet also lists the devices that were bought, and have not enrolled yet.
            Self::Fleet
                if text("/mdm/enrollment_status") == "Pending"
                    && text("/osquery_version").is_empty() =>
            {
                return None;
            }
            Self::Fleet => (
                text("/hardware_serial"),
                text("/seen_time"),
                fleet_users(record),
                fleet_attributes(record),
            ),
        };
        users.retain(|user| !user.is_empty());
        Some((seen, Device { serial_number, users, attributes }))
    }
}

/// Returns the assigned addresses. Those of browser profiles are only observed.
fn fleet_users(host: &Value) -> Vec<String> {
    let mappings = host["device_mapping"].as_array().into_iter().flatten();
    let assigned = mappings.filter(|mapping| mapping["source"] != "google_chrome_profiles");
    assigned.filter_map(|mapping| mapping["email"].as_str().map(str::to_owned)).collect()
}

fn fleet_attributes(host: &Value) -> BTreeMap<String, Value> {
    let mut attributes = BTreeMap::from([("fleet:present".to_owned(), Value::Bool(true))]);
    for policy in host["policies"].as_array().into_iter().flatten() {
        let Some((_, rest)) =
            policy["description"].as_str().and_then(|text| text.split_once(FLEET_MARK))
        else {
            continue;
        };
        let name: String = rest
            .chars()
            .take_while(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
            .collect();
        if !name.is_empty() {
            // Of several policies with one name, all must pass.
            let value =
                attributes.entry(format!("fleetPolicy:{name}")).or_insert(Value::Bool(true));
            *value = Value::Bool(*value == true && policy["response"] == "pass");
        }
    }
    attributes
}
