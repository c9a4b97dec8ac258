//! Start of a cluster in one process, for tests of the layers above the log:
//!
//! ```text
//! let (cluster, control) = Tailnet::builder().user("alice").nodes(2).start().await;
//! cluster.ok(op::delete_node(1)).await;
//! ```

use std::time::Duration;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{CreateTailnet, Done};
use hydrascale_state::testing::Builder;
pub use hydrascale_state::testing::{Tailnet, op};
use hydrascale_types::{ReplicaId, TailnetId};

use crate::running_time::measurement;
use crate::{Cluster, LocalControl, ProposeError};

/// Start of a described tailnet.
pub trait Start {
    /// Creates the tailnet on a cluster whose only replica has the ID 1.
    fn start(self) -> impl Future<Output = (Cluster, LocalControl)> + Send;
}

impl Start for Builder {
    async fn start(self) -> (Cluster, LocalControl) {
        let control = LocalControl::new(self.now());
        let cluster = control.handle(ReplicaId(1));
        for op in self.commands() {
            cluster.ok(op).await;
        }
        cluster.ok(LocalControl::up(ReplicaId(1))).await;
        (cluster, control)
    }
}

impl Cluster {
    /// Creates an additional tailnet with the base domain `NAME.test`, and returns its handle.
    pub async fn create_tailnet(&self, name: &str) -> Self {
        let op = CreateTailnet {
            name: name.to_owned(),
            base_domain: format!("{name}.test"),
            ..CreateTailnet::default()
        };
        let id = TailnetId(self.ok(op).await.id);
        self.open(id).expect("the tailnet was just created")
    }

    /// Advances the clock, and records that time as running time.
    pub async fn run_for(&self, control: &LocalControl, time: Duration) {
        let op = measurement(self.now(), time);
        control.advance(time);
        self.ok(op).await;
    }

    /// Drains a replica or undrains it.
    pub async fn set_drained(&self, id: ReplicaId, drained: bool) -> Result<(), ProposeError> {
        self.propose(self.drain_command(id, drained)?).await.map(drop)
    }

    /// Proposes a command that must be accepted.
    pub async fn ok(&self, op: impl Into<Op>) -> Done {
        let op = op.into();
        let name = op.name();
        let done = self.propose(op).await;
        done.unwrap_or_else(|error| panic!("{name} failed: {error:?}"))
    }
}
