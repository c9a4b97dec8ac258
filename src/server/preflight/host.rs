//! Checks of directories and addresses. Only a running replica makes all of them, because it has
//! the user, the mounts and the capabilities of the next start. All functions block.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, absolute};

use hydrascale_cluster::Cluster;
use hydrascale_config::{Config, OpenPort};
use hydrascale_raft::Replica;
use hydrascale_runtime::chain;
use rustix::fs::{Access, access};
use serde_json::Value;

use super::{NextStart, Preflight, StartProblem};
use crate::boot::new_cluster::needs_init_or_join;
use crate::error::ServeError;
use crate::listeners::{cannot_listen, local_socket};

/// Listeners that a replica starts without.
const OPTIONAL_LISTENERS: [&str; 2] = ["grpc_listen_addr", "tls_letsencrypt_listen"];

pub(super) fn check(next: &Config, running: &Config, cluster: &Cluster, found: &mut Preflight) {
    let data_dir = &next.cluster.data_dir;
    // The consensus layer watches the directory that is in use.
    if *data_dir != running.cluster.data_dir && !is_own_data(data_dir, cluster) {
        found.fail(StartProblem::DataDir(data_dir.clone()));
    }
    let socket = &next.listeners.unix_socket;
    if let Err(source) = check_socket(socket, &running.listeners.unix_socket) {
        found.fail(ServeError::Socket { path: socket.clone(), source });
    }
    let socket_dir = socket.with_file_name(".");
    for (key, path) in [("cluster.data_dir", data_dir.clone()), ("unix_socket", socket_dir)] {
        if let Err(source) = check_writable(&path) {
            found.fail(StartProblem::NotWritable { key, path, source });
        }
    }
    let in_use = running.open_ports();
    for port in next.open_ports().iter().filter(|port| !OPTIONAL_LISTENERS.contains(&port.key)) {
        if let Err(error) = try_bind(port, &in_use) {
            found.fail(cannot_listen(port.key, port.address, error));
        }
    }
}

/// Makes the checks that another process can make. On a host without a replica they only warn,
/// because the file may be meant for another host.
pub(super) fn check_from_outside(next: &NextStart, found: &mut Preflight) {
    if !next.is_member {
        check_missing_data(&next.config, found);
    }
    // The replica may hold any of these ports.
    let ports = next.config.open_ports();
    for port in ports.iter().filter(|port| !OPTIONAL_LISTENERS.contains(&port.key)) {
        match try_bind(port, &ports).map_err(|error| cannot_listen(port.key, port.address, error)) {
            Ok(()) => {}
            Err(error) if next.is_member => found.fail(error),
            Err(error) => {
                found.advise(format!("{}; use an address of the replica's host", chain(&error)))
            }
        }
    }
}

fn check_missing_data(config: &Config, found: &mut Preflight) {
    let data_dir = &config.cluster.data_dir;
    let may_be_headscale = config.headscale_database.is_some() || config.noise_key_import.is_some();
    let is_running = !may_be_headscale && local_socket::has_listener(&config.listeners.unix_socket);
    match (needs_init_or_join(&config.cluster), is_running) {
        (true, true) => found.fail(StartProblem::DataDir(data_dir.clone())),
        (false, true) => found.advise(StartProblem::DataDir(data_dir.clone()).to_string()),
        (true, false) => found.advise(format!(
            "cluster.data_dir: {} belongs to no cluster yet; run `cluster init` or `cluster join` \
             before the first start, or correct the path if this replica has run before",
            data_dir.display()
        )),
        (false, false) => {}
    }
}

/// Returns true if `dir` has the identity of this replica, and not that of another member.
fn is_own_data(dir: &Path, cluster: &Cluster) -> bool {
    let bytes = fs::read(dir.join("identity.json")).unwrap_or_default();
    let identity: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    Replica::cluster_of(dir).ok().flatten() == Some(cluster.status().cluster_id)
        && identity.get("replica_id").and_then(Value::as_u64) == Some(cluster.replica_id().0)
}

fn check_socket(path: &Path, own: &Path) -> io::Result<()> {
    local_socket::check_path(path)?;
    let is_own = path == own || path.canonicalize().ok() == own.canonicalize().ok();
    if !is_own && local_socket::has_listener(path) {
        return Err(ErrorKind::AddrInUse.into());
    }
    Ok(())
}

/// Checks that this process can write to a directory, or can create it.
fn check_writable(dir: &Path) -> io::Result<()> {
    let full = absolute(dir)?;
    let existing = full.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(&full);
    if !existing.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    Ok(access(existing, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// For a port that this process holds, only checks that the host has the IP address.
fn try_bind(port: &OpenPort, in_use: &[OpenPort]) -> io::Result<()> {
    let mut address = port.address;
    // The start falls back on IPv4 if the host has no IPv6.
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    let is_held = in_use.iter().any(|own| overlaps(own, port));
    if is_held {
        address.set_port(0);
    }
    if is_held || port.is_udp {
        UdpSocket::bind(address).map(drop)
    } else {
        TcpListener::bind(address).map(drop)
    }
}

/// Returns true if holding one port may prevent binding the other.
fn overlaps(first: &OpenPort, second: &OpenPort) -> bool {
    let [first_ip, second_ip] = [first, second].map(|port| port.address.ip().to_canonical());
    first.is_udp == second.is_udp
        && first.address.port() == second.address.port()
        && (first_ip == second_ip || first_ip.is_unspecified() || second_ip.is_unspecified())
}
