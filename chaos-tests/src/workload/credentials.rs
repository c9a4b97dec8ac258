//! Life of credentials. For each kind, one client creates, revokes and restores credentials, and one
//! client per replica keeps presenting them, valid or not. A credential is valid for longer than a
//! fault lasts, so a replica that is cut off knows credentials that the others revoke meanwhile.

mod issue;
mod owner;
mod proof;

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::Result;
use hydrascale_invariants::revocation::Kind;
use hydrascale_kit::noise::fetch_server_key;
use rand::{Rng as _, seq::IteratorRandom as _};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use super::{client::Client, lock::Chain};
use crate::history::Effect;
use owner::{Change, Owner};
use proof::Proof;

/// Kinds of the workload `credentials`.
pub(super) const KINDS: [Kind; 7] = [
    Kind::ApiKey,
    Kind::OauthClient,
    Kind::OauthToken,
    Kind::PreAuthKey,
    Kind::NodeKey,
    Kind::LoginLink,
    Kind::User,
];
/// Start of the names of all users and nodes that belong to credentials.
pub(super) const PREFIX: &str = "cred-";
/// Shortest duration of a turn. In each turn a credential is created and an older one is revoked.
const TURN: Range<Duration> = Duration::from_millis(1500)..Duration::from_secs(3);
/// Ages, in turns, at which a credential is revoked, restored and deleted. The last one is longer
/// than a replica without a leader may accept a key.
const REVOKED_AT: usize = 3;
const RESTORED_AT: usize = 6;
const RETIRED_AT: usize = 14;
/// Pause between two uses of one kind at one replica.
const USE_PAUSE: Range<Duration> = Duration::from_millis(300)..Duration::from_millis(1200);

/// Credential, as its users know it.
#[derive(Clone)]
struct Credential {
    name: String,
    /// Ways to present it.
    proofs: Vec<Proof>,
}

/// Credential with the changes of its life.
struct Issued {
    credential: Credential,
    /// False if a use would consume it before its revocation.
    is_used_while_valid: bool,
    revoke: Change,
    restore: Option<Change>,
    /// Id of the user that is deleted at the end, with its nodes.
    user: Option<String>,
}

/// Credentials of one kind that are in use.
#[derive(Clone, Default)]
struct Pool {
    /// The newest first.
    credentials: Arc<Mutex<VecDeque<Credential>>>,
    last_revoked: watch::Sender<Option<Credential>>,
}

impl Pool {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Credential>> {
        self.credentials.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Spawns the clients for these kinds.
pub(super) async fn spawn(
    kinds: &[Kind],
    client: &mut impl FnMut() -> Client,
    tasks: &mut JoinSet<Result<()>>,
) -> Result<()> {
    for &kind in kinds {
        let mut first = client();
        let server_key = fetch_server_key(first.address()?).await?;
        let chain = match kind == Kind::LockKey {
            true => Some(Chain::start(&mut first, server_key).await?),
            false => None,
        };
        let pool = Pool::default();
        for replica in 0..first.addresses.len() {
            tasks.spawn(keep_using(client(), kind, replica, pool.clone()));
        }
        tasks.spawn(administer(Owner::new(first, kind, server_key, chain), pool));
    }
    Ok(())
}

async fn administer(mut owner: Owner, pool: Pool) -> Result<()> {
    // By age; `None` for a turn whose creation failed.
    let mut lives: VecDeque<Option<Issued>> = VecDeque::new();
    for turn in 0.. {
        if owner.client.is_stopped() {
            break;
        }
        let end = Instant::now() + owner.client.random.random_range(TURN);
        let issued = issue::create(&mut owner, turn).await;
        if let Some(issued) = issued.as_ref().filter(|issued| issued.is_used_while_valid) {
            pool.lock().push_front(issued.credential.clone());
        }
        lives.push_front(issued);
        if let Some(Some(issued)) = lives.get_mut(REVOKED_AT) {
            revoke(&mut owner, issued, &pool).await;
        }
        if let Some(Some(issued)) = lives.get(RESTORED_AT)
            && let Some(restore) = &issued.restore
        {
            let name = &issued.credential.name;
            owner.change(name, Effect::Restore, restore).await;
        }
        if let Some(Some(issued)) = lives.remove(RETIRED_AT) {
            let name = &issued.credential.name;
            pool.lock().retain(|pooled| pooled.name != *name);
            if let Some(user) = &issued.user {
                issue::delete_user(&mut owner, name, user).await;
            }
        }
        // The first fault must find credentials to revoke.
        if turn + 1 >= REVOKED_AT {
            sleep_until(end).await;
        }
    }
    Ok(())
}

/// Revokes a credential and has it presented to all replicas at once, while they may still lag.
async fn revoke(owner: &mut Owner, issued: &mut Issued, pool: &Pool) {
    let credential = &issued.credential;
    let revoked = owner.change(&credential.name, Effect::Revoke, &issued.revoke);
    if revoked.await.is_none() {
        issued.restore = None;
    }
    if !issued.is_used_while_valid {
        pool.lock().push_front(credential.clone());
    }
    pool.last_revoked.send_replace(Some(credential.clone()));
}

async fn keep_using(mut client: Client, kind: Kind, replica: usize, pool: Pool) -> Result<()> {
    let mut revoked = pool.last_revoked.subscribe();
    let mut turn = replica;
    while !client.is_stopped() {
        let among = match client.random.random() {
            true => RESTORED_AT,
            false => RETIRED_AT,
        };
        let pause = client.random.random_range(USE_PAUSE);
        let chosen = match timeout(pause, revoked.changed()).await {
            Ok(_) => revoked.borrow().clone(),
            Err(_) => pool.lock().iter().take(among).choose(&mut client.random).cloned(),
        };
        if let Some(credential) = chosen {
            proof::present(&mut client, kind, &credential, replica, turn).await;
            turn += 1;
        }
    }
    Ok(())
}
