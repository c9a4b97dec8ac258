//! Requests that are refused.

use super::requests::Api;

/// Status and request.
const REFUSED: &str = r#"400 GET devices?tag=tag:a
400 GET devices?fields=some
404 GET /device/nAbc
404 DELETE /device/9
400 POST /device/1/authorized {}
400 POST /device/1/routes {"route":[]}
400 POST /device/1/routes {"routes":["x"]}
400 POST /device/1/name {"name":"a.other.test"}
400 POST /device/2/tags {"tags":[]}
409 POST /device/1/ip {"ipv4":"100.64.0.2"}
400 POST /device/1/ip {"ipv4":"100.100.100.100"}
400 POST /device/1/ip {"ipv4":"10.0.0.1"}
400 POST /device/1/attributes/node:os {"value":"ios"}
400 POST /device/1/attributes/custom:a {}
400 POST /device/1/attributes/custom:a {"value":1,"expiry":"2020-01-01T00:00:00Z"}
400 POST acl {"acls":1}
400 POST dns/nameservers {"nameservers":[]}
400 POST dns/nameservers {"dns":["::1","https://a/\""]}
400 POST dns/preferences {"magicDNS":true}
400 POST dns/configuration {"splitDns":{}}
400 PUT dns/split-dns {".":["::1"]}
400 PUT dns/split-dns {"a.test":["::1"],"A.test.":["::2"]}
400 PATCH settings {"devicesKeyDurationDays":-1}
400 PATCH settings {"unknown":true}
501 PATCH settings {"devicesApprovalOn":true,"httpsEnabled":true}
400 GET users?role=king
400 POST /users/1/delete"#;

#[tokio::test]
async fn bad_input_changes_nothing() {
    let api = Api::new().await;
    let before = api.0.cluster.state();
    for line in REFUSED.lines() {
        let (expected, request) = line.split_once(' ').unwrap();
        let (status, _, body) = api.send(request, &[]).await;
        assert_eq!(status.to_string(), expected, "{request}: {body}");
    }
    let after = api.0.cluster.state();
    assert!(after.nodes().eq(before.nodes()));
    assert!(after.overridden_keys().is_empty() && !after.requires_device_approval());
}
