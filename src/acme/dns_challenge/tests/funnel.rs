//! Tests of the records for names with Funnel on.

use super::*;

const ADDRESSES: [&str; 2] = ["192.0.2.1", "2001:db8::1"];
const WEB: [&str; 2] = ["web.tn.example 192.0.2.1", "web.tn.example 2001:db8::1"];

fn policy(attribute: &str) -> Op {
    let text = serde_json::json!({
        "tagOwners": {"tag:ingress": []},
        "nodeAttrs": [
            {"target": ["tag:ingress"], "attr": ["funnel-ingress"]},
            {"target": ["ann@"], "attr": [attribute]},
        ],
    });
    op::set_policy(&text.to_string())
}

fn report(is_on: bool) -> Op {
    let hostinfo = format!(r#"{{"Hostname": "web", "IngressEnabled": {is_on}}}"#);
    op::report_hostinfo(1, &hostinfo)
}

/// Returns each command after which `web` is no longer published.
fn withdrawals() -> [Op; 5] {
    let expire = op::set_expiry(1, Some(0));
    let delete = op::delete_node(1);
    [
        report(false),
        policy("other"),
        op::rename_node(1, "shop"),
        expire,
        delete,
    ]
}

impl Site {
    async fn with_funnel() -> Self {
        let mut site = Self::new().await;
        for op in [policy("funnel"), report(true)] {
            site.cluster.ok(op).await;
        }
        site.zone.cluster = site.cluster.clone();
        site.zone.funnel = funnel_names(&site.cluster, &ADDRESSES);
        site
    }

    /// Returns the publisher of a new leader.
    fn leader(&self, addresses: &[&str]) -> FunnelPublisher {
        let names = funnel_names(&self.cluster, addresses);
        let provider = Box::new(Arc::clone(&self.provider));
        FunnelPublisher::new(self.cluster.clone(), names, provider, DnsMetrics::default())
    }

    fn records(&self) -> Vec<String> {
        self.provider.lock().values.iter().cloned().collect()
    }

    async fn answers(&self, name: &str, kind: RecordType) -> Vec<String> {
        let response = self.ask(&query(name, kind)).await;
        assert_eq!(response.response_code, ResponseCode::NoError);
        let answers = response.answers.iter();
        answers.map(|record| record.data.to_string()).collect()
    }
}

#[tokio::test]
async fn the_name_server_answers_for_a_name_only_while_it_has_funnel_on() {
    for withdrawal in withdrawals() {
        let site = Site::with_funnel().await;
        for (kind, address) in [RecordType::A, RecordType::AAAA].into_iter().zip(ADDRESSES) {
            assert_eq!(site.answers("wEb.tn.example", kind).await, [address]);
            for other in [
                "tn.example",
                "db.tn.example",
                "a.web.tn.example",
                "web.a.tn.example",
            ] {
                assert_eq!(site.answers(other, kind).await, [""; 0]);
            }
        }
        site.cluster.ok(withdrawal).await;
        assert_eq!(site.answers("web.tn.example", RecordType::A).await, [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_server_answers_without_a_leader_until_its_state_is_too_old() {
    let site = Site::with_funnel().await;
    site.cluster.linearizable().await.unwrap();
    site.control.set_available(false);
    assert_eq!(site.answers("web.tn.example", RecordType::A).await.len(), 1);
    tokio::time::sleep(Duration::from_mins(16)).await;
    let response = site.ask(&query("web.tn.example", RecordType::A)).await;
    assert_eq!(response.response_code, ResponseCode::ServFail);
}

#[tokio::test]
async fn the_next_leader_deletes_the_records_of_a_withdrawn_name() {
    for withdrawal in withdrawals() {
        let site = Site::with_funnel().await;
        site.leader(&ADDRESSES).sync().await.unwrap();
        assert_eq!(site.records(), WEB);
        let left = if withdrawal == op::rename_node(1, "shop") {
            2
        } else {
            0
        };
        site.cluster.ok(withdrawal).await;
        site.leader(&ADDRESSES).sync().await.unwrap();
        assert!(site.records().iter().all(|it| it.starts_with("shop.")));
        assert_eq!(site.records().len(), left);
        assert_eq!(site.cluster.state().funnel_record_names().count(), left / 2);
    }
}

#[tokio::test]
async fn other_addresses_replace_only_the_records_of_the_cluster() {
    let site = Site::with_funnel().await;
    let foreign = "web.tn.example 203.0.113.9";
    site.provider.lock().values.insert(foreign.into());
    site.leader(&ADDRESSES).sync().await.unwrap();
    site.leader(&["192.0.2.2"]).sync().await.unwrap();
    assert_eq!(site.records(), ["web.tn.example 192.0.2.2", foreign]);
    site.leader(&[]).sync().await.unwrap();
    assert_eq!(site.records(), [foreign]);
}

#[tokio::test]
async fn a_failed_update_is_an_alarm_until_it_is_repeated_and_then_nothing_is_sent() {
    let site = Site::with_funnel().await;
    let warnings = || site.cluster.report().warnings.join("\n");
    let mut leader = site.leader(&ADDRESSES);
    site.provider.lock().is_down = true;
    leader.sync().await.unwrap_err();
    assert!(warnings().contains("Funnel records: on replica 1: down"));
    site.provider.lock().is_down = false;
    leader.sync().await.unwrap();
    assert_eq!(
        (site.records(), warnings()),
        (WEB.map(String::from).into(), String::new())
    );
    let index = site.cluster.applied_index();
    site.provider.lock().is_down = true;
    leader.sync().await.unwrap();
    assert_eq!(site.cluster.applied_index(), index);
}
