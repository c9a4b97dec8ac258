//! Tailnet Lock: signed nodes, new node keys, lost signing keys, and the end of a lock.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::program::Program;

use crate::tailscaled::tailnet::Tailnet;

pub(super) const SIGNED: &str = "This node is accessible";
const LOCKED_OUT: &str = "This node is LOCKED OUT";
const UNLOCKED: &str = "is NOT enabled";

pub(crate) async fn lock_and_unlock(context: Context) -> Result<()> {
    let (mut tailnet, admin) = start(&context).await?;
    let server = tailnet.join("server", "").await?;
    let secret = init(&admin, &[&admin]).await?;
    server.expect("lock status", SIGNED).await?;

    let laptop = tailnet.join("laptop", "").await?;
    server.expect("lock status", "laptop").await?;
    let peers = server.run("status").await?;
    ensure!(!peers.contains("laptop"), "an unsigned node is a peer");
    sign(&admin, &laptop).await?;
    laptop.reach("server").await?;

    tailnet.kill_leader().await?;
    let auth_key = tailnet.client("server").auth_key;
    server.up(&format!("--force-reauth --auth-key={auth_key}")).await?;
    server.expect("lock status", "SigKind: rotation").await?;
    let laptop = expire_and_log_in(&mut tailnet, laptop).await?;
    laptop.expect("lock status", "SigKind: rotation").await?;
    laptop.reach("server").await?;

    let mut options = tailnet.client("runner");
    let signable = auth_key.replace("hskey-", "tskey-");
    options.auth_key = admin.run(&format!("lock sign {signable}")).await?;
    let runner = tailnet.join_with(Program::Tailscale, &options, "").await?;
    runner.expect("lock status", "SigKind: credential").await?;
    runner.reach("server").await?;

    let guest = tailnet.join("guest", "").await?;
    guest.expect("lock status", LOCKED_OUT).await?;
    laptop.run(&format!("lock disable {secret}")).await?;
    server.expect("lock status", UNLOCKED).await?;
    guest.reach("server").await
}

pub(crate) async fn recovery(context: Context) -> Result<()> {
    let (mut tailnet, admin) = start(&context).await?;
    let deputy = tailnet.join("deputy", "").await?;
    let lost = tailnet.join("lost", "").await?;
    init(&lost, &[&admin, &deputy, &lost]).await?;
    let lost_key = lock_key(&lost).await?;
    let admin_key = lock_key(&admin).await?;
    admin.run(&format!("lock remove {lost_key}")).await?;
    deputy.expect("lock status", &format!("KeyID: {admin_key}")).await?;
    admin.expect("lock log", "remove-key").await?;

    // The key is trusted again, and a thief uses it.
    admin.run(&format!("lock add {lost_key}")).await?;
    lost.expect("lock log", "add-key").await?;
    let intruder = tailnet.join("intruder", "").await?;
    sign(&lost, &intruder).await?;
    intruder.reach("deputy").await?;

    tailnet.kill_leader().await?;
    let mut output = admin.run(&format!("lock revoke-keys {lost_key}")).await?;
    for (step, done) in [("cosign", "--finish"), ("finish", "completed")] {
        let update = output.split_whitespace().last().context("no update")?;
        let line = format!("lock revoke-keys --{step} {update}");
        output = deputy.expect(&line, done).await?;
    }
    intruder.expect("lock status", LOCKED_OUT).await?;
    admin.expect("lock log --limit=1", "checkpoint").await?;
    admin.expect("lock status", "intruder").await?;
    admin.reach("deputy").await
}

pub(crate) async fn new_lock(context: Context) -> Result<()> {
    let (mut tailnet, admin) = start(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let secret = init(&laptop, &[&laptop]).await?;
    admin.expect("lock status", SIGNED).await?;
    laptop.run("down").await?;
    admin.run(&format!("lock disable {secret}")).await?;
    admin.expect("lock status", UNLOCKED).await?;
    init(&admin, &[&admin]).await?;
    let status = laptop.run("lock status").await?;
    ensure!(status.contains("(self)"), "the client was not offline");

    tailnet.kill_leader().await?;
    laptop.run("up").await?;
    let signer = format!("KeyID: {}", lock_key(&admin).await?);
    laptop.expect("lock status", &signer).await?;
    laptop.reach("admin").await
}

async fn start(context: &Context) -> Result<(Tailnet, Tailscaled)> {
    let mut tailnet = Tailnet::start(context).await?;
    tailnet.administer("users role set alice admin").await?;
    let admin = tailnet.join("admin", "").await?;
    Ok((tailnet, admin))
}

/// Enables a lock that trusts the keys of `signers`; returns the disablement secret.
pub(super) async fn init(client: &Tailscaled, signers: &[&Tailscaled]) -> Result<String> {
    let mut line = "lock init --confirm".to_owned();
    for signer in signers {
        line = format!("{line} {}", lock_key(signer).await?);
    }
    let output = client.run(&line).await?;
    for signer in signers {
        signer.expect("lock status", SIGNED).await?;
    }
    word(&output, "disablement-secret:")
}

/// Runs the command that a locked-out node shows.
pub(super) async fn sign(signer: &Tailscaled, node: &Tailscaled) -> Result<()> {
    let status = node.expect("lock status", LOCKED_OUT).await?;
    let (node_key, lock_key) = (word(&status, "nodekey:")?, word(&status, "tlpub:")?);
    signer.run(&format!("lock sign {node_key} {lock_key}")).await?;
    node.expect("lock status", SIGNED).await.map(drop)
}

/// Expires the node key, and approves the web login that the client begins at its next start.
async fn expire_and_log_in(tailnet: &mut Tailnet, client: Tailscaled) -> Result<Tailscaled> {
    let line = format!("nodes expire -i {}", client.id().await?);
    tailnet.administer(&line).await?;
    client.expect_status("NeedsLogin").await?;
    let client = client.restart(Program::Tailscale).await?;
    let status = client.expect_status("/register/").await?;
    let id = word(&status.replace(['/', '"'], " "), "hskey-authreq-")?;
    let line = format!("auth register --auth-id {id} --user alice");
    tailnet.administer(&line).await?;
    Ok(client)
}

pub(super) async fn lock_key(client: &Tailscaled) -> Result<String> {
    let status = client.run("lock status").await?;
    let (_, own) = status.split_once("lock key:").context("no lock key")?;
    word(own, "tlpub:")
}

/// Returns the first word with this prefix.
fn word(text: &str, prefix: &str) -> Result<String> {
    let found = text.split_whitespace().find(|word| word.starts_with(prefix));
    found.map(str::to_owned).with_context(|| format!("no {prefix:?} in {text}"))
}
