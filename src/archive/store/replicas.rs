//! Copies on the disks of all replicas. A write needs two of them, and a listing asks all.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hydrascale_peer_proto::archive::v1::request::Kind;
use hydrascale_peer_proto::archive::v1::{Listed, Reply, Request};
use hydrascale_raft::{Replica, Status};
use hydrascale_types::ReplicaId;
use prost::Message as _;
use tokio::time::timeout;

use super::Listing;
use super::disk::Disk;
use crate::Error;

/// Number of copies that make an object durable, unless the cluster has only one voter.
const COPIES: usize = 2;
/// Number of keys in a reply: about 2 MiB.
const PAGE_KEYS_MAX: usize = 20_000;
/// Time limit of a question, in which 4 MiB pass a link with 2 Mbit/s.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The other replicas.
pub trait Peers: Send + Sync + 'static {
    /// Returns the members of the cluster.
    fn status(&self) -> Status;

    /// Returns what [`crate::Responder::answer`] of another replica says, or the reason of a failure.
    fn ask(&self, to: ReplicaId, question: Bytes) -> BoxFuture<'_, Result<Bytes, String>>;
}

impl Peers for Replica {
    fn status(&self) -> Status {
        Self::status(self).borrow().clone()
    }

    fn ask(&self, to: ReplicaId, question: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        Self::ask(self, to, question).map(|answer| answer.map_err(|error| error.reason)).boxed()
    }
}

#[derive(Clone)]
pub(super) struct Replicas {
    pub(super) own: Arc<Disk>,
    peers: Arc<dyn Peers>,
}

struct Members {
    /// Other replicas that respond. Waiting for the rest would delay every request.
    reachable: Vec<ReplicaId>,
    others: usize,
    copies: usize,
}

impl Replicas {
    pub(super) fn new(own: Disk, peers: Arc<dyn Peers>) -> Self {
        Self { own: Arc::new(own), peers }
    }

    fn members(&self) -> Members {
        let status = self.peers.status();
        let others = status.members.iter().filter(|member| member.id != status.replica_id);
        Members {
            others: others.clone().count(),
            reachable: others.filter(|member| member.reachable).map(|member| member.id).collect(),
            copies: status.members.iter().filter(|member| member.voter).count().clamp(1, COPIES),
        }
    }

    async fn ask(&self, to: ReplicaId, key: &str, kind: Kind) -> Result<Reply, Error> {
        let request = Request { key: key.to_owned(), kind: Some(kind) }.encode_to_vec();
        let answer = timeout(TIMEOUT, self.peers.ask(to, request.into())).await;
        let bytes = answer.unwrap_or_else(|_| Err("it does not answer".to_owned()));
        let reply = Reply::decode(bytes.map_err(Error::Replica)?);
        match reply.map_err(|error| Error::Replica(error.to_string()))? {
            Reply { is_full: true, .. } => Err(Error::DiskFull),
            Reply { error, .. } if !error.is_empty() => Err(Error::Replica(error)),
            reply => Ok(reply),
        }
    }

    pub(super) async fn answer(&self, question: Bytes) -> Bytes {
        let Request { key, kind } = Request::decode(question).unwrap_or_default();
        let done = |()| Reply::default();
        let reply = match kind {
            None => return refusal("it does not know the request"),
            Some(Kind::Put(bytes)) => self.own.put(&key, bytes).await.map(done),
            Some(Kind::Delete(_)) => self.own.delete(&key).await.map(done),
            Some(Kind::Get(_)) => {
                self.own.get(&key).await.map(|object| Reply { object, ..Reply::default() })
            }
            Some(Kind::ListAfter(after)) => {
                self.own.list(&key, &after, PAGE_KEYS_MAX).await.map(|page| Reply {
                    has_more: page.len() == PAGE_KEYS_MAX,
                    listed: page.into_iter().map(|(key, size)| Listed { key, size }).collect(),
                    ..Reply::default()
                })
            }
        };
        let failed = |error: Error| Reply {
            is_full: matches!(error, Error::DiskFull | Error::Quota(_)),
            error: error.to_string(),
            ..Reply::default()
        };
        reply.unwrap_or_else(failed).encode_to_vec().into()
    }

    /// The other copies are written in the background, and so is each one if the caller goes away.
    pub(super) async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let Members { reachable, mut copies, .. } = self.members();
        let write = |to: Option<ReplicaId>| {
            let (this, key, bytes) = (self.clone(), key.to_owned(), bytes.clone());
            tokio::spawn(async move {
                match to {
                    Some(to) => this.ask(to, &key, Kind::Put(bytes)).await.map(drop),
                    None => this.own.put(&key, bytes).await,
                }
            })
        };
        let targets = [None].into_iter().chain(reachable.into_iter().map(Some));
        let mut writes = FuturesUnordered::from_iter(targets.map(write));
        let mut failure = Error::Replica("no other replica responds".to_owned());
        while let Some(written) = writes.next().await {
            match written? {
                Ok(()) if copies == 1 => return Ok(()),
                Ok(()) => copies -= 1,
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    pub(super) async fn get<T>(
        &self,
        key: &str,
        open: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let mut failure = None;
        let mut is_own_damaged = false;
        for from in [None].into_iter().chain(self.members().reachable.into_iter().map(Some)) {
            let copy = match from {
                None => self.own.get(key).await,
                Some(from) => self.ask(from, key, Kind::Get(true)).await.map(|reply| reply.object),
            };
            match copy.map(|bytes| bytes.map(|bytes| open(&bytes))) {
                Ok(Some(Some(content))) => {
                    if is_own_damaged {
                        tracing::warn!(key, "damaged object of the archive is replaced");
                        self.own.delete(key).await?;
                    }
                    return Ok(Some(content));
                }
                Ok(Some(None)) => {
                    is_own_damaged |= from.is_none();
                    failure = Some(Error::Damaged(key.to_owned()));
                }
                Ok(None) => {}
                Err(error) if from.is_none() => failure = Some(error),
                Err(error) => tracing::debug!(%error, "cannot read the archive of another replica"),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    async fn list_at(&self, at: ReplicaId, dir: &str) -> Result<Vec<Listed>, Error> {
        let mut all: Vec<Listed> = Vec::new();
        loop {
            let after = all.last().map(|last| last.key.clone()).unwrap_or_default();
            let page = self.ask(at, dir, Kind::ListAfter(after)).await?;
            all.extend(page.listed);
            if !page.has_more {
                return Ok(all);
            }
        }
    }

    pub(super) async fn list(&self, dir: &str) -> Result<Listing, Error> {
        let Members { reachable, others, copies } = self.members();
        let mut objects = BTreeMap::from_iter(self.own.list(dir, "", usize::MAX).await?);
        let mut silent = others;
        for listed in
            join_all(reachable.iter().map(|at| self.list_at(*at, dir))).await.into_iter().flatten()
        {
            objects.extend(listed.into_iter().map(|object| (object.key, object.size)));
            silent -= 1;
        }
        Ok(Listing { objects, is_partial: silent >= copies })
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), Error> {
        let reachable = self.members().reachable;
        let others = join_all(reachable.iter().map(|at| self.ask(*at, key, Kind::Delete(true))));
        let (own, answers) = tokio::join!(self.own.delete(key), others);
        answers.into_iter().try_for_each(|answer| answer.map(drop)).and(own)
    }

    /// Returns the objects that only other replicas have.
    pub(super) async fn missing(&self, dir: &str) -> Result<Vec<String>, Error> {
        let Listing { mut objects, is_partial } = self.list(dir).await?;
        for (key, _) in self.own.list(dir, "", usize::MAX).await? {
            objects.remove(&key);
        }
        if is_partial && objects.is_empty() {
            return Err(Error::Replica("too few replicas respond to check this copy".to_owned()));
        }
        Ok(objects.into_keys().collect())
    }
}

pub(super) fn refusal(reason: &str) -> Bytes {
    Reply { error: reason.to_owned(), ..Reply::default() }.encode_to_vec().into()
}
