//! Import of single rows, for tests.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_proto::state::v1::{ImportRows, ImportStep};

use crate::cluster::Cluster;

impl Cluster {
    pub(crate) async fn import_row(&self, change: Change) {
        let steps = vec![ImportStep {
            change: Some(change),
            ..Default::default()
        }];
        self.propose(Op::ImportRows(ImportRows { steps }))
            .await
            .unwrap();
    }
}
