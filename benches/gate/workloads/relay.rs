//! Workload of the relay: one client sends packets to another one, over TLS on loopback. Its bytes
//! are the bytes of the TLS records that the relay sends.
//!
//! The section contains only the relay's work: the clients encrypt before it, decrypt after it, and
//! read and write outside of tasks.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, bail, ensure};
use hydrascale_kit::derp::frame::{RECV_PACKET, SEND_PACKET, encode};
use hydrascale_relay::derp::{
    CertificateSource, OpenAdmission, RelayConfig, RelayListener, RelayPrivateKey, RelayServer,
    RelayTls, StaticNames,
};
use hydrascale_types::Timestamp;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::relay_client::Client;
use crate::meter::Section;

const BURSTS: usize = 200;
/// Number of packets that are sent together. They fit into one TLS record and one TCP segment, so
/// the relay reads them in the same steps in every run.
const BURST_PACKETS: usize = 8;
const PACKET: [u8; 1_280] = [7; 1_280];
/// Time limit of the workload, in real time.
const TIME_LIMIT: Duration = Duration::from_secs(120);

/// Forwards bursts of packets; each is sent when the previous one has arrived.
pub(super) async fn forward() -> Result<Section> {
    // A blocking task stops the paused clock, which would advance while tasks wait for the kernel.
    let (_running, ended) = mpsc::sync_channel::<()>(0);
    let time_limit = spawn_blocking(move || ended.recv_timeout(TIME_LIMIT));
    tokio::select! {
        biased;
        section = Box::pin(measure()) => section,
        _ = time_limit => bail!("the packets have not arrived in {TIME_LIMIT:?}"),
    }
}

async fn measure() -> Result<Section> {
    let dir = tempfile::tempdir()?;
    let certificate = dir.path().join("relay.pem");
    let relay = start(&certificate)?;
    let mut sender = Client::connect(&relay, &certificate, 1).await?;
    let mut receiver = Client::connect(&relay, &certificate, 2).await?;
    let sent = encode(SEND_PACKET, &[&receiver.key, &PACKET]).repeat(BURST_PACKETS);
    let expected = encode(RECV_PACKET, &[&sender.key, &PACKET]).repeat(BURST_PACKETS);
    let bursts = (0..BURSTS).map(|_| sender.encrypt(&sent)).collect::<Result<Vec<_>>>()?;
    let (from, to) = (sender.tcp.try_clone()?, receiver.tcp.try_clone()?);
    let burst_len = expected.len();
    let work = async {
        let (done, wire) = oneshot::channel();
        thread::spawn(move || done.send(exchange(&from, &to, &bursts, burst_len)));
        wire.await?
    };
    let (section, wire) = Section::measure("relay-packets", BURSTS * BURST_PACKETS, work).await?;
    ensure!(
        receiver.decrypt(&wire)? == expected.repeat(BURSTS),
        "the received packets differ from the sent ones"
    );
    Ok(section.with_bytes(wire.len()))
}

/// Writes each burst to `from`, and then reads at least `burst_len` bytes from `to`; returns them all.
fn exchange(
    mut from: &TcpStream,
    mut to: &TcpStream,
    bursts: &[Vec<u8>],
    burst_len: usize,
) -> Result<Vec<u8>> {
    let mut wire = vec![0; 2 * bursts.len() * burst_len];
    let mut filled = 0;
    for burst in bursts {
        from.write_all(burst)?;
        let complete = filled + burst_len;
        while filled < complete {
            let len = to.read(&mut wire[filled..])?;
            ensure!(len > 0, "the relay has closed the connection");
            filled += len;
        }
    }
    wire.truncate(filled);
    Ok(wire)
}

/// Starts a relay that stores its self-signed certificate in this file.
fn start(certificate: &Path) -> Result<RelayServer> {
    let key = RelayPrivateKey::generate();
    let source = CertificateSource::SelfSigned {
        path: certificate.to_owned(),
        names: vec!["127.0.0.1".to_owned()],
    };
    let now = Timestamp::from_unix_ms(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
    let tls = RelayTls::load(source, &key.public_hex(), now)?;
    let names = Arc::new(StaticNames::default());
    let config = RelayConfig::new(key, tls, Arc::new(OpenAdmission), names);
    let listener = RelayListener::bind(([127, 0, 0, 1], 0).into())?;
    Ok(RelayServer::start(Some(listener), config)?)
}
