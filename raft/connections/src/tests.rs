//! Tests of limiters, with a paused clock.

use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use tokio::io::{AsyncReadExt, copy, repeat, sink};
use tokio::time::{Instant, advance, timeout};

use crate::ledger::{CLOSING_HIGH, GRACE, PER_PRINCIPAL_MAX};
use crate::limiter::{PAUSE_MAX, TURN};
use crate::paced::BYTES_PER_TURN;
use crate::{ConnectionLimiter, Limits, Permit, Refusal, Source, paced};

#[test]
fn a_source_is_an_ipv4_address_or_an_ipv6_network() {
    let source = |text: &str| Source::from(text.parse::<IpAddr>().unwrap());
    assert_eq!(source("::ffff:192.0.2.1").to_string(), "192.0.2.1");
    assert_eq!(source("2001:db8:1:2::6").to_string(), "2001:db8:1:2::/64");
    assert!(source("100.128.0.1").is_public() && source("2001:db8::1").is_public());
    for private in ["10.0.0.1", "127.0.0.1", "100.127.0.1", "::1", "fd00::1"] {
        assert!(!source(private).is_public(), "{private}");
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_each_key_after_64_connections_does_not_let_one_address_hold_them_all() {
    let limiter = limiter(1000, 40);
    let mut held = Vec::new();
    for name in 0..20 {
        let key = Arc::new(());
        for _ in 0..PER_PRINCIPAL_MAX {
            let permit = Arc::new(limiter.admit(public(1)).unwrap());
            let stored = Arc::downgrade(&key);
            permit.authenticate_while(Some(2), name, move || stored.strong_count() > 0);
            held.push(permit);
        }
        limiter.recheck(true);
        assert_eq!(limiter.largest_tenant(), Some((2, 64)));
        drop(key);
        limiter.recheck(true);
        held.retain(|permit| permit.is_preferred());
        assert_eq!((limiter.usage().authenticated, held.len()), (0, 10));
        advance(GRACE).await;
    }
    drop(held);
    assert!(limiter.is_empty());
}

#[tokio::test(start_paused = true)]
async fn rechecks_reach_every_connection_without_a_change() {
    let limiter = limiter(1000, 1000);
    let held = Vec::from_iter((0..200).map(|name| {
        let permit = Arc::new(limiter.admit(public(1)).unwrap());
        permit.authenticate_while(None, name, move || name % 2 == 0);
        permit
    }));
    (0..4).for_each(|_| limiter.recheck(false));
    assert_eq!(held.iter().filter(|permit| permit.is_authenticated()).count(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_has_filled_the_limiter_makes_room_for_others_down_to_its_share() {
    let limiter = limiter(8, 4);
    let connect = |tenant| {
        let permit = limiter.admit(public(1)).ok()?;
        permit.authenticate_in(tenant, "key").then_some(permit)
    };
    let held = Vec::from_iter((0..8).filter_map(|_| connect(Some(2))));
    assert!(!limiter.is_full());
    let others = Vec::from_iter((0..8).filter_map(|_| connect(None)));
    assert_eq!(evicted(&held), [4, 5, 6, 7]);
    assert!(others.len() == 4 && evicted(&others).is_empty() && limiter.is_full());
}

#[tokio::test(start_paused = true)]
async fn a_flood_without_credentials_takes_few_connections_from_a_tenant() {
    let limiter = limiter(8, 4);
    let held = Vec::from_iter((0..8).map(|name| {
        let permit = limiter.admit(public(1)).unwrap();
        permit.authenticate_in(Some(2), name);
        permit
    }));
    let _flood = Vec::from_iter((2..50).map(|source| limiter.admit(public(source))));
    assert_eq!(evicted(&held), [6, 7]);
}

#[tokio::test(start_paused = true)]
async fn one_source_gets_a_quarter_and_then_replaces_its_own_old_connections() {
    let limiter = limiter(100, 8);
    let held = admit(&limiter, [1, 1]);
    assert_eq!(refusal(&limiter, public(1)), Some(Refusal::SourceConnections));
    assert_eq!(refusal(&limiter, public(2)), None);
    advance(GRACE).await;
    assert_eq!(refusal(&limiter, public(1)), None);
    assert_eq!(evicted(&held), [0]);
}

#[tokio::test(start_paused = true)]
async fn slow_handshakes_of_many_sources_do_not_lock_out_a_new_one() {
    let limiter = limiter(100, 8);
    let held = admit(&limiter, [1, 2, 3, 3, 4, 5, 6, 7]);
    let _new = admit(&limiter, [8, 9]);
    assert_eq!(evicted(&held), [0, 2], "the largest share, then the oldest");
    assert_eq!(limiter.usage().anonymous, 8);
}

#[tokio::test(start_paused = true)]
async fn a_flood_does_not_evict_the_handshake_of_a_preferred_source() {
    let limiter = limiter(100, 8);
    admit(&limiter, [0])[0].authenticate("node");
    let handshakes = admit(&limiter, [0, 0]);
    let mut flood = Vec::new();
    for number in 1..1000 {
        flood.retain(|permit| !is_evicted(permit));
        flood.extend(admit(&limiter, [number]));
    }
    assert_eq!(evicted(&handshakes), []);
}

#[tokio::test(start_paused = true)]
async fn a_storm_behind_a_balancer_does_not_evict_its_own_handshakes() {
    let limiter = limiter(100, 8);
    let held = [(); 8].map(|()| limiter.admit(Source::PROXY).unwrap());
    assert_eq!(refusal(&limiter, Source::PROXY), Some(Refusal::Connections));
    held[0].authenticate("node");
    assert_eq!(refusal(&limiter, Source::PROXY), None);
    assert_eq!(evicted(&held), []);
}

#[tokio::test(start_paused = true)]
async fn authenticated_connections_are_never_evicted() {
    let limiter = limiter(2, 2);
    let held = admit(&limiter, [1, 2]);
    held.iter().for_each(|permit| permit.authenticate("node"));
    advance(GRACE).await;
    assert_eq!(refusal(&limiter, public(3)), Some(Refusal::Connections));
    assert!(limiter.is_full());
    drop(held);
    assert!(!limiter.is_full() && limiter.is_empty());
}

#[tokio::test(start_paused = true)]
async fn revoked_connections_do_not_keep_the_limiter_full() {
    let limiter = limiter(2, 1);
    let held = [1, 2].map(|number| {
        let permit = limiter.admit(public(number)).unwrap();
        permit.authenticate("node");
        permit
    });
    held.iter().for_each(Permit::revoke);
    assert_eq!((limiter.usage().authenticated, evicted(&held).len()), (0, 1));
    drop(held);
    assert!(limiter.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stolen_key_does_not_fill_the_limiter() {
    let limiter = ConnectionLimiter::default();
    let held = admit(&limiter, 0..100);
    held.iter().for_each(|permit| permit.authenticate("key"));
    assert_eq!(limiter.usage().authenticated, PER_PRINCIPAL_MAX);
    drop(held);
    assert!(limiter.is_empty());
}

#[tokio::test(start_paused = true)]
async fn connections_that_do_not_close_stop_the_evictions() {
    let limiter = limiter(100, 8);
    let held = Vec::from_iter((0..1000).filter_map(|_| limiter.admit(Source::PENDING).ok()));
    assert_eq!(held.len(), 8 + Limits::CLOSING);
    drop(held);
    assert!(limiter.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_known_client_is_admitted_while_the_connections_of_a_flood_close() {
    let limiter = limiter(100, 8);
    admit(&limiter, [0])[0].authenticate("node");
    let flood = Vec::from_iter((1..1000).filter_map(|number| limiter.admit(public(number)).ok()));
    assert_eq!(flood.len(), 8 + CLOSING_HIGH);
    assert_eq!(refusal(&limiter, public(0)), None);
}

#[tokio::test(start_paused = true)]
async fn a_full_listener_waits_until_evicted_connections_close_or_there_is_room() {
    for closes_evicted in [true, false] {
        let limiter = limiter(100, 8);
        let mut held =
            Vec::from_iter((0..1000).filter_map(|_| limiter.admit(Source::PENDING).ok()));
        let mut waiting = pin!(limiter.wait_for_closing());
        assert!(timeout(10 * TURN, &mut waiting).await.is_err());
        held.retain(|permit| is_evicted(permit) != closes_evicted);
        timeout(10 * TURN, waiting).await.unwrap();
        assert_eq!(refusal(&limiter, Source::PENDING), None);
    }
}

#[tokio::test(start_paused = true)]
async fn connections_that_never_close_pause_the_listener_only_once() {
    let limiter = limiter(100, 8);
    admit(&limiter, [0])[0].authenticate("node");
    let _flood = Vec::from_iter((1..1000).filter_map(|number| limiter.admit(public(number)).ok()));
    timeout(2 * PAUSE_MAX, limiter.wait_for_closing()).await.unwrap();
    let _known = limiter.admit(public(0)).unwrap();
    timeout(TURN, limiter.wait_for_closing()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn under_overload_a_quiet_source_is_served_and_a_preferred_one_is_not_limited() {
    let limiter = ConnectionLimiter::default();
    let served = |number| (0..1000).filter(|_| limiter.admit(public(number)).is_ok()).count();
    admit(&limiter, [0])[0].authenticate("node");
    assert_eq!(served(1), 500);
    assert!((2..6).map(served).sum::<usize>() < 1520);
    assert_eq!((served(6), served(0)), (10, 1000));
    advance(Duration::from_secs(1)).await;
    assert_eq!(served(1), 20);
}

#[tokio::test(start_paused = true)]
async fn only_the_handshake_of_a_stranger_waits_for_its_turn() {
    let limiter = ConnectionLimiter::default();
    admit(&limiter, [0])[0].authenticate("node");
    for (source, wait) in [(0, Duration::ZERO), (1, TURN)] {
        let start = Instant::now();
        admit(&limiter, [source])[0].wait_turn().await.unwrap();
        assert_eq!(start.elapsed(), wait);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_later_requests_of_a_stranger_wait_for_their_turn() {
    let permit = ConnectionLimiter::default().admit(public(1)).unwrap();
    let start = Instant::now();
    for _ in 0..12 {
        permit.charge(public(1)).unwrap();
        permit.wait_request_turn().await;
    }
    assert_eq!(start.elapsed(), 10 * TURN);
}

#[tokio::test(start_paused = true)]
async fn only_the_bytes_of_a_stranger_wait_for_their_turn() {
    let limiter = ConnectionLimiter::default();
    admit(&limiter, [0])[0].authenticate("node");
    for (source, bytes, turns) in
        [(0, 10 * BYTES_PER_TURN, 0), (1, BYTES_PER_TURN - 1, 0), (1, 10 * BYTES_PER_TURN, 10)]
    {
        let permit = limiter.admit(public(source)).unwrap();
        let start = Instant::now();
        let mut io = paced(repeat(0).take(bytes as u64), Arc::new(permit));
        assert_eq!(copy(&mut io, &mut sink()).await.unwrap(), bytes as u64);
        assert_eq!(start.elapsed(), turns * TURN);
    }
}

#[tokio::test(start_paused = true)]
async fn connections_that_are_no_longer_read_do_not_block_the_others() {
    let limiter = ConnectionLimiter::default();
    let mut buffer = [0; BYTES_PER_TURN];
    let mut all = Vec::new();
    for permit in admit(&limiter, 0..256) {
        let mut io = paced(repeat(0), Arc::new(permit));
        io.read_exact(&mut buffer).await.unwrap();
        let mut context = Context::from_waker(Waker::noop());
        assert!(pin!(io.read_u8()).poll(&mut context).is_pending());
        all.push(io);
    }
    assert!(timeout(1000 * TURN, all[255].read_u8()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_admitted_connection_can_register_although_its_source_has_used_its_rate() {
    let limiter = ConnectionLimiter::default();
    let first = limiter.admit(public(1)).unwrap();
    while limiter.admit(public(1)).is_ok() {}
    assert_eq!((0..9).filter(|_| first.charge(public(1)).is_ok()).count(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_networks_of_one_ipv6_site_share_a_rate() {
    let limiter = ConnectionLimiter::default();
    let network = |number| IpAddr::from([0x2001, 0xdb8, 1, number, 0, 0, 0, 1]).into();
    assert_eq!((0..1000).filter(|number| limiter.admit(network(*number)).is_ok()).count(), 500);
}

#[tokio::test(start_paused = true)]
async fn silent_clients_of_a_proxy_do_not_lock_out_others() {
    let limiter = limiter(100, 2);
    let held = [(); 3].map(|()| limiter.admit(Source::PENDING).unwrap());
    assert_eq!(evicted(&held), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_of_a_proxy_belongs_to_its_latest_client() {
    let limiter = limiter(100, 4);
    let [first, second] = [(); 2].map(|()| limiter.admit(Source::PROXY).unwrap());
    first.charge(public(1)).unwrap();
    assert_eq!(second.charge(public(1)), Err(Refusal::SourceConnections));
    first.authenticate("key");
    first.charge(public(1)).unwrap();
    assert!(first.is_authenticated());
    first.charge(public(2)).unwrap();
    assert!(!first.is_authenticated());
    drop((first, second));
    assert!(limiter.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_source_is_logged_once_per_minute_and_a_flood_not_completely() {
    let limiter = ConnectionLimiter::default();
    let logged = || (0..5000).filter(|number| limiter.may_log(public(*number))).count();
    assert_eq!((logged(), logged()), (1024, 0));
    advance(Duration::from_secs(60)).await;
    assert_eq!(logged(), 1024);
}

fn limiter(connections: usize, anonymous: usize) -> ConnectionLimiter {
    let limits = Limits { connections, anonymous };
    ConnectionLimiter::new("test", limits)
}

fn public(number: u32) -> Source {
    IpAddr::from(Ipv4Addr::from_bits(0xc612_0000 + number)).into()
}

fn admit(limiter: &ConnectionLimiter, sources: impl IntoIterator<Item = u32>) -> Vec<Permit> {
    let admit = |number| limiter.admit(public(number)).unwrap();
    sources.into_iter().map(admit).collect()
}

fn refusal(limiter: &ConnectionLimiter, source: Source) -> Option<Refusal> {
    limiter.admit(source).err()
}

fn is_evicted(permit: &Permit) -> bool {
    let mut context = Context::from_waker(Waker::noop());
    pin!(permit.evicted()).poll(&mut context).is_ready()
}

/// Returns the positions of the evicted permits.
fn evicted(permits: &[Permit]) -> Vec<usize> {
    (0..permits.len()).filter(|at| is_evicted(&permits[*at])).collect()
}

#[tokio::test]
async fn a_transferred_connection_counts_only_in_its_new_limiter_and_is_not_paced() {
    let limits = Limits { connections: 4, anonymous: 4 };
    let [from, to] = ["from", "to"].map(|name| ConnectionLimiter::new(name, limits));
    let source = Source::from(IpAddr::from([192, 0, 2, 1]));
    let old = from.admit(source).unwrap();
    assert!(old.is_paced());
    let new = old.transfer(&to).unwrap();
    assert!(from.is_empty() && !old.is_paced());
    assert_eq!(to.usage().anonymous, 1);
    let refused = from.admit(source).unwrap().transfer(&to).unwrap_err();
    assert_eq!(refused, Refusal::SourceConnections);
    drop((old, new));
    assert!(from.is_empty() && to.is_empty());
}
