//! Cost of 500 sessions at once. They come through the server's `tailscaled`, but from this process:
//! as many real logins would measure the processes of SSH instead.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use axum::http::Request;
use bytes::Bytes;
use futures::future::try_join_all;
use h2::{RecvStream, SendStream};
use hydrascale_kit::load::{cpu_time, raise_open_files_limit, resident_bytes};
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};
use tokio::time::{interval, sleep};

use super::site::{LIMIT, Site};

const SESSIONS: usize = 500;
const DURATION: Duration = Duration::from_secs(40);
/// Each session prints ten lines a second.
const LINE_INTERVAL: Duration = Duration::from_millis(100);
const LINE_CHARS: usize = 100;
/// Time after which the official client gives up.
const ACK_GAP_MAX: Duration = Duration::from_secs(30);

pub(in crate::tailscaled) async fn measure(context: Context) -> Result<()> {
    raise_open_files_limit()?;
    let mut site = Site::start(&context).await?;
    let recorder = site.recorder("one", true).await?;
    let pids = [recorder.process.pid()];
    let address: SocketAddr = format!("{}:80", recorder.node.address).parse()?;
    let source = site.laptop.client.id().await?;
    let header = json!({"version": 2, "srcNodeID": source, "localUser": "deploy"});
    let idle_bytes = resident_bytes(&pids)?;
    let mut sessions = Vec::new();
    for _ in 0..SESSIONS {
        let tcp = site.server.host.enter(|| TcpStream::connect(address))?;
        sessions.push(Session::open(tcp, &header).await?);
    }
    let cpu_before = cpu_time(&pids)?;
    let began = Instant::now();
    // The sessions start at different times, as real ones do not print in step.
    let delay = |index: usize| LINE_INTERVAL.mul_f64(index as f64 / SESSIONS as f64);
    let printing = sessions.iter_mut().enumerate().map(|(index, one)| one.print(delay(index)));
    let gap = try_join_all(printing).await?.into_iter().max().unwrap_or_default();
    let share = (cpu_time(&pids)? - cpu_before).div_duration_f64(began.elapsed());
    let mib = [idle_bytes, resident_bytes(&pids)?].map(|bytes| bytes >> 20);
    ensure!(recorder.metric("open_sessions").await? == SESSIONS as f64, "a session has ended");
    context.measured("CPU of the recorder", format!("{:.1} % of a core", share * 100.0));
    context.measured("memory", format!("{} MiB idle, {} MiB with the sessions", mib[0], mib[1]));
    context.measured("longest wait for an acknowledgement", format!("{gap:.1?}"));
    ensure!(gap < ACK_GAP_MAX, "a client would have closed its session");

    let ended = Instant::now();
    let sent: usize = try_join_all(sessions.into_iter().map(Session::end)).await?.iter().sum();
    wait::until_ok("all sessions are uploaded", 8 * LIMIT, async || {
        let uploaded = recorder.metric("uploaded_recordings_total").await?;
        ensure!(uploaded == SESSIONS as f64, "{uploaded} of {SESSIONS}");
        Ok(())
    })
    .await?;
    context.measured("time until all are in the archive", format!("{:.0?}", ended.elapsed()));
    let listed = site.tailnet.administer("sessions list --user alice --limit 1000").await?;
    let recordings = listed.as_array().into_iter().flatten();
    let archived: u64 = recordings.filter_map(|one| one["bytes"].as_u64()).sum();
    ensure!(archived == sent as u64, "the archive has {archived} of {sent} bytes");
    Ok(())
}

struct Session {
    upload: SendStream<Bytes>,
    acks: RecvStream,
    sent: usize,
}

impl Session {
    async fn open(tcp: TcpStream, header: &Value) -> Result<Self> {
        tcp.set_nonblocking(true)?;
        tcp.set_nodelay(true)?;
        let (mut client, connection) =
            h2::client::handshake(tokio::net::TcpStream::from_std(tcp)?).await?;
        tokio::spawn(connection);
        let request = Request::post("http://recorder/v2/record").body(())?;
        let (response, upload) = client.send_request(request, false)?;
        let response = response.await?;
        ensure!(response.status().is_success(), "{}", response.status());
        let mut session = Self { upload, acks: response.into_body(), sent: 0 };
        session.send(header)?;
        Ok(session)
    }

    fn send(&mut self, value: &Value) -> Result<()> {
        let line = format!("{value}\n");
        self.sent += line.len();
        Ok(self.upload.send_data(line.into(), false)?)
    }

    /// Prints for [`DURATION`], and returns the longest time between two acknowledgements.
    async fn print(&mut self, delay: Duration) -> Result<Duration> {
        sleep(delay).await;
        let began = Instant::now();
        let mut lines = interval(LINE_INTERVAL);
        let mut acknowledged = began;
        let mut gap = Duration::ZERO;
        while began.elapsed() < DURATION {
            tokio::select! {
                _ = lines.tick() => {
                    self.send(&json!([began.elapsed().as_secs_f64(), "o", "x".repeat(LINE_CHARS)]))?;
                }
                frame = self.acks.data() => {
                    let is_ack = matches!(&frame, Some(Ok(data)) if data.starts_with(b"{\"ack\""));
                    ensure!(is_ack, "the recorder has sent {frame:?}");
                    gap = gap.max(acknowledged.elapsed());
                    acknowledged = Instant::now();
                }
            }
        }
        Ok(gap.max(acknowledged.elapsed()))
    }

    /// Ends the session, checks its last acknowledgement, and returns its size.
    async fn end(mut self) -> Result<usize> {
        self.upload.send_data(Bytes::new(), true)?;
        let mut frames = Vec::new();
        while let Some(data) = self.acks.data().await {
            frames.extend_from_slice(&data?);
        }
        let frames = String::from_utf8(frames)?;
        ensure!(frames.ends_with(&format!("{{\"ack\":{}}}\n", self.sent)), "{frames}");
        Ok(self.sent)
    }
}
