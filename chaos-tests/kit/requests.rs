//! Repeated HTTP requests over a path through the tailnet, with the time of each answer.
//!
//! The requests are written by hand: the pool of an HTTP client would replace a broken connection
//! unnoticed, and the scenarios must see that failure.

use std::{
    net::SocketAddr,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    task::JoinSet,
    time::{MissedTickBehavior, interval, timeout},
};

const HEAD_BYTES_MAX: usize = 64 * 1024;
const ANSWER_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Maximum idle time before a connection is reused. Servers close idle connections after minutes.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Requests that take longer have lost the first packet of their connection, which TCP retransmits
/// after 1 s (RFC 6298 section 2.1). Later packets are retransmitted after some 200 ms; such
/// requests do not count as slow.
const SLOW: Duration = Duration::from_millis(900);

/// Result of one request of a [`RequestLoop`].
#[derive(Clone, Debug)]
pub struct Sample {
    /// Time at which it was sent.
    pub at: Instant,
    /// Time until the answer or the failure.
    pub took: Duration,
    /// Reason of the failure.
    pub failure: Option<String>,
}

impl Sample {
    fn end(&self) -> Instant {
        self.at + self.took
    }

    const fn period(&self) -> Stall {
        Stall {
            since: self.at,
            took: self.took,
        }
    }
}

/// Sends the same request at a fixed interval until it is stopped or dropped, without waiting for
/// earlier answers. So a lost packet, which TCP retransmits after a second, delays one request and
/// not the next one.
///
/// While answers arrive in time, all requests use one connection. Behind a forwarder, this is also
/// one connection through the tailnet; Caddy opens a new one there for each request, as `curl`
/// does.
pub struct RequestLoop {
    stop: Arc<AtomicBool>,
    made: Arc<AtomicUsize>,
    /// The single task. It is cancelled when the loop is dropped.
    task: JoinSet<Result<Vec<Sample>>>,
}

impl RequestLoop {
    /// Starts sending one request every `every`. A request fails after `limit`, or if its status is
    /// not 200.
    pub fn start(server: SocketAddr, path: &str, every: Duration, limit: Duration) -> Self {
        let requester = Requester {
            server,
            path: path.into(),
            limit,
            idle: Arc::default(),
            made: Arc::default(),
        };
        let (stop, made) = (Arc::<AtomicBool>::default(), Arc::clone(&requester.made));
        let mut task = JoinSet::new();
        task.spawn(requester.send_every(every, Arc::clone(&stop)));
        Self { stop, made, task }
    }

    /// Returns the number of finished requests.
    pub fn made(&self) -> usize {
        self.made.load(Ordering::Relaxed)
    }

    /// Stops, waits for open requests and returns all samples in the order in which they were sent.
    pub async fn finish(mut self) -> Result<Samples> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self
            .task
            .join_next()
            .await
            .context("the request loop has no task")?;
        ended?.map(Samples)
    }
}

/// Idle connection, with the time since when it is idle.
type Idle = (Instant, BufReader<TcpStream>);

/// Sends requests. Each one uses the idle connection that was used last.
#[derive(Clone)]
struct Requester {
    server: SocketAddr,
    path: Arc<str>,
    limit: Duration,
    idle: Arc<Mutex<Vec<Idle>>>,
    made: Arc<AtomicUsize>,
}

impl Requester {
    async fn send_every(self, every: Duration, stop: Arc<AtomicBool>) -> Result<Vec<Sample>> {
        let mut sent = JoinSet::new();
        let mut samples = Vec::new();
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let requester = self.clone();
            sent.spawn(async move { requester.send().await });
            while let Some(sample) = sent.try_join_next() {
                samples.push(sample?);
            }
        }
        while let Some(sample) = sent.join_next().await {
            samples.push(sample?);
        }
        samples.sort_by_key(|sample| sample.at);
        Ok(samples)
    }

    async fn send(&self) -> Sample {
        let at = Instant::now();
        let mut wire = self.take_idle(at);
        let asked = timeout(self.limit, get_on(&mut wire, self.server, &self.path)).await;
        let failure = match asked {
            Ok(Ok(200)) => None,
            Ok(Ok(status)) => Some(format!("status {status}")),
            Ok(Err(error)) => Some(format!("{error:#}")),
            Err(_) => Some(format!("no response within {:?}", self.limit)),
        };
        if failure.is_none() {
            self.idle().extend(wire.map(|wire| (Instant::now(), wire)));
        }
        self.made.fetch_add(1, Ordering::Relaxed);
        Sample {
            at,
            took: at.elapsed(),
            failure,
        }
    }

    fn take_idle(&self, now: Instant) -> Option<BufReader<TcpStream>> {
        let mut idle = self.idle();
        idle.retain(|(since, _)| now.saturating_duration_since(*since) < IDLE_MAX);
        idle.pop().map(|(_, wire)| wire)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Idle>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends one GET request on the open connection, or on a new one. Returns the status of a complete
/// response.
async fn get_on(
    wire: &mut Option<BufReader<TcpStream>>,
    server: SocketAddr,
    path: &str,
) -> Result<u16> {
    if wire.is_none() {
        *wire = Some(BufReader::new(TcpStream::connect(server).await?));
    }
    let wire = wire.as_mut().context("no open connection")?;
    wire.write_all(format!("GET {path} HTTP/1.1\r\nHost: {server}\r\n\r\n").as_bytes())
        .await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(
            wire.read_line(&mut head).await? > 0,
            "the connection was closed"
        );
        ensure!(
            head.len() < HEAD_BYTES_MAX,
            "the response headers are longer than 64 KiB"
        );
    }
    let status = status_of(&head)?;
    let len = announced_length(&head).context("the response has no Content-Length")?;
    ensure!(
        len <= ANSWER_BYTES_MAX,
        "the response is too long: {len} bytes"
    );
    let mut body = Vec::new();
    let read = wire.take(len).read_to_end(&mut body).await?;
    ensure!(
        u64::try_from(read)? == len,
        "response cut off after {read} of {len} bytes"
    );
    Ok(status)
}

fn status_of(head: &str) -> Result<u16> {
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    status.with_context(|| format!("not an HTTP response: {head:?}"))
}

fn announced_length(head: &str) -> Option<u64> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"))?;
    value.trim().parse().ok()
}

/// Results of a [`RequestLoop`], in the order in which the requests were sent.
#[derive(Clone, Debug)]
pub struct Samples(Vec<Sample>);

impl Samples {
    /// Returns the number of requests.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if no request was sent.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the failed requests.
    pub fn failures(&self) -> Vec<&Sample> {
        let failed = self.0.iter().filter(|sample| sample.failure.is_some());
        failed.collect()
    }

    /// Returns the duration of the slowest successful request.
    pub fn slowest(&self) -> Duration {
        let fine = self.0.iter().filter(|sample| sample.failure.is_none());
        fine.map(|sample| sample.took).max().unwrap_or_default()
    }

    /// Returns the periods in which requests were open and none was answered. They do not overlap.
    /// A period starts with a request, or with an answer while other requests are open, and ends
    /// with the next answer. The last period may end with a failure instead.
    pub fn stalls(&self) -> Vec<Stall> {
        let fine = self.0.iter().filter(|sample| sample.failure.is_none());
        let mut answers: Vec<Instant> = fine.map(Sample::end).collect();
        answers.sort();
        // The end of the last request, which may have failed after the last answer.
        answers.extend(self.0.iter().map(Sample::end).max());
        let mut stalls = Vec::new();
        let mut last: Option<Instant> = None;
        for answer in answers {
            let awaited = self
                .0
                .iter()
                .filter(|sample| sample.at < answer && last.is_none_or(|last| sample.end() > last));
            if let Some(first) = awaited.map(|sample| sample.at).min() {
                let since = last.map_or(first, |last| last.max(first));
                let took = answer - since;
                stalls.push(Stall { since, took });
            }
            last = Some(answer);
        }
        stalls
    }

    /// Returns the longest period of [`Self::stalls`].
    pub fn longest_stall(&self) -> Duration {
        let stalls = self.stalls().into_iter();
        stalls.map(|stall| stall.took).max().unwrap_or_default()
    }

    /// Returns the time for which the path was unusable in the period `during`, for a user who
    /// sends one request per `every`: the longest stall, or `every` for each slow request,
    /// whichever is longer. Time in which an independent path also missed a request does not count,
    /// because then the test machine stalled; `elsewhere` are the stalls of that path.
    pub fn unusable_time(
        &self,
        during: &Range<Instant>,
        every: Duration,
        elsewhere: &[Stall],
    ) -> Duration {
        let excused: Vec<Stall> = elsewhere
            .iter()
            .filter(|stall| stall.took >= every)
            .copied()
            .collect();
        let stalls = self.stalls().into_iter();
        let stalls = stalls.filter(|stall| during.contains(&stall.since));
        let longest = stalls.map(|stall| stall.outside(&excused)).max();
        let requests = self.0.iter().filter(|sample| during.contains(&sample.at));
        let slow = requests.filter(|sample| sample.period().outside(&excused) >= SLOW);
        let slow = u32::try_from(slow.count()).unwrap_or(u32::MAX);
        every.saturating_mul(slow).max(longest.unwrap_or_default())
    }
}

/// Period in which requests were open and none was answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    /// Start of the period.
    pub since: Instant,
    /// Length of the period.
    pub took: Duration,
}

impl Stall {
    /// Returns the length without the parts that overlap with `others`, which do not overlap each
    /// other.
    fn outside(&self, others: &[Self]) -> Duration {
        let end = self.since + self.took;
        let shared = others.iter().map(|other| {
            let until = end.min(other.since + other.took);
            until.saturating_duration_since(self.since.max(other.since))
        });
        self.took.saturating_sub(shared.sum())
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
        sync::Notify,
    };

    use super::*;

    const EVERY: Duration = Duration::from_millis(100);
    const SECOND: Duration = Duration::from_secs(1);

    /// Returns samples of requests sent every 100 ms from `begin` on. `answered` gives their
    /// durations in ms; 0 stands for a failure after 10 ms.
    fn samples_from(begin: Instant, answered: &[u64]) -> Samples {
        let sample = |(index, took): (usize, &u64)| Sample {
            at: begin + EVERY * u32::try_from(index).unwrap(),
            took: Duration::from_millis(if *took == 0 { 10 } else { *took }),
            failure: (*took == 0).then(String::new),
        };
        Samples(answered.iter().enumerate().map(sample).collect())
    }

    fn samples(answered: &[u64]) -> Samples {
        samples_from(Instant::now(), answered)
    }

    #[test]
    fn a_stall_reaches_from_the_first_request_without_an_answer_to_the_next_answer() {
        let longest = |answered| samples(answered).longest_stall().as_millis();
        assert_eq!(longest(&[10, 12, 11]), 12);
        assert_eq!(longest(&[10, 0, 0, 10, 10, 0, 10]), 210);
        assert_eq!(longest(&[10, 0]), 10);
        // All requests wait until the path works again.
        assert_eq!(longest(&[10, 350, 250, 150, 60]), 350);
        let mut given_up = samples(&[10, 350, 250, 150, 10]);
        given_up.0[2].failure = Some("no response in time".to_owned());
        assert_eq!(given_up.longest_stall().as_millis(), 310);
        assert_eq!(samples(&[]).stalls(), []);
    }

    #[test]
    fn one_request_that_waits_for_a_lost_packet_is_no_path_without_answers() {
        let begin = Instant::now();
        let one = samples_from(begin, &[&[10, 1010][..], &[10; 20]].concat());
        assert_eq!(one.longest_stall().as_millis(), 110);
        assert_eq!(one.slowest().as_millis(), 1010);
        let minute = begin..begin + 60 * SECOND;
        let unusable_time =
            |samples: &Samples| samples.unusable_time(&minute, EVERY, &[]).as_millis();
        assert_eq!(unusable_time(&one), 110);
        // Every second packet is lost.
        let lossy = samples_from(begin, &[10, 1010].repeat(20));
        assert_eq!(lossy.longest_stall().as_millis(), 200);
        assert_eq!(unusable_time(&lossy), 2000);
    }

    #[test]
    fn what_another_path_waited_meanwhile_is_the_machines_doing() {
        let begin = Instant::now();
        let path = samples_from(begin, &[10, 2010, 1910, 1810]);
        let during = begin..begin + 60 * SECOND;
        assert_eq!(path.unusable_time(&during, EVERY, &[]).as_millis(), 2010);
        let since = begin + SECOND;
        let took = 30 * SECOND;
        let elsewhere = [Stall { since, took }];
        assert_eq!(
            path.unusable_time(&during, EVERY, &elsewhere).as_millis(),
            900
        );
        // Normal answers on the other path do not excuse slow requests.
        let lossy = samples_from(begin, &[10, 1010].repeat(20));
        let fine = samples_from(begin, &[50; 60]).stalls();
        assert_eq!(lossy.unusable_time(&during, EVERY, &fine).as_millis(), 2000);
        let early = begin..begin + EVERY;
        assert_eq!(path.unusable_time(&early, EVERY, &[]).as_millis(), 10);
    }

    #[tokio::test]
    async fn a_request_without_an_answer_does_not_keep_others_waiting() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        let release = Arc::new(Notify::new());
        let answering = tokio::spawn(answer(listener, Arc::clone(&release)));
        let every = Duration::from_millis(5);
        let requests = RequestLoop::start(server, "/", every, 20 * SECOND);
        while requests.made() < 5 {
            tokio::task::yield_now().await;
        }
        release.notify_one();
        let samples = requests.finish().await.unwrap();
        answering.abort();
        assert!(samples.failures().is_empty(), "{:?}", samples.failures());
        assert!(samples.len() > 5);
    }

    /// Answers all requests. On the first connection it waits for `release` before it answers.
    async fn answer(listener: TcpListener, release: Arc<Notify>) {
        let mut connections = JoinSet::new();
        for number in 0.. {
            let (wire, _) = listener.accept().await.unwrap();
            let release = Arc::clone(&release);
            connections.spawn(async move {
                let mut wire = BufReader::new(wire);
                let mut line = String::new();
                while wire.read_line(&mut line).await.is_ok_and(|read| read > 0) {
                    if std::mem::take(&mut line) != "\r\n" {
                        continue;
                    }
                    if number == 0 {
                        release.notified().await;
                        release.notify_one();
                    }
                    let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
                    wire.write_all(answer).await.unwrap();
                }
            });
        }
    }
}
