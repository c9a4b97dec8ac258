//! Routes under `/oidc`: the grace period, and test sign-ins.

mod status;
mod stored;

use std::sync::Arc;

use hydrascale_api_types::oidc::{
    self as endpoints, GraceDecision, GraceUsers, TestLink, TestResult,
};
use hydrascale_api_types::{NoBody, UserJson};
use hydrascale_identity::oidc::TestId;
use hydrascale_proto::state::v1::DecideGrace;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::User;

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_OIDC, status::get)
        .serve(endpoints::GET_GRACE_PERIOD, list)
        .serve(endpoints::END_GRACE_PERIOD, decide::<false>)
        .serve(endpoints::LIFT_GRACE_PERIOD, decide::<true>)
        .serve(endpoints::START_OIDC_TEST, start_test)
        .serve(endpoints::GET_OIDC_TEST, test_result)
        .serve(endpoints::TEST_PROVIDER, stored::test)
        .serve(endpoints::SET_PROVIDER, stored::set)
        .serve(endpoints::REMOVE_PROVIDER, stored::remove)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<GraceUsers> {
    let state = call.state();
    let users = state
        .users()
        .filter(|user| user.grace_until.is_some())
        .map(|user| UserJson::new(user))
        .collect();
    Ok(GraceUsers { users })
}

async fn decide<const LIFT: bool>(
    mut call: Call,
    _: Path<0>,
    _: NoBody,
) -> ApiResult<GraceDecision> {
    let state = call.state();
    let is_due = |user: &&Arc<User>| match LIFT {
        true => user.grace_until.is_some(),
        false => user.must_log_in_by().is_some(),
    };
    let due = state.users().filter(is_due).count() as u64;
    call.set_target(format!("{due} users"));
    let mut changed = 0;
    while changed < due {
        let op = Op::DecideGrace(DecideGrace { lift: LIFT });
        match call.propose(op).await?.id {
            0 => break,
            count => changed += count,
        }
    }
    Ok(GraceDecision { changed })
}

async fn start_test(call: Call, _: Path<0>, _: NoBody) -> ApiResult<TestLink> {
    if call.oidc().providers.is_empty() {
        return Err(ApiError::bad_request(if call.state().is_first() {
            "this replica has no identity provider: run `oidc set`, or set oidc.issuer"
        } else {
            "this tailnet has no identity provider: ask an operator to run `tailnets sso set`"
        }));
    }
    let id = TestId::random();
    call.propose(id.start()).await?;
    Ok(TestLink { id: id.to_string(), url: format!("{}{}", call.server_url(), id.link()) })
}

async fn test_result(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<TestResult> {
    let state = call.state();
    let id = TestId::parse(&id);
    let report = id.and_then(|id| id.report(&state));
    if report.is_none() && !id.is_some_and(|id| id.is_open(&state)) {
        return Err(ApiError::not_found(
            "the test sign-in is unknown or has expired: start another",
        ));
    }
    Ok(TestResult { report })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use hydrascale_proto::state::v1::{StartSignIn, SyncUser};
    use hydrascale_state::testing::op;
    use serde_json::json;

    use crate::testing::TestTailnet;
    use crate::tests::permissions::{person, status};
    use hydrascale_config::{Config, Environment};

    async fn with_provider() -> TestTailnet {
        let mut tailnet = TestTailnet::new().await;
        let text = "server_url: https://hs.example\nprefixes: {v4: 100.64.0.0/10}\n\
            dns: {magic_dns: false, override_local_dns: false}\n\
            oidc: {issuer: 'https://id', client_id: a, client_secret: b, roles: {admin: [ops]}}";
        let config = Config::from_text(&Environment::default(), Path::new("c"), text);
        tailnet.oidc = config.unwrap().oidc;
        tailnet
    }

    #[tokio::test]
    async fn an_owner_can_test_a_login_but_start_no_sign_in() {
        let tailnet = with_provider().await;
        let owner = person(&tailnet, "owner").await;
        assert_eq!(status(&tailnet, &owner, "POST /oidc/test").await, 200);

        let of_account = StartSignIn {
            provider_id: "https://id/1".to_owned(),
            details: "details".into(),
            ..StartSignIn::default()
        };
        let error = tailnet.cluster.propose(op::with_key(1, of_account)).await.unwrap_err();
        assert!(error.to_string().contains("cluster:secrets"), "{error}");
    }

    #[tokio::test]
    async fn a_role_that_the_next_refresh_would_undo_is_refused() {
        let tailnet = with_provider().await;
        for (id, issuer, expected) in [(1, "https://id", 403), (2, "https://other", 200)] {
            let user = SyncUser { provider_id: format!("{issuer}/1"), ..SyncUser::default() };
            tailnet.propose(user).await;
            let path = format!("/user/{id}/role/admin");
            let (status, body) = tailnet.call("POST", &path, Some(json!({}))).await;
            assert_eq!(status, expected);
            assert_eq!(body.to_string().contains("follows oidc.roles"), status == 403);
        }
    }
}
