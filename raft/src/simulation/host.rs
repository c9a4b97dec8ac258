//! Simulated hosts, on which only the sockets and the database are replaced. After [`select_host`],
//! the ordinary functions of this crate create, join, restore and recover replicas there.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use futures::future::BoxFuture;

use super::{Disk, Network};
use crate::log::engine::sim::files;
use crate::socket::{Accept, Socket};
use crate::trust::identity::DATABASE_DIR;
use crate::world::ip_of;
pub use crate::world::select_host;
use crate::{JoinError, Replica, ReplicaConfig, ReplicaId, StartError, StateMachine};

/// Returns the address of the peer listener of a host.
pub fn address(host: u64) -> String {
    format!("{}:1", ip_of(host))
}

/// Calls [`Replica::start`] with a listener on `network`.
///
/// # Errors
/// As that function.
pub async fn start(
    config: ReplicaConfig,
    network: Arc<dyn Network>,
    machine: Arc<dyn StateMachine>,
) -> Result<Replica, StartError> {
    Replica::start_on(config, Box::new(Listener(network)), machine).await
}

/// Calls [`Replica::rejoin_cluster`] with a listener on `network`.
///
/// # Errors
/// As that function.
pub async fn rejoin(
    config: &ReplicaConfig,
    network: Arc<dyn Network>,
) -> Result<ReplicaId, JoinError> {
    crate::membership::rejoin::rejoin(config, &Listener(network)).await
}

/// Returns the database of a data directory, if it has one.
pub fn disk(data_dir: &Path) -> Option<Disk> {
    files::find(&data_dir.join(DATABASE_DIR)).map(Disk)
}

/// Copies a directory as a snapshot of its disk would: its databases lose their unsynced writes.
///
/// # Errors
/// A file cannot be copied.
pub fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    if let Some(engine) = files::find(from) {
        return files::store(to, engine.crash(0)).map(drop);
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

struct Listener(Arc<dyn Network>);

impl Accept for Listener {
    fn accept_socket(&self) -> BoxFuture<'_, io::Result<(Socket, IpAddr)>> {
        Box::pin(async {
            let (from, wire) = self.0.accept().await.ok_or(io::ErrorKind::NotConnected)?;
            Ok((Socket(Box::pin(wire)), IpAddr::V4(ip_of(from))))
        })
    }
}
