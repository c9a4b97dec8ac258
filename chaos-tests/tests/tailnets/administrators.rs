//! Difference between the administrators of a tailnet and the operators of the cluster.

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::{Context, wait};
use serde_json::Value;

use super::commands::{STEP_LIMIT, create_api_key, create_tailnet, get, run, text};

pub(super) async fn view(context: Context) -> Result<()> {
    let cluster = Cluster::start(&context, 1).await?;
    for name in ["acme", "globex"] {
        create_tailnet(&cluster, name).await?;
    }
    let operator = create_api_key(&cluster, "--scope all --scope cluster:secrets").await?;
    let administrator = create_api_key(&cluster, "--tailnet acme").await?;
    check_cluster_is_hidden(&cluster, &operator, &administrator).await?;
    check_other_tailnet_is_hidden(&cluster, &administrator).await?;
    check_operator_is_audited(&cluster, &operator, &administrator).await
}

async fn check_cluster_is_hidden(
    cluster: &Cluster,
    operator: &str,
    administrator: &str,
) -> Result<()> {
    for path in [
        "/api/v1/cluster/status",
        "/api/v1/cluster/history",
        "/api/v1/cluster/join-token",
        "/api/v1/cluster/backup",
        "/api/v1/tailnet",
        "/api/v1/tailnet/globex",
        "/api/v2/organizations/-/tailnets",
    ] {
        let answer = get(cluster, path, administrator).await?;
        ensure!(answer.status == 404, "{path}: {answer:?}");
        let answer = get(cluster, path, operator).await?;
        ensure!(answer.status == 200, "{path}: {answer:?}");
    }
    Ok(())
}

/// The answers for another tailnet and for its objects are those for ones that do not exist.
async fn check_other_tailnet_is_hidden(cluster: &Cluster, administrator: &str) -> Result<()> {
    let answer = async |path: &str, name: &str| -> Result<_> {
        let answer = get(cluster, &path.replace("NAME", name), administrator).await?;
        Ok((answer.status, answer.body.replace(name, "NAME")))
    };
    let user_of =
        async |name| text(&run(cluster, &format!("users list --tailnet {name}")).await?[0]["id"]);
    let (own_user, foreign_user) = (user_of("acme").await?, user_of("globex").await?);
    for (path, own, foreign, missing) in [
        ("/t/NAME/api/v1/user", "acme", "globex", "missing"),
        ("/t/NAME/api/v1/user", "acme", "default", "missing"),
        ("/api/v2/tailnet/NAME/devices", "acme", "globex", "missing"),
        ("/api/v2/users/NAME", &own_user, &foreign_user, "987654"),
    ] {
        let own = answer(path, own).await?;
        let foreign = answer(path, foreign).await?;
        ensure!(own.0 == 200, "{path}: {own:?}");
        ensure!(foreign.0 != 200 && foreign == answer(path, missing).await?, "{path}: {foreign:?}");
    }
    Ok(())
}

/// The log has the changes and the reads of operators, and nothing about other tailnets.
async fn check_operator_is_audited(
    cluster: &Cluster,
    operator: &str,
    administrator: &str,
) -> Result<()> {
    let answer = get(cluster, "/t/acme/api/v1/node", operator).await?;
    ensure!(answer.status == 200, "{answer:?}");
    let audited = async || {
        let log = get(cluster, "/api/v1/audit", administrator).await?.body;
        let answer: Value = serde_json::from_str(&log)?;
        for action in ["user.create", "node.list"] {
            let mut records = answer["records"].as_array().into_iter().flatten();
            let is_of_operator = |record: &Value| record["actor"].to_string().contains("operator");
            let is_found =
                records.any(|record| record["action"] == action && is_of_operator(record));
            ensure!(is_found, "no {action} in {log}");
        }
        Ok(log)
    };
    let log = wait::until_ok("the operators are audited", STEP_LIMIT, audited).await?;
    ensure!(!log.contains("globex"), "{log}");
    Ok(())
}
