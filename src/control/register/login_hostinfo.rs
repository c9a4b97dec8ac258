//! Hostinfo of a pending login, which any host can make the cluster store.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::value::RawValue;

/// Maximum size in bytes; real ones have about 600, unless they list many routes.
pub(super) const BYTES_MAX: usize = 4096;
/// Members on which the approval depends. The client reports all others again with its first map
/// request.
const APPROVAL_FIELDS: [&str; 6] =
    ["Hostname", "OS", "OSVersion", "DeviceModel", "IPNVersion", "RequestTags"];

/// Returns `json`, or only the needed members if it is too long; `None` if these are too long.
pub(super) fn shorten(json: &Bytes) -> Option<Bytes> {
    if json.len() <= BYTES_MAX {
        return Some(json.clone());
    }
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_slice(json).ok()?;
    members.retain(|name, _| APPROVAL_FIELDS.iter().any(|field| field.eq_ignore_ascii_case(name)));
    let short = serde_json::to_vec(&members).ok()?;
    (short.len() <= BYTES_MAX).then(|| short.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_long_hostinfo_keeps_only_what_the_approval_needs() {
        let shorten = |value: serde_json::Value| shorten(&value.to_string().into());
        let routes = vec!["10.0.0.0/8"; 1000];
        let router = json!({"RoutableIPs": routes, "hostname": "a", "RequestTags": ["tag:b"]});
        assert_eq!(shorten(router).unwrap(), r#"{"RequestTags":["tag:b"],"hostname":"a"}"#);
        assert_eq!(shorten(json!({"Future": 1})).unwrap(), r#"{"Future":1}"#);
        assert_eq!(shorten(json!({"Hostname": "a".repeat(BYTES_MAX)})), None);
    }
}
