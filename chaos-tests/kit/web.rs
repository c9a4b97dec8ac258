//! HTTP requests from one client to another, and the web server that answers them.
//!
//! The requests are written by hand: the pool of an HTTP client would replace a broken connection
//! unnoticed, and the scenarios must see that failure.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context as _, Result, ensure};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite},
    io::{AsyncWriteExt as _, BufReader},
    net::{TcpListener, UnixStream},
    time::timeout,
};

use crate::{clients::LocalApi, network::sites::Host, wait};

/// Port of the web server.
pub const PORT: u16 = 80;
/// Second port of the web server, for policies that close one of two.
pub const SECOND_PORT: u16 = 81;
/// Body of every response; the tsnet program sends the same.
const BODY: &str = "ok";
/// Time limit until a path works: a client whose relay is gone first chooses another one.
const REACH_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for one attempt. TCP retransmits the first packet of a connection after 1 s and 3 s.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(4);

/// Starts the web server of all `tailscaled` processes, which forward incoming connections to
/// 127.0.0.1. It runs until the scenario ends.
pub async fn serve() -> Result<()> {
    for port in [PORT, SECOND_PORT] {
        tokio::spawn(accept(TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?));
    }
    Ok(())
}

/// Like [`serve`], on all addresses of a host at a site.
pub fn serve_on(host: &Host) -> Result<()> {
    for port in [PORT, SECOND_PORT] {
        tokio::spawn(accept(host.listen(Ipv4Addr::UNSPECIFIED, port)?));
    }
    Ok(())
}

async fn accept(listener: TcpListener) {
    while let Ok((wire, _)) = listener.accept().await {
        tokio::spawn(answer(wire));
    }
}

/// Answers the requests of a connection until it ends.
pub(crate) async fn answer(wire: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
    let mut wire = BufReader::new(wire);
    let length = BODY.len();
    let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{BODY}");
    loop {
        read_head(&mut wire).await?;
        wire.write_all(response.as_bytes()).await?;
    }
}

pub(crate) async fn read_head(wire: &mut BufReader<impl AsyncRead + Unpin>) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let read = wire.read_line(&mut head).await?;
        ensure!(read > 0, "the connection was closed");
    }
    Ok(head)
}

/// Open connection of a [`Route`].
pub(crate) type Wire = BufReader<UnixStream>;

/// Way from a client to the web server of a peer.
#[derive(Clone, Debug)]
pub struct Route {
    /// Client that sends the requests.
    pub from: LocalApi,
    /// Name of the peer.
    pub peer: String,
    /// Port at the peer.
    pub port: u16,
}

impl Route {
    /// Sends one request on a new connection.
    pub async fn get(&self, limit: Duration) -> Result<()> {
        self.get_on(None, limit).await.map(drop)
    }

    /// Sends requests until one is answered.
    pub async fn reach(&self) -> Result<()> {
        let what = format!("{self:?} gets a response");
        wait::until_ok(&what, REACH_LIMIT, async || self.get(ATTEMPT_LIMIT).await).await
    }

    /// Sends one request on this connection, or on a new one. Returns the connection.
    pub(crate) async fn get_on(&self, wire: Option<Wire>, limit: Duration) -> Result<Wire> {
        let exchange = async {
            let mut wire = match wire {
                Some(wire) => wire,
                None => BufReader::new(self.from.dial(&self.peer, self.port).await?),
            };
            let request = format!("GET / HTTP/1.1\r\nHost: {}\r\n\r\n", self.peer);
            wire.write_all(request.as_bytes()).await?;
            let head = read_head(&mut wire).await?;
            ensure!(head.starts_with("HTTP/1.1 200"), "the response is {head:?}");
            let mut body = [0; BODY.len()];
            wire.read_exact(&mut body).await?;
            ensure!(body == BODY.as_bytes(), "the response ends with {body:?}");
            Ok(wire)
        };
        let done = timeout(limit, exchange).await;
        done.with_context(|| format!("no response within {limit:?}"))?
    }
}
