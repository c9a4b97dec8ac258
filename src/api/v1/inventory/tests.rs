use std::collections::BTreeSet;

use hydrascale_cluster::testing::op;
use hydrascale_proto::state::v1::CreateUser;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use crate::Access;
use crate::testing::TestTailnet;

/// Returns a tailnet with the connected `laptop`, the router `db` and the expired `old`.
async fn three_nodes() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    tailnet.node("bob", "db", &["tag:db"]).await;
    tailnet.node("carol", "old", &[]).await;
    tailnet.propose(op::report_hostinfo(1, r#"{"OS": "macOS", "IPNVersion": "1.90.1-t12"}"#)).await;
    tailnet
        .propose(op::report_hostinfo(
            2,
            r#"{"OS": "linux", "RoutableIPs": ["10.0.0.0/8", "fd00::/64"]}"#,
        ))
        .await;
    tailnet
        .cluster
        .record_stream(NodeId(1), tailnet.cluster.newest_stream(NodeId(1)), 0)
        .await
        .unwrap();
    tailnet.ok("POST", "/api/v1/node/3/expire", json!({})).await;
    tailnet
}

async fn search(tailnet: &TestTailnet, query: &str) -> (u16, Value) {
    let query = query.replace(' ', "+").replace('<', "%3C").replace('>', "%3E");
    tailnet.call("GET", &format!("/api/v1/inventory?{query}"), None).await
}

fn names(page: &Value) -> Vec<&str> {
    let nodes = page["nodes"].as_array().unwrap_or_else(|| panic!("{page}"));
    nodes.iter().map(|found| found["node"]["givenName"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn all_words_of_a_query_must_match() {
    let tailnet = three_nodes().await;
    let (_, laptop) = search(&tailnet, "q=id:1").await;
    let dns_name = laptop["nodes"][0]["device"]["name"].as_str().unwrap();
    let (_, domain) = dns_name.split_once('.').unwrap_or(("", "no-domain"));
    let address = laptop["nodes"][0]["node"]["ipAddresses"][0].as_str().unwrap();
    for (query, expected) in [
        ("", "db laptop old"),
        ("LAP is:connected", "laptop"),
        ("user:carol@ -is:connected", "old"),
        ("-os:linux -os:macos", "old"),
        ("-linux", "laptop old"),
        ("managedby:tag:db has:unapproved-routes", "db"),
        ("route:10.0.0.0/8,10.1.0.0/16", "db"),
        ("route:10.0.0.1/8,10.1.0.1/16", "db"),
        ("is:expired,tagged", "db old"),
        ("is:expired,is:tagged", "db old"),
        ("tag:other,tag:db", "db"),
        ("lastseen:<2999-01-01 disabled:any", "old"),
        ("lastseen:>2998-12-31T23:00:00.000Z", ""),
        ("version:1.90", "laptop"),
        ("version:1.9", ""),
        ("lap,old", "laptop old"),
        ("lap,", "laptop"),
        ("id:3,2,99 -id:3", "db"),
        ("userid:1", "laptop"),
        ("constructor:x", ""),
        (address, "laptop"),
        ("fd00::", "db"),
        (dns_name, "laptop"),
        (domain, ""),
    ] {
        let (_, page) = search(&tailnet, &format!("q={query}")).await;
        assert_eq!(names(&page).join(" "), expected, "{query}");
    }
}

#[tokio::test]
async fn an_invalid_search_names_its_cause() {
    let tailnet = three_nodes().await;
    let (_, first) = search(&tailnet, "limit=1").await;
    let next = first["next"].as_str().unwrap();
    for (query, cause) in [
        ("q=is:green", "use one of connected"),
        ("q=lastseen:yesterday", "invalid lastseen"),
        ("q=lastseen:ü", "invalid lastseen"),
        ("q=id:one", "invalid id"),
        (&format!("q={}", "a ".repeat(65)), "more than 64 values"),
        ("sort=colour", "one of name"),
        ("limit=0", "above 0"),
        ("after=x", "previous page"),
        (&format!("after={next}&sort=id"), "another order"),
        (&format!("after={next}&descending=true"), "another order"),
    ] {
        let (status, error) = search(&tailnet, &query.replace('ü', "%C3%BC")).await;
        assert!(status == 400 && error.to_string().contains(cause), "{query}: {error}");
    }
}

#[tokio::test]
async fn the_count_of_a_facet_is_the_number_of_nodes_that_its_word_finds() {
    let tailnet = three_nodes().await;
    let (_, page) = search(&tailnet, "q=db&facets=true").await;
    assert_eq!([&page["matching"], &page["facets"]["total"]], [1, 3]);
    for (facet, key) in [
        ("states", "is"),
        ("users", "user"),
        ("tags", "managedby"),
        ("systems", "os"),
        ("versions", "version"),
    ] {
        let counts = page["facets"][facet].as_object().unwrap();
        assert!(!counts.is_empty(), "{facet}");
        for (value, count) in counts {
            let (_, found) = search(&tailnet, &format!("q={key}:{value}")).await;
            assert_eq!(found["matching"], *count, "{key}:{value}");
        }
    }
}

#[tokio::test]
async fn a_user_without_a_name_is_counted_under_their_address() {
    let tailnet = three_nodes().await;
    let nameless = CreateUser {
        email: "dana@example.com".to_owned(),
        provider: "oidc".to_owned(),
        provider_id: "https://id.example/4".to_owned(),
        ..CreateUser::default()
    };
    tailnet.propose(nameless).await;
    tailnet.propose(tailnet.registration(4, &[]).await).await;
    let (_, page) = search(&tailnet, "q=user:dana@example.com&facets=true").await;
    assert_eq!([&page["matching"], &page["facets"]["users"]["dana@example.com"]], [1, 1]);
}

#[tokio::test]
async fn pages_have_each_lasting_node_once_while_others_come_and_go() {
    for order in hydrascale_api_types::inventory::SORT_ORDERS {
        for is_descending in [false, true] {
            let mut tailnet = TestTailnet::new().await;
            for number in 1..=12 {
                tailnet.node(&format!("user{number}"), &format!("host-{number}"), &[]).await;
            }
            let mut seen = Vec::new();
            let mut after = String::new();
            for round in 1.. {
                let query =
                    format!("sort={order}&descending={is_descending}&limit=3&after={after}");
                let (_, page) = search(&tailnet, &query).await;
                seen.extend(names(&page).into_iter().map(str::to_owned));
                let Some(next) = page["next"].as_str() else { break };
                after = next.to_owned();
                let last = page["nodes"][2]["node"]["id"].as_str().unwrap();
                tailnet.ok("DELETE", &format!("/api/v1/node/{last}"), json!({})).await;
                tailnet.node(&format!("new{round}"), &format!("added-{round}"), &[]).await;
            }
            seen.retain(|name| name.starts_with("host-"));
            assert_eq!(BTreeSet::from_iter(&seen).len(), 12, "{order}: {seen:?}");
            assert_eq!(seen.len(), 12, "{order}: {seen:?}");
            if order == "name" && !is_descending {
                assert_eq!(seen[8..10], ["host-9", "host-10"]);
            }
        }
    }
}

#[tokio::test]
async fn a_limited_key_finds_only_its_nodes_and_none_of_their_details() {
    let tailnet = three_nodes().await;
    let request = json!({"scopes": ["devices:core:read", "user:1"], "lifetimeMs": 60_000});
    let created = tailnet.ok("POST", "/api/v1/apikey/scoped", request).await;
    let bearer = format!("Bearer {}", created["apiKey"].as_str().unwrap());
    let search = async |query: &str| {
        let path = format!("/api/v1/inventory?facets=true&q={query}");
        let (head, body) =
            tailnet.send(Access::ApiKey, "GET", &path, &[("authorization", &bearer)], None).await;
        (head.status(), body)
    };
    let (_, page) = search("").await;
    assert_eq!(names(&page), ["laptop"]);
    assert_eq!(page["nodes"][0]["device"], Value::Null);
    assert_eq!(page["facets"]["total"], 1);
    assert_eq!([&page["facets"]["systems"], &page["facets"]["tags"]], [&json!({}); 2]);
    for hidden in ["id:2", "macos"] {
        assert_eq!(search(hidden).await.1["matching"], 0, "{hidden}");
    }
    assert_eq!(search("os:macos").await.0, 400);
}

#[tokio::test]
async fn the_list_of_nodes_has_filters_for_routers_and_for_the_id_of_a_user() {
    let tailnet = three_nodes().await;
    for (query, name) in
        [("routes=true", "db"), ("userId=3", "old"), ("unapprovedRoutes=true", "db")]
    {
        let (_, list) = tailnet.call("GET", &format!("/node?{query}"), None).await;
        let names = list["nodes"].as_array().unwrap().iter().map(|node| &node["givenName"]);
        assert_eq!(Vec::from_iter(names), [name], "{query}");
    }
}

#[tokio::test]
async fn a_list_of_keys_counts_their_nodes_only_for_a_reader_of_nodes() {
    let tailnet = three_nodes().await;
    let (_, list) = tailnet.call("GET", "/preauthkey?details=true", None).await;
    assert_eq!(list["preAuthKeys"][0]["nodes"], Value::Null, "the count needs all nodes");
    let (_, list) = tailnet.call("GET", "/preauthkey?nodes=true", None).await;
    let key = &list["preAuthKeys"][0];
    assert_eq!(key["nodes"], json!({"count": 1, "firstId": "1", "firstName": "laptop"}));
    let (_, page) = search(&tailnet, &format!("q=keyid:{}", key["id"].as_str().unwrap())).await;
    assert_eq!(names(&page), ["laptop"]);

    let request = json!({"scopes": ["auth_keys:read"], "lifetimeMs": 60_000});
    let created = tailnet.ok("POST", "/apikey/scoped", request).await;
    let bearer = format!("Bearer {}", created["apiKey"].as_str().unwrap());
    let headers = [("authorization", bearer.as_str())];
    let (_, list) =
        tailnet.send(Access::ApiKey, "GET", "/preauthkey?nodes=true", &headers, None).await;
    assert_eq!(list["preAuthKeys"][0]["id"], key["id"]);
    assert_eq!(list["preAuthKeys"][0]["nodes"], Value::Null);
}
