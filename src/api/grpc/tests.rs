mod same_refusal;

use std::collections::BTreeSet;

use axum::body::Body;
use serde_json::json;
use tonic::Status;

use super::*;
use crate::Access;
use crate::routes::SERVED;
use crate::testing::TestTailnet;

#[test]
fn every_method_has_a_route() {
    let service = descriptor();
    let methods: BTreeSet<_> = service.methods().map(|method| method.name().to_owned()).collect();
    let served: Vec<_> = SERVED.iter().filter_map(|route| route.grpc).collect();
    assert_eq!(served.len(), methods.len());
    assert_eq!(methods, served.into_iter().map(str::to_owned).collect());
}

#[tokio::test]
async fn a_refusal_has_the_code_and_the_text_of_rest() {
    let tailnet = TestTailnet::new().await;
    let ann = json!({"name": "ann"});
    let created = call(&tailnet, "CreateUser", &ann).await.unwrap();
    assert_eq!(created["user"]["id"], "1");
    let refused = call(&tailnet, "CreateUser", &ann).await.unwrap_err();
    let (_, rest) = tailnet.call("POST", "/user", Some(ann)).await;
    assert_eq!(refused.code(), Code::AlreadyExists);
    assert_eq!(refused.message(), rest["detail"]);
}

#[tokio::test]
async fn a_value_selects_no_other_route_or_parameter() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    for (name, request, code) in [
        ("DeleteApiKey", json!({"prefix": "expire"}), Code::NotFound),
        ("DeleteApiKey", json!({"prefix": "../node/1"}), Code::NotFound),
        ("DeleteApiKey", json!({"id": "9"}), Code::NotFound),
        ("DeleteApiKey", json!({}), Code::InvalidArgument),
        ("ListNodes", json!({"user": "ann&a=b"}), Code::NotFound),
        ("ListNodes", json!({"user": "a".repeat(30_000)}), Code::InvalidArgument),
        ("RenameNode", json!({"nodeId": "1"}), Code::InvalidArgument),
    ] {
        let refused = call(&tailnet, name, &request).await.unwrap_err();
        assert_eq!(refused.code(), code, "{name}: {refused}");
    }
}

#[tokio::test]
async fn a_malformed_call_is_refused_and_not_read_without_a_key() {
    let tailnet = TestTailnet::new().await;
    // The time is 2^56 seconds.
    let far = vec![0, 0, 0, 0, 12, 10, 10, 8, 128, 128, 128, 128, 128, 128, 128, 128, 1];
    for (body, code) in [
        (vec![], Code::InvalidArgument),
        (vec![0; 10], Code::InvalidArgument),
        (vec![0, 0, 0, 0, 1, 255], Code::InvalidArgument),
        (far, Code::InvalidArgument),
        (vec![1, 0, 0, 0, 0], Code::Unimplemented),
        (vec![0; wire::REQUEST_BYTES_MAX + 1], Code::ResourceExhausted),
    ] {
        for (access, code) in [(Access::LocalTrust, code), (Access::ApiKey, Code::Unauthenticated)]
        {
            let sent = send(tailnet.router(access), "CreateApiKey", body.clone().into()).await;
            assert_eq!(sent.unwrap_err().code(), code);
        }
    }
}

#[tokio::test]
async fn a_write_takes_one_round() {
    let leader = TestTailnet::new().await;
    let key = leader.api_key(1, None).await;
    let replica = leader.lagging().await;
    let method = descriptor().methods().find(|method| method.name() == "DeleteApiKey").unwrap();
    let request = Request::post(format!("/{SERVICE}/DeleteApiKey"))
        .header("authorization", format!("Bearer {key}"))
        .body(Body::from(wire::encode(method.input(), br#"{"id": "1"}"#).unwrap()));
    let grpc = router(replica.router(Access::ApiKey), &GrpcMetrics::default());
    grpc.oneshot(request.unwrap()).await.unwrap();
    assert_eq!(leader.cluster.state().api_keys().count(), 0);
    assert_eq!(leader.control.take_rounds(), 1);
}

#[test]
fn a_long_error_text_fits_into_the_headers() {
    let problem = json!({"code": 3, "message": "€".repeat(9000)});
    assert!(wire::status(problem.to_string().as_bytes()).message().len() * 3 < 8000);
}

async fn call(tailnet: &TestTailnet, name: &str, request: &Value) -> Result<Value, Status> {
    let method = descriptor().methods().find(|method| method.name() == name).unwrap();
    let message = wire::encode(method.input(), request.to_string().as_bytes()).unwrap();
    let body = send(tailnet.router(Access::LocalTrust), name, message).await?;
    Ok(wire::read(method.output(), body).await.unwrap().into())
}

async fn send(rest: Router, name: &str, message: Bytes) -> Result<Body, Status> {
    let request = Request::post(format!("/{SERVICE}/{name}")).body(Body::from(message));
    let Ok(response) = router(rest, &GrpcMetrics::default()).oneshot(request.unwrap()).await;
    Status::from_header_map(response.headers()).map_or_else(|| Ok(response.into_body()), Err)
}
