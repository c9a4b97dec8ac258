//! What differs between providers: their addresses, their pages, and the fields of a device. Pure.

use std::collections::BTreeMap;

use hydrascale_state::inventories::Device;
use serde::Deserialize;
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
    pub(super) fn read_page(self, base: &str, number: usize, body: &[u8]) -> Option<Page> {
        let following = |count| (count >= PAGE_DEVICES).then(|| self.page_url(base, number + 1));
        let json = || serde_json::from_slice::<Value>(body).ok();
        Some(match self {
            Self::Intune => {
                let page = json()?;
                Page {
                    devices: page["value"].as_array()?.iter().map(intune_device).collect(),
                    next: page["@odata.nextLink"].as_str().map(str::to_owned),
                }
            }
            Self::JamfPro => {
                let devices =
                    Vec::from_iter(json()?["results"].as_array()?.iter().map(jamf_device));
                Page { next: following(devices.len()), devices }
            }
            Self::Fleet => {
                let FleetPage { hosts } = serde_json::from_slice(body).ok()?;
                Page {
                    next: following(hosts.len()),
                    devices: hosts.into_iter().filter_map(fleet_device).collect(),
                }
            }
        })
    }
}

fn text(record: &Value, path: &str) -> Option<String> {
    let text = record.pointer(path)?.as_str()?.trim();
    (!text.is_empty()).then(|| text.to_owned())
}

fn intune_device(record: &Value) -> (String, Device) {
    let attribute = |field: &&str| (format!("intune:{field}"), record[field].clone());
    let device = Device {
        serial_number: text(record, "/serialNumber").unwrap_or_default(),
        users: ["/userPrincipalName", "/emailAddress"]
            .iter()
            .filter_map(|path| text(record, path))
            .collect(),
        attributes: INTUNE_FIELDS.iter().map(attribute).collect(),
    };
    (text(record, "/lastSyncDateTime").unwrap_or_default(), device)
}

fn jamf_device(record: &Value) -> (String, Device) {
    let attribute = |(name, path): &(&str, &str)| {
        (format!("jamfPro:{name}"), record.pointer(path).cloned().unwrap_or_default())
    };
    // A user name counts only without an address, because people can often choose theirs.
    let user = text(record, "/userAndLocation/email")
        .or_else(|| text(record, "/userAndLocation/username"));
    let device = Device {
        serial_number: text(record, "/hardware/serialNumber").unwrap_or_default(),
        users: Vec::from_iter(user),
        attributes: JAMF_FIELDS.iter().map(attribute).collect(),
    };
    (text(record, "/general/reportDate").unwrap_or_default(), device)
}

/// Fleet cannot select fields, and repeats each policy for each host. So only these parts are kept.
#[derive(Deserialize)]
struct FleetPage {
    hosts: Vec<FleetHost>,
}

#[derive(Deserialize)]
struct FleetHost {
    hardware_serial: Option<String>,
    seen_time: Option<String>,
    osquery_version: Option<String>,
    mdm: Option<FleetEnrollment>,
    device_mapping: Option<Vec<FleetUser>>,
    policies: Option<Vec<FleetPolicy>>,
}

#[derive(Deserialize)]
struct FleetEnrollment {
    enrollment_status: Option<String>,
}

#[derive(Deserialize)]
struct FleetUser {
    email: Option<String>,
    source: Option<String>,
}

#[derive(Deserialize)]
struct FleetPolicy {
    description: Option<String>,
    response: Option<String>,
}

fn fleet_device(host: FleetHost) -> Option<(String, Device)> {
    // Fleet also lists the devices that were bought, and have not enrolled yet.
    let is_pending = host.mdm.and_then(|mdm| mdm.enrollment_status).as_deref() == Some("Pending");
    if is_pending && host.osquery_version.unwrap_or_default().is_empty() {
        return None;
    }
    // The addresses of browser profiles are only observed, not assigned.
    let users = host.device_mapping.into_iter().flatten();
    let assigned = users.filter(|user| user.source.as_deref() != Some("google_chrome_profiles"));
    let device = Device {
        serial_number: host.hardware_serial?,
        users: assigned.filter_map(|user| user.email).filter(|email| !email.is_empty()).collect(),
        attributes: fleet_attributes(&host.policies.unwrap_or_default()),
    };
    Some((host.seen_time.unwrap_or_default(), device))
}

fn fleet_attributes(policies: &[FleetPolicy]) -> BTreeMap<String, Value> {
    let mut attributes = BTreeMap::from([("fleet:present".to_owned(), Value::Bool(true))]);
    for policy in policies {
        let Some((_, rest)) =
            policy.description.as_ref().and_then(|text| text.split_once(FLEET_MARK))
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
            *value = Value::Bool(*value == true && policy.response.as_deref() == Some("pass"));
        }
    }
    attributes
}
