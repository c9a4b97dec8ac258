//! Workloads of the state machine. They count the bytes of the stored rows.

use anyhow::{Result, ensure};
use hydrascale_cluster::Machine;
use hydrascale_raft::StateMachine;

use super::tailnet::Tailnet;
use crate::meter::Section;

/// Number of registrations in the section.
const REGISTRATIONS: usize = 20;

/// Loads the state from its rows, as a starting replica does.
pub(super) async fn load(tailnet: &Tailnet) -> Result<Section> {
    let machine = Machine::new();
    let rows = tailnet.log.rows();
    let bytes = rows.iter().map(|row| row.key.len() + row.value.len()).sum();
    let index = tailnet.cluster.applied_index();
    let work = async { Ok(machine.load(index, &mut rows.into_iter().map(Ok))?) };
    let (section, ()) = Section::measure("load", tailnet.nodes.len(), work).await?;
    ensure!(
        machine.state().nodes().eq(tailnet.cluster.state().nodes()),
        "the loaded nodes differ from the stored ones"
    );
    Ok(section.with_bytes(bytes))
}

/// Proposes and applies registrations, one after the other.
pub(super) async fn register(tailnet: &mut Tailnet) -> Result<Section> {
    let nodes = tailnet.nodes.len();
    let mut registrations = Vec::new();
    for number in nodes..nodes + REGISTRATIONS {
        registrations.push(tailnet.prepare(number).await?);
    }
    let written = tailnet.log.written_bytes();
    let work = async {
        for registration in registrations {
            tailnet.register(registration).await?;
        }
        Ok(())
    };
    let (section, ()) = Section::measure("register", nodes, work).await?;
    let registered = tailnet.cluster.state().nodes().count() - nodes;
    ensure!(
        registered == REGISTRATIONS,
        "{REGISTRATIONS} registrations have created {registered} nodes"
    );
    Ok(section.with_bytes(tailnet.log.written_bytes() - written))
}
