use std::{
    io,
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use rand::{SeedableRng as _, rngs::StdRng};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

use super::*;

/// Wait time for checks that no data arrives.
const SILENCE: Duration = Duration::from_millis(60);
/// Time limit for data that must arrive.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Both ends of a connection through a proxy.
struct Pair {
    proxy: Proxy,
    listener: TcpListener,
    client: TcpStream,
    server: TcpStream,
}

impl Pair {
    async fn new() -> Self {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listener = TcpListener::bind(any).await.unwrap();
        let proxy = Proxy::start(any, listener.local_addr().unwrap()).await.unwrap();
        let client = TcpStream::connect(proxy.address()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        Self { proxy, listener, client, server }
    }

    fn set_to_target(&self, to_target: Flow) {
        self.proxy.set(Modes { to_target, ..self.proxy.modes() });
    }

    fn set_from_target(&self, from_target: Flow) {
        self.proxy.set(Modes { from_target, ..self.proxy.modes() });
    }
}

async fn expect(stream: &mut TcpStream, text: &str) {
    let mut read = vec![0; text.len()];
    timeout(TIMEOUT, stream.read_exact(&mut read)).await.unwrap().unwrap();
    assert_eq!(read, text.as_bytes());
}

async fn expect_silence(stream: &mut TcpStream) {
    let read = timeout(SILENCE, stream.read_u8()).await;
    assert!(read.is_err(), "{read:?}");
}

async fn expect_reset(stream: &mut TcpStream) {
    let read = timeout(TIMEOUT, stream.read_u8()).await.unwrap();
    assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn everything_passes_both_ways_to_the_end() {
    let mut pair = Pair::new().await;
    pair.client.write_all(b"question").await.unwrap();
    expect(&mut pair.server, "question").await;
    pair.client.shutdown().await.unwrap();
    let ended = timeout(TIMEOUT, pair.server.read_u8()).await.unwrap();
    assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    pair.server.write_all(b"answer").await.unwrap();
    expect(&mut pair.client, "answer").await;
}

#[tokio::test]
async fn what_is_held_back_comes_when_the_link_is_whole_again() {
    let mut pair = Pair::new().await;
    pair.set_to_target(Flow::Block);
    pair.client.write_all(b"late").await.unwrap();
    expect_silence(&mut pair.server).await;
    // The other direction is not affected.
    pair.server.write_all(b"hello").await.unwrap();
    expect(&mut pair.client, "hello").await;
    pair.set_to_target(Flow::Pass);
    expect(&mut pair.server, "late").await;
}

#[tokio::test]
async fn answers_can_be_lost_alone() {
    let mut pair = Pair::new().await;
    pair.set_from_target(Flow::Block);
    pair.client.write_all(b"question").await.unwrap();
    expect(&mut pair.server, "question").await;
    pair.server.write_all(b"answer").await.unwrap();
    expect_silence(&mut pair.client).await;
}

#[tokio::test]
async fn no_connection_comes_about_while_one_direction_is_held() {
    let pair = Pair::new().await;
    pair.set_from_target(Flow::Block);
    let _client = TcpStream::connect(pair.proxy.address()).await.unwrap();
    assert!(timeout(SILENCE, pair.listener.accept()).await.is_err());
    pair.set_from_target(Flow::Pass);
    timeout(TIMEOUT, pair.listener.accept()).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_reset_meets_open_and_new_connections() {
    let mut pair = Pair::new().await;
    pair.proxy.set(Modes { reset: true, ..Modes::default() });
    expect_reset(&mut pair.client).await;
    expect_reset(&mut pair.server).await;
    let mut client = TcpStream::connect(pair.proxy.address()).await.unwrap();
    expect_reset(&mut client).await;
}

#[tokio::test]
async fn a_target_that_is_gone_looks_like_a_reset() {
    let Pair { proxy, listener, .. } = Pair::new().await;
    drop(listener);
    let mut client = TcpStream::connect(proxy.address()).await.unwrap();
    expect_reset(&mut client).await;
}

#[tokio::test]
async fn a_connection_is_cut_after_so_many_bytes() {
    let mut pair = Pair::new().await;
    pair.set_to_target(Flow::CutAfter(10));
    pair.client.write_all(b"0123456").await.unwrap();
    expect(&mut pair.server, "0123456").await;
    pair.client.write_all(b"789abc").await.unwrap();
    expect_reset(&mut pair.client).await;
    // Data before the reset may still be readable, but nothing after it.
    let mut rest = Vec::new();
    let ended = timeout(TIMEOUT, pair.server.read_to_end(&mut rest)).await.unwrap();
    assert!(ended.is_err());
    assert!(b"789".starts_with(&rest), "{rest:?}");
}

#[tokio::test]
async fn delay_and_throttle_take_their_time_and_lose_nothing() {
    let mut pair = Pair::new().await;
    pair.set_to_target(Flow::Delay(Duration::from_millis(80)));
    let begin = Instant::now();
    pair.client.write_all(b"slow").await.unwrap();
    expect(&mut pair.server, "slow").await;
    assert!(begin.elapsed() >= Duration::from_millis(80));

    pair.set_to_target(Flow::Throttle(1000));
    let begin = Instant::now();
    let text = "x".repeat(200);
    pair.client.write_all(text.as_bytes()).await.unwrap();
    expect(&mut pair.server, &text).await;
    assert!(begin.elapsed() >= Duration::from_millis(100));
}

#[test]
fn a_link_between_regions_stalls_one_message_in_a_hundred() {
    let mut random = StdRng::seed_from_u64(1);
    let delays = (0..10_000).map(|_| Latency::REGIONS.draw(&mut random).as_millis());
    let (stalled, usual): (Vec<_>, Vec<_>) = delays.partition(|ms| *ms >= 400);
    assert!((70..130).contains(&stalled.len()), "{}", stalled.len());
    assert!(stalled.iter().all(|ms| (465..=485).contains(ms)));
    assert!(usual.iter().all(|ms| (65..=85).contains(ms)));
}

#[tokio::test]
async fn a_large_message_stalls_its_connection_until_the_link_is_healed() {
    let mut pair = Pair::new().await;
    pair.set_to_target(Flow::DropAbove(5));
    pair.client.write_all(b"small").await.unwrap();
    expect(&mut pair.server, "small").await;
    pair.client.write_all(b"too large").await.unwrap();
    expect_silence(&mut pair.server).await;
    pair.client.write_all(b"!").await.unwrap();
    expect_silence(&mut pair.server).await;
    pair.set_to_target(Flow::Pass);
    expect(&mut pair.server, "too large!").await;
}

#[test]
fn each_loss_of_a_packet_doubles_the_wait_for_the_next_attempt() {
    let mut random = StdRng::seed_from_u64(1);
    let draw = |_| flow::draw_retransmissions(30, &mut random).as_millis();
    let mut delays: Vec<_> = (0..5000).map(draw).collect();
    let undelayed = delays.iter().filter(|ms| **ms == 0).count();
    assert!((3400..3600).contains(&undelayed), "{undelayed}");
    delays.sort_unstable();
    delays.dedup();
    assert_eq!(delays, [0, 200, 600, 1400, 3000, 6200]);
}
