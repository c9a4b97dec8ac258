//! Writes the reports of all agents together, because an object for each would cost a request and a
//! sync.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::Alarm;
use hydrascale_findings::FindingCode;
use hydrascale_peer_proto::archive::v1::Block;
use hydrascale_proto::state::v1::StreamRecords;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::{Intake, Refusal};
use crate::key::INBOX;
use crate::segment::OBJECT_BYTES;
use crate::{Error, TailnetArchive};

/// Pause after a write that was not full.
const PAUSE: Duration = Duration::from_secs(2);
/// Interval at which a tailnet without uploads checks whether it still lacks room.
const ALARM_INTERVAL: Duration = Duration::from_mins(10);
const ALARM_SUBJECT: &str = "archive";

/// Reports of one request.
pub(super) struct Pending {
    block: Block,
    /// False if they only say that nothing has happened.
    has_news: bool,
    done: oneshot::Sender<Result<(), Refusal>>,
}

impl Intake {
    /// Returns once the block is durable.
    pub(super) async fn submit(&self, block: Block, has_news: bool) -> Result<(), Refusal> {
        let (done, written) = oneshot::channel();
        let busy = || Refusal::later("too many reports are waiting for the archive");
        self.pending.try_send(Pending { block, has_news, done }).map_err(|_| busy())?;
        written.await.map_err(|_| busy())?
    }

    pub(super) async fn write_batches(self: Arc<Self>, mut queue: mpsc::Receiver<Pending>) {
        loop {
            let Ok(Some(first)) = timeout(ALARM_INTERVAL, queue.recv()).await else {
                let state = self.cluster.state();
                if state.alarms().any(|(subject, _)| subject == ALARM_SUBJECT)
                    && let Ok(archive) = self.open(state)
                {
                    self.report_room(&archive).await;
                }
                continue;
            };
            let mut bytes = first.block.encoded_len();
            let mut batch = vec![first];
            while bytes < OBJECT_BYTES
                && let Ok(next) = queue.try_recv()
            {
                bytes += next.block.encoded_len();
                batch.push(next);
            }
            let result = Box::pin(self.write(&batch, bytes as u64)).await.map_err(Refusal::from);
            for pending in batch {
                // An agent that has gone away sends its reports again.
                let _ = pending.done.send(result.clone());
            }
            if bytes < OBJECT_BYTES {
                sleep(PAUSE).await;
            }
        }
    }

    async fn write(&self, batch: &[Pending], bytes: u64) -> Result<(), Error> {
        let archive = self.open(self.cluster.state())?;
        self.report_room(&archive).await;
        archive.check_room(bytes).await?;
        let blocks = |all: bool| {
            Vec::from_iter(
                batch.iter().filter(|one| all || one.has_news).map(|one| one.block.clone()),
            )
        };
        archive.put_blocks(&archive.dir(INBOX), blocks(true)).await?;
        archive.enqueue(StreamRecords::Connections, &blocks(false)).await
    }

    /// The marks differ, so that replicas that count differently do not take turns.
    pub(super) async fn report_room(&self, archive: &TailnetArchive) {
        let Ok([used, max]) = archive.room().await else { return };
        if used >= max / 10 * 9 {
            let problem = format!("it {}", crate::tailnet::NEARLY_FULL);
            self.cluster
                .raise_alarm(ALARM_SUBJECT, &Alarm::new(FindingCode::ArchiveFull, &problem))
                .await;
        } else if used < max / 10 * 8 {
            self.cluster.clear_alarm(ALARM_SUBJECT).await;
        }
    }
}
