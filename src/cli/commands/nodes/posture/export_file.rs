//! Reader of the lists of devices that tools export and spreadsheets save. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use hydrascale_api_types::posture::ImportedDevice;
use serde_json::Value;

/// Headers of the serial number, as [`key`] writes them.
const SERIAL_HEADERS: [&str; 8] = [
    "serialnumber",
    "serial",
    "serialno",
    "hardwareserial",
    "hardwareserialnumber",
    "deviceserialnumber",
    "servicetag",
    "sn",
];
/// Headers of the assigned user, the most reliable first.
const USER_HEADERS: [&str; 17] = [
    "email",
    "emailaddress",
    "useremail",
    "primaryuseremailaddress",
    "userprincipalname",
    "primaryuserupn",
    "upn",
    "assigneduser",
    "assignedto",
    "assignee",
    "checkedoutto",
    "usedby",
    "employee",
    "primaryuser",
    "user",
    "username",
    "owner",
];
/// Number of rows in which the header is searched, for files that start with a title.
const TITLE_ROWS_MAX: usize = 20;

/// Columns to use in place of the usual ones.
#[derive(Debug, Default, Args)]
pub(super) struct Columns {
    /// Column with the serial number, if its name is unusual
    #[arg(long, value_name = "COLUMN")]
    serial_column: Option<String>,
    /// Column with the address or name of the user who must own the node, or none
    #[arg(long, value_name = "COLUMN")]
    user_column: Option<String>,
    /// Column that becomes an attribute; can be repeated [default: all other columns]
    #[arg(long = "column", value_name = "COLUMN")]
    attributes: Vec<String>,
}

/// Devices of a file.
#[derive(Debug, PartialEq)]
pub(super) struct Export {
    pub(super) devices: Vec<ImportedDevice>,
    /// Place of each device in the file.
    pub(super) places: Vec<String>,
    /// Sentence about the columns that were used.
    pub(super) description: String,
    pub(super) warning: Option<String>,
}

/// Rows with their places, each with a value for some of the headers.
#[derive(Default)]
struct Sheet {
    headers: Vec<String>,
    rows: Vec<(String, BTreeMap<usize, String>)>,
}

impl Export {
    pub(super) fn parse(text: &str, columns: &Columns, namespace: &str) -> anyhow::Result<Self> {
        let text = text.trim_start_matches('\u{feff}');
        ensure!(!text.trim().is_empty(), "the file is empty");
        let serial_keys = columns
            .serial_column
            .as_deref()
            .map_or_else(|| SERIAL_HEADERS.map(str::to_owned).into(), |name| vec![key(name)]);
        let sheet = match text.trim_start().starts_with(['[', '{']) {
            true => Sheet::of_json(text)?,
            false => Sheet::of_csv(text, &serial_keys)?,
        };
        let serial = sheet.find(&serial_keys).with_context(|| {
            format!(
                "no column has the serial number; name one with --serial-column: {}",
                sheet.list()
            )
        })?;
        let user = match columns.user_column.as_deref() {
            Some("none") => None,
            Some(name) => Some(sheet.column(name)?),
            None => sheet.find(&USER_HEADERS),
        };
        let attributes = sheet.attributes(columns, [Some(serial), user])?;
        ensure!(!sheet.rows.is_empty(), "the file has no devices");
        let device = |row: &BTreeMap<usize, String>| ImportedDevice {
            serial_number: row
                .get(&serial)
                .map(|cell| plain_serial_number(cell))
                .unwrap_or_default(),
            user: user
                .and_then(|user| row.get(&user))
                .map(|cell| plain_user(cell))
                .unwrap_or_default(),
            attributes: attributes
                .iter()
                .filter_map(|(name, column)| Some((name.clone(), value(row.get(column)?))))
                .collect(),
        };
        let names = Vec::from_iter(
            ["present"]
                .into_iter()
                .chain(attributes.keys().map(String::as_str))
                .map(|name| format!("{namespace}:{name}")),
        );
        let owner = user.map_or_else(
            || "no column names the user, so any owner matches".to_owned(),
            |user| format!("users from {:?}", sheet.headers[user]),
        );
        let mut cells = sheet.rows.iter().flat_map(|(_, row)| row);
        let unused = cells.find(|(_, cell)| {
            user.is_none() && columns.user_column.is_none() && cell.contains('@')
        });
        let warning = unused.map(|(column, _)| {
            format!(
                "the owners of nodes are not checked; if {:?} names them, add --user-column",
                sheet.headers[*column]
            )
        });
        Ok(Self {
            warning,
            description: format!(
                "Serial numbers from {:?}; {owner}; attributes {}",
                sheet.headers[serial],
                names.join(", ")
            ),
            devices: sheet.rows.iter().map(|(_, row)| device(row)).collect(),
            places: sheet.rows.into_iter().map(|(place, _)| place).collect(),
        })
    }
}

impl Sheet {
    /// The separator is the one that makes the serial number a column of its own.
    fn of_csv(text: &str, serial_keys: &[String]) -> anyhow::Result<Self> {
        let records = |separator| {
            csv::ReaderBuilder::new()
                .delimiter(separator)
                .has_headers(false)
                .flexible(true)
                .trim(csv::Trim::All)
                .from_reader(text.as_bytes())
                .into_records()
        };
        let candidates = b",;\t|".iter().flat_map(|&separator| {
            let first = records(separator).take(TITLE_ROWS_MAX).map_while(Result::ok).enumerate();
            first
                .filter(|(_, row)| row.iter().any(|cell| serial_keys.contains(&key(cell))))
                .map(move |(position, row)| (separator, position, row))
        });
        let (separator, position, header) = candidates
            .min_by_key(|(_, position, row)| (std::cmp::Reverse(row.iter().filter(|cell| !cell.is_empty()).count()), *position))
            .context("no column has the serial number: add a header row with \"serial number\", or name the column with --serial-column")?;
        let mut sheet =
            Self { headers: header.iter().map(str::to_owned).collect(), rows: Vec::new() };
        for record in records(separator).skip(position + 1) {
            let record = record?;
            // The position is that of the empty lines before a row.
            let (line, byte) =
                record.position().map_or((0, 0), |at| (at.line() as usize, at.byte() as usize));
            let skipped = text
                .as_bytes()
                .iter()
                .skip(byte)
                .take_while(|byte| b"\r\n".contains(byte))
                .filter(|byte| **byte == b'\n');
            let line = line + skipped.count();
            let cells: BTreeMap<usize, String> = record
                .iter()
                .map(str::to_owned)
                .enumerate()
                .filter(|(_, cell)| !cell.is_empty())
                .collect();
            if cells.keys().any(|column| *column >= header.len())
                || cells.values().any(|cell| {
                    cell.contains(['\r', '\n'])
                        && !is_quoted(cell, text.get(byte..).unwrap_or_default())
                })
            {
                bail!("line {line} does not fit the header: check its separators and quotes");
            }
            if !cells.is_empty() {
                sheet.rows.push((format!("line {line}"), cells));
            }
        }
        Ok(sheet)
    }

    /// Reads a list of objects, which can be the only list in an object.
    fn of_json(text: &str) -> anyhow::Result<Self> {
        let json: Value = serde_json::from_str(text).context("invalid JSON")?;
        let lists = Vec::from_iter(
            json.as_object()
                .into_iter()
                .flat_map(|object| object.values())
                .chain([&json])
                .filter_map(Value::as_array),
        );
        let [list] = lists[..] else {
            bail!("expected one list of devices, and found {}", lists.len())
        };
        let mut sheet = Self::default();
        let mut positions = BTreeMap::new();
        for (number, device) in (1..).zip(list) {
            ensure!(device.is_object(), "device {number} is not an object");
            let mut cells = BTreeMap::new();
            flatten("", device, &mut |name, cell| {
                let column = *positions.entry(name.to_owned()).or_insert_with(|| {
                    sheet.headers.push(name.to_owned());
                    sheet.headers.len() - 1
                });
                cells.extend((!cell.is_empty()).then_some((column, cell)));
            });
            sheet.rows.push((format!("device {number}"), cells));
        }
        Ok(sheet)
    }

    fn find(&self, keys: &[impl AsRef<str>]) -> Option<usize> {
        keys.iter().find_map(|wanted| {
            self.headers.iter().position(|header| key(header) == wanted.as_ref())
        })
    }

    fn column(&self, name: &str) -> anyhow::Result<usize> {
        self.find(&[key(name)])
            .with_context(|| format!("there is no column {name:?}; the file has {}", self.list()))
    }

    fn list(&self) -> String {
        Vec::from_iter(
            self.headers
                .iter()
                .take(50)
                .map(|header| format!("\"{:.40}\"", header.escape_debug().to_string())),
        )
        .join(", ")
    }

    /// Returns the columns that become attributes, by the names of those.
    fn attributes(
        &self,
        columns: &Columns,
        used: [Option<usize>; 2],
    ) -> anyhow::Result<BTreeMap<String, usize>> {
        let mut seen = BTreeSet::new();
        if let Some(repeated) =
            self.headers.iter().find(|header| !key(header).is_empty() && !seen.insert(key(header)))
        {
            bail!("two columns are named {repeated:?}: rename or delete one");
        }
        let selected = match columns.attributes.as_slice() {
            [] => (0..self.headers.len()).filter(|column| !used.contains(&Some(*column))).collect(),
            names => {
                names.iter().map(|name| self.column(name)).collect::<anyhow::Result<Vec<_>>>()?
            }
        };
        let name = |header: &str| {
            Vec::from_iter(
                header.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()),
            )
            .join("_")
            .to_ascii_lowercase()
        };
        Ok(selected
            .into_iter()
            .map(|column| (name(&self.headers[column]), column))
            .filter(|(name, _)| !name.is_empty() && name != "present")
            .collect())
    }
}

/// Returns true if a cell stands in quotes in the text from its row on. After a stray quote, the
/// reader takes the following rows for a part of the cell.
fn is_quoted(cell: &str, text: &str) -> bool {
    text.split_once(&cell.replace('"', "\"\""))
        .is_some_and(|(_, rest)| rest.trim_start().starts_with('"'))
}

/// Removes the marks with which a spreadsheet keeps leading zeros: `="007"` and `'007`.
fn plain_serial_number(cell: &str) -> String {
    cell.trim_start_matches(['=', '\'']).trim_matches('"').to_owned()
}

/// Takes the address from `Name <address>`.
fn plain_user(cell: &str) -> String {
    cell.rsplit('<').next().unwrap_or(cell).trim_end_matches('>').to_lowercase()
}

/// Passes on the scalars of an object with their paths. Lists cannot be attributes.
fn flatten(path: &str, value: &Value, add: &mut dyn FnMut(&str, String)) {
    match value {
        Value::Object(members) => members
            .iter()
            .for_each(|(name, member)| flatten(format!("{path} {name}").trim_start(), member, add)),
        Value::String(text) => add(path, text.trim().to_owned()),
        Value::Bool(_) | Value::Number(_) => add(path, value.to_string()),
        Value::Null | Value::Array(_) => {}
    }
}

/// Returns a header without case, spaces and punctuation.
fn key(header: &str) -> String {
    header.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Spreadsheets change the case of truth values, and people that of anything.
fn value(cell: &str) -> Value {
    let text = Vec::from_iter(cell.split_whitespace()).join(" ").to_lowercase();
    match text.as_str() {
        "true" | "yes" => true.into(),
        "false" | "no" => false.into(),
        _ => text
            .parse::<i64>()
            .ok()
            .filter(|number| number.to_string() == text)
            .map_or_else(|| text.into(), Value::from),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> anyhow::Result<Export> {
        Export::parse(text, &Columns::default(), "mdm")
    }

    #[test]
    fn a_file_from_a_spreadsheet_gives_the_same_devices_as_a_clean_one() {
        let clean = parse("serial number,email,compliant,disk state\nC02A,ana@example.org,true,encrypted\nC02B,,false,7\n").unwrap().devices;
        assert_eq!(
            json!(clean[0].attributes),
            json!({"compliant": true, "disk_state": "encrypted"})
        );
        assert_eq!(
            json!(clean[1]),
            json!({"serialNumber": "C02B", "user": "", "attributes": {"compliant": false, "disk_state": 7}})
        );
        for saved in [
            "\u{feff}Devices, January;;;\r\n\r\nSERIAL NUMBER;E-Mail;Compliant;Disk State\r\nC02A;Ana@Example.org;TRUE;Encrypted\r\n;;;\r\n C02B ;;No;7",
            "serial,assignee,compliant,disk state\n'C02A,Ana <ana@example.org>,true,\"encrypted\n\"\n\"=\"\"C02B\"\"\",,false,7\n",
            "sep=|\nSerial|Email|Compliant|Disk state|\n\"C02A\"|ana@example.org|yes|encrypted|\nC02B||false|7|\n",
            "Serial No.\tEmail\tCompliant\tDisk-State\rC02A\tana@example.org\ttrue\tencrypted\rC02B\t\tfalse\t7\r",
            r#"{"count": 2, "results": [{"serialNumber": "C02A", "email": "ana@example.org", "compliant": true, "disk": {"state": "Encrypted"}, "apps": []},
                {"serialNumber": "C02B", "email": null, "compliant": false, "disk": {"state": 7}}]}"#,
        ] {
            assert_eq!(parse(saved).unwrap().devices, clean, "{saved}");
        }
    }

    #[test]
    fn a_quoted_cell_can_have_several_lines_and_unused_addresses_cause_a_warning() {
        let export = parse("serial,note\nC02A,\"ask\n\"\"ana@example.org\"\"\"\nC02B,x\n").unwrap();
        assert_eq!(export.devices.len(), 2);
        assert!(export.warning.unwrap().contains("--user-column"));
    }

    #[test]
    fn a_row_is_named_by_its_line() {
        assert_eq!(
            parse("title\r\nserial,a\r\n\r\nC02A,1\r\nC02B,2\r\n").unwrap().places,
            ["line 4", "line 5"]
        );
    }

    #[test]
    fn a_file_that_could_be_misread_is_refused_with_its_cause() {
        for (text, cause) in [
            (" \n", "is empty"),
            ("serial,email\n", "no devices"),
            ("name,email\nlaptop,ana@example.org\n", "--serial-column"),
            ("serial,state,State\nC02A,1,2\n", "two columns"),
            ("serial,owner\nC02A,Doe, Ana\n", "line 2"),
            ("serial,model\nC02A,\"13 inch\nC02B,x\n", "line 2"),
            ("serial,model\nC02A,\"13 inch\nC02B,\"15 inch\n", "line 2"),
            ("serial,model,ok\nC02A,\"13 inch,true\nC02B,x,false\n", "line 2"),
            (r#"{"a": [], "b": []}"#, "one list"),
            ("[{\"serial\": ", "invalid JSON"),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
