//! An Ingress on a `ProxyGroup`, for which the operator manages a Tailscale Service.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};

use super::{STEP_LIMIT, auth_key, kubectl, start_kubernetes, start_operator};

pub(super) async fn ingress(context: Context) -> Result<()> {
    let _kubernetes = start_kubernetes(&context).await?;
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({
        "tagOwners": {"tag:k8s-operator": [], "tag:k8s": ["tag:k8s-operator"]},
        "autoApprovers": {"services": {"tag:k8s": ["tag:k8s"]}},
        "grants": [{"src": ["alice@"], "dst": ["tag:k8s"], "ip": ["*"]}],
    });
    tailnet.set_policy(&policy).await?;
    let _operator = start_operator(&context, &mut tailnet).await?;

    context.step("creating a ProxyGroup and an Ingress");
    let file = context.scratch().join("resources.json");
    fs::write(&file, resources().to_string())?;
    kubectl(&context, "create service clusterip web --tcp=80").await?;
    kubectl(&context, &format!("apply -f {}", file.display())).await?;
    let proxy = start_proxy(&context, &tailnet).await?;
    let look = async || {
        let services = tailnet.administer("services list").await.ok()?;
        services.get(0).cloned()
    };
    let (service, _) = wait::until("the service exists", STEP_LIMIT, look).await?;
    let definition = json!([service["name"], service["tags"], service["ports"]]);
    ensure!(definition == json!(["svc:shop", ["tag:k8s"], ["tcp:443"]]), "{service}");
    // The operator names the Secret for the certificate after the service.
    kubectl(&context, "get secret -n tailscale shop.tail.test").await?;
    proxy.run("serve --service=svc:shop --tcp=443 tcp://127.0.0.1:1").await?;
    proxy.expect_status("service-host").await?;

    context.step("deleting both after the leader has died");
    tailnet.kill_leader().await?;
    kubectl(&context, "delete ingress shop --timeout=120s").await?;
    let services = tailnet.administer("services list").await?;
    ensure!(services[0].is_null(), "{services}");
    kubectl(&context, "delete proxygroup edge --timeout=120s").await?;
    let nodes = tailnet.administer("nodes list").await?;
    ensure!(nodes[1].is_null(), "{nodes}");
    Ok(())
}

fn resources() -> Value {
    let class = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "IngressClass",
        "metadata": {"name": "tailscale"},
        "spec": {"controller": "tailscale.com/ts-ingress"},
    });
    let group = json!({
        "apiVersion": "tailscale.com/v1alpha1",
        "kind": "ProxyGroup",
        "metadata": {"name": "edge"},
        "spec": {"type": "ingress", "replicas": 1},
    });
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": "shop", "annotations": {"tailscale.com/proxy-group": "edge"}},
        "spec": {
            "ingressClassName": "tailscale",
            "defaultBackend": {"service": {"name": "web", "port": {"number": 80}}},
            "tls": [{"hosts": ["shop"]}],
        },
    });
    json!({"apiVersion": "v1", "kind": "List", "items": [class, group, ingress]})
}

/// Does the work of the kubelet and of the proxy's container: creates the pod, starts its client, and
/// copies the client's profile to the Secret that holds its state.
async fn start_proxy(context: &Context, tailnet: &Tailnet) -> Result<Tailscaled> {
    let config = kubectl(context, "get secret -n tailscale edge-0-config -o json").await?;
    let key = auth_key(&serde_json::from_str(&config)?)?;
    let app = [("TS_INTERNAL_APP", "k8s-operator-proxygroup-ingress")];
    let proxy = Tailscaled::start_with(Program::Tailscale, &tailnet.client("edge-0"), &app).await?;
    proxy.up(&format!("--auth-key={key}")).await?;
    proxy.expect("switch --list", "edge-0.tail.test").await?;

    let account = json!({"spec": {"serviceAccountName": "edge"}});
    let run = format!("run -n tailscale edge-0 --image=none --overrides={account}");
    let uid = kubectl(context, &format!("{run} -o jsonpath={{.metadata.uid}}")).await?;
    let state: Value = serde_json::from_slice(&fs::read(proxy.home().join("tailscaled.state"))?)?;
    let current = state["_current-profile"].as_str().context("no profile")?;
    let profile = String::from_utf8(BASE64.decode(current.as_bytes())?)?;
    let patch = json!({
        "data": {"_current-profile": current, &profile: state[&profile]},
        "stringData": {"pod_uid": uid, "device_fqdn": "edge-0.tail.test."},
    });
    kubectl(context, &format!("patch secret -n tailscale edge-0 -p {patch}")).await?;
    Ok(proxy)
}
