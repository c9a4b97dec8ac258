//! Feed of `audit.syslog`: each replica sends all records of the first tailnet to the server in its
//! configuration, and has its cursor in a file.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use hydrascale_api_types::audit::AuditRecord;
use hydrascale_cluster::{Alarm, Cluster};
use hydrascale_config::SyslogAddress;
use hydrascale_findings::FindingCode;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, lookup_host};
use tokio::time::sleep;

use super::feed::{Failure, Feed, Size, Streak, drain};
use super::message::{self, Message};

/// Interval between two looks for new records; they are not part of a change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of records per [`POLL_INTERVAL`], which a receiver of datagrams can keep up with.
const BATCH_MAX: usize = 200;
/// Start of the subject of the alarm; the ID of the replica follows.
const ALARM: &str = "audit.syslog of replica ";

/// Sender of all records of the cluster.
#[derive(Clone)]
pub struct SyslogExport {
    /// Cluster whose records are sent.
    pub cluster: Cluster,
    /// Name of this replica.
    pub host_name: String,
    /// File with the ID and the hash of the last record that was sent.
    pub position_file: PathBuf,
}

impl SyslogExport {
    /// Sends each record; after a failure or a crash, the last batch again. Returns only if there is
    /// no address.
    pub async fn run(self, address: Option<SyslogAddress>) {
        while !self.cluster.has_caught_up() {
            sleep(POLL_INTERVAL).await;
        }
        self.cluster.set_replica_alarm(ALARM, None).await;
        if let Some(address) = address {
            let position = self.read_position().await;
            drain(&mut SyslogFeed { export: self, address, socket: None, position }).await;
        }
    }

    /// Replaces the file in one step: after an empty one, all records would be sent again.
    async fn write_position(&self, last: &Message) -> io::Result<()> {
        let new = self.position_file.with_extension("new");
        tokio::fs::write(&new, format!("{} {}", last.id, last.key)).await?;
        tokio::fs::rename(&new, &self.position_file).await
    }

    /// Returns the stored position, or 0 if the log has another record there or ends before it, as
    /// after a restore from a backup.
    async fn read_position(&self) -> u64 {
        let text = tokio::fs::read_to_string(&self.position_file).await.unwrap_or_default();
        let (id, hash) = text.split_once(' ').unwrap_or_default();
        let id: u64 = id.parse().unwrap_or(0);
        let state = self.cluster.state();
        let next = state.audit_log().after(id.saturating_sub(1)).next();
        let is_continued =
            next.is_some_and(|row| row.id > id || AuditRecord::new(row).hash == hash);
        if is_continued { id } else { 0 }
    }
}

struct SyslogFeed {
    export: SyslogExport,
    address: SyslogAddress,
    socket: Option<Socket>,
    position: u64,
}

impl Feed for SyslogFeed {
    type Batch = Vec<Message>;

    async fn next(&mut self, size: Size) -> Option<(Vec<Message>, usize)> {
        loop {
            let count_max = size.items_max.min(BATCH_MAX);
            let batch = message::read(&self.export.cluster.state(), self.position, 0, count_max);
            if let count @ 1.. = batch.len() {
                return Some((batch, count));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A socket is used again only after a complete batch.
    async fn send(&mut self, batch: &Vec<Message>) -> Result<(), Failure> {
        let mut socket = match self.socket.take().filter(Socket::is_open) {
            Some(open) => open,
            None => Socket::connect(&self.address).await?,
        };
        for message in batch {
            socket.send(message, &self.export.host_name).await?;
        }
        self.socket = Some(socket);
        Ok(())
    }

    async fn advance(&mut self, batch: Vec<Message>) {
        let Some(last) = batch.last() else { return };
        self.position = last.id;
        if let Err(error) = self.export.write_position(last).await {
            let path = self.export.position_file.display();
            tracing::warn!(%path, %error, "cannot store the position of the syslog export");
        }
        self.export.cluster.set_replica_alarm(ALARM, None).await;
        sleep(POLL_INTERVAL).await;
    }

    async fn report(&mut self, _: Vec<Message>, streak: &Streak) {
        if streak.count == 1 {
            tracing::error!(error = %streak.last, "cannot send audit records to syslog, retrying");
        } else if streak.is_alarming() {
            let alarm = Alarm::new(FindingCode::LogStreamStalled, &streak.last.to_string())
                .with_remedy("start the syslog server, or correct audit.syslog on that replica");
            self.export.cluster.set_replica_alarm(ALARM, Some(&alarm)).await;
        }
    }
}

enum Socket {
    Tcp(TcpStream),
    Udp(UdpSocket),
    Unix(UnixDatagram),
}

impl Socket {
    async fn connect(address: &SyslogAddress) -> io::Result<Self> {
        Ok(match address {
            SyslogAddress::Tcp(server) => {
                Self::Tcp(hydrascale_net::dial::connect(&server.to_string()).await?)
            }
            SyslogAddress::Udp(server) => {
                let server = lookup_host(server.to_string())
                    .await?
                    .next()
                    .ok_or(io::ErrorKind::AddrNotAvailable)?;
                let socket = match server {
                    SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
                    SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
                };
                socket.connect(server).await?;
                Self::Udp(socket)
            }
            SyslogAddress::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                Self::Unix(socket)
            }
        })
    }

    /// Returns false if the server has closed the connection: the next write would succeed, and be
    /// lost.
    fn is_open(&self) -> bool {
        match self {
            Self::Tcp(stream) => stream
                .try_read(&mut [0])
                .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock),
            Self::Udp(_) | Self::Unix(_) => true,
        }
    }

    async fn send(&mut self, message: &Message, host: &str) -> io::Result<()> {
        match self {
            Self::Tcp(stream) => stream.write_all(message.syslog_frame(host).as_bytes()).await,
            Self::Udp(socket) => socket.send(message.syslog_line(host).as_bytes()).await.map(drop),
            Self::Unix(socket) => socket.send(message.syslog_line(host).as_bytes()).await.map(drop),
        }
    }
}
