//! The tailnets of the soak: the first one, two lasting ones, and one that is replaced again and again.

use anyhow::Result;

use super::churn::{Churn, Latencies};

/// Number of rounds after which the temporary tailnet is replaced.
const REPLACE_EVERY: u64 = 60;

pub(super) struct Tailnets {
    first: Churn,
    lasting: [Churn; 2],
    /// Name and churn of the temporary tailnet.
    temporary: Option<(String, Churn)>,
    rounds: u64,
    /// Number of tailnets that were deleted.
    pub(super) deleted: u64,
}

impl Tailnets {
    pub(super) async fn start(mut first: Churn) -> Result<Self> {
        let lasting = [first.create_tailnet("one").await?, first.create_tailnet("two").await?];
        Ok(Self { first, lasting, temporary: None, rounds: 0, deleted: 0 })
    }

    /// Performs a round in the first tailnet, and returns its latencies. Each additional tailnet
    /// has a round in every fourth call.
    pub(super) async fn round(&mut self) -> Result<Latencies> {
        let round = self.rounds;
        self.rounds += 1;
        self.first.replace_nodes().await?;
        let latencies = self.first.round().await?;
        match (round % 4, &mut self.temporary) {
            _ if round.is_multiple_of(REPLACE_EVERY) => self.replace_temporary().await?,
            (1, _) => _ = self.lasting[0].round().await?,
            (2, _) => _ = self.lasting[1].round().await?,
            (3, Some((_, churn))) => _ = churn.round().await?,
            _ => {}
        }
        Ok(latencies)
    }

    async fn replace_temporary(&mut self) -> Result<()> {
        // Its nodes are still connected during the deletion.
        if let Some((name, _connected)) = self.temporary.take() {
            self.first.delete_tailnet(&name).await?;
            self.deleted += 1;
        }
        let name = format!("temporary-{}", self.rounds);
        let churn = self.first.create_tailnet(&name).await?;
        self.temporary = Some((name, churn));
        Ok(())
    }
}
