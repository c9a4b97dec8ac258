use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_burst_passes_and_then_one_per_interval() {
    let start = Instant::now();
    let limiter = RateLimiter::new(Rate::every(SECOND).with_burst(3));
    let passed = |ms| limiter.check(start + Duration::from_millis(ms)).is_ok();
    assert_eq!([0, 0, 0, 0].map(passed), [true, true, true, false]);
    assert_eq!([999, 1000, 1001].map(passed), [false, true, false]);
    assert_eq!([9000, 9000, 9000, 9000].map(passed), [true, true, true, false]);
}

#[test]
fn a_refusal_tells_when_the_next_event_passes() {
    let start = Instant::now();
    let limiter = RateLimiter::new(Rate::per_minute(3));
    assert_eq!((0..9).filter(|_| limiter.check(start).is_ok()).count(), 3);
    assert_eq!(limiter.check(start + SECOND), Err(19 * SECOND));
    assert_eq!(limiter.check(start + 20 * SECOND), Ok(()));
}

#[test]
fn each_key_has_its_own_burst_and_several_events_pass_together_or_not_at_all() {
    let now = Instant::now();
    let limiter = KeyedRateLimiter::new(Rate::per_second(1).with_burst(5));
    assert_eq!(limiter.check_many("a", 3, now), Ok(()));
    assert_eq!(limiter.check_many("a", 3, now), Err(SECOND));
    assert_eq!(limiter.check_many("a", 2, now), Ok(()));
    assert!(limiter.check_many("b", u32::MAX, now).is_err());
    assert_eq!(limiter.check_many("b", 5, now), Ok(()));
}

#[test]
fn idle_keys_are_dropped_and_an_active_one_keeps_its_limit() {
    let start = Instant::now();
    let limiter = KeyedRateLimiter::new(Rate::every(SECOND));
    for key in 1..10_000 {
        let now = start + key * SECOND;
        assert_eq!(limiter.check(0, now), Ok(()));
        assert_eq!(limiter.check(key, now), Ok(()));
        assert_eq!(limiter.check(0, now), Err(SECOND));
        assert!(limiter.key_count() <= PRUNE_FROM_KEYS);
    }
}

#[test]
fn a_cost_above_the_capacity_overdraws_the_bucket_once() {
    let start = Instant::now();
    let mut bucket = TokenBucket::default();
    assert!(bucket.try_overdraw(5 * SECOND, SECOND, start));
    assert_eq!(bucket.debt(SECOND, start), 4 * SECOND);
    assert!(!bucket.try_overdraw(SECOND, SECOND, start + 4 * SECOND));
    assert!(bucket.is_full(start + 5 * SECOND));
}

#[test]
fn a_capped_charge_forgives_the_debt_beyond_the_cap() {
    let now = Instant::now();
    let mut bucket = TokenBucket::default();
    bucket.charge_capped(60 * SECOND, 4 * SECOND, now);
    assert_eq!(bucket.debt(SECOND, now), 3 * SECOND);
}
