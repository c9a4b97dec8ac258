use super::*;

const DAY_MS: i64 = 86_400_000;
const START: Timestamp = Timestamp::from_unix_ms(0);

/// Returns progress with an account and a certificate that is valid for `days` from [`START`].
fn issued(days: i64) -> AcmeProgress {
    let mut progress = AcmeProgress {
        settings: Some(AcmeSettings::default()),
        account: Some(Default::default()),
        ..AcmeProgress::default()
    };
    let certificate = AcmeCertificate { not_after_ms: days * DAY_MS, ..AcmeCertificate::default() };
    complete(&mut progress, certificate);
    progress
}

fn step(progress: &AcmeProgress, now_ms: i64) -> Option<Step> {
    let never = Timestamp::from_unix_ms(1000 * DAY_MS);
    next_step(progress, true, never, Timestamp::from_unix_ms(now_ms))
}

#[test]
fn a_certificate_is_renewed_at_two_thirds_of_its_lifetime() {
    for (days, due) in [(90, 60), (6, 4)] {
        assert_eq!(step(&issued(days), due * DAY_MS - 1), None);
        assert_eq!(step(&issued(days), due * DAY_MS), Some(Step::CreateOrder));
    }
}

#[test]
fn a_window_moves_the_renewal_but_causes_neither_a_series_of_orders_nor_an_expiry() {
    let mut certificate = issued(90).certificate.unwrap();
    for (start, end, random, due) in
        [(-2, 0, 0.5, 30), (40, 44, 0.5, 42), (40, 44, 0.0, 42), (95, 99, 0.5, 75), (1, 3, 0.5, 2)]
    {
        let window = AcmeWindow { start_ms: start * DAY_MS, end_ms: end * DAY_MS };
        apply_renewal_window(&mut certificate, window, random);
        assert_eq!(certificate.renew_at_ms, due * DAY_MS, "{window:?}");
    }
}

#[test]
fn only_settings_that_change_the_certificate_cause_an_order() {
    let after = |field: fn(&mut AcmeSettings) -> &mut String| {
        let mut progress = issued(90);
        let mut settings = AcmeSettings::default();
        field(&mut settings).push('x');
        adopt(&mut progress, Some(&settings), 0, START);
        assert!(progress.certificate.is_some());
        step(&progress, 0)
    };
    assert_eq!(after(|settings| &mut settings.email), None);
    assert_eq!(after(|settings| &mut settings.hostname), Some(Step::CreateOrder));
    assert_eq!(after(|settings| &mut settings.profile), Some(Step::CreateOrder));
    assert_eq!(after(|settings| &mut settings.directory_url), Some(Step::CreateAccount));
}

#[test]
fn an_outage_keeps_the_order_and_doubles_the_delay() {
    let mut progress = issued(90);
    progress.order = Some(Default::default());
    for seconds in [5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600] {
        fail(&mut progress, &Failure::new("down"), Duration::ZERO, START);
        assert_eq!(step(&progress, seconds * 1000 - 1), None);
        assert_eq!(step(&progress, seconds * 1000), Some(Step::ContinueOrder));
    }
    fail(
        &mut progress,
        &Failure::new("down"),
        Duration::ZERO,
        START.saturating_add(ORDER_LIFETIME),
    );
    assert_eq!(progress.order, None);
}

#[test]
fn a_request_ends_the_own_delay_but_not_that_of_the_authority() {
    let mut progress = issued(90);
    let settings = AcmeSettings::default();
    progress.order = Some(Default::default());
    fail(&mut progress, &Failure::of_order("invalid"), Duration::from_secs(7), START);
    assert_eq!(progress.failure.as_ref().unwrap().retry_at_ms, 120_000);
    adopt(&mut progress, None, 0, START);
    adopt(&mut progress, Some(&settings), 1, START);
    assert_eq!(step(&progress, 6999), None);
    assert_eq!(step(&progress, 7000), Some(Step::CreateOrder));
}

#[test]
fn turning_off_withdraws_the_challenge_and_does_nothing_else() {
    let mut progress = issued(0);
    (progress.order, progress.challenge) = (Some(Default::default()), Some(Default::default()));
    adopt(&mut progress, None, 0, START);
    assert_eq!(next_step(&progress, false, START, START), Some(Step::WithdrawChallenge));
    progress.challenge = None;
    assert_eq!(next_step(&progress, false, START, START), None);
}

#[test]
fn certificates_follow_each_other_for_a_year_although_the_authority_has_outages() {
    const STEP_MS: usize = 600_000;
    for (days, renewals) in [(90, 6..=6), (6, 70..=91)] {
        let mut progress = issued(days);
        let mut obtained = 0;
        for now_ms in (0..365 * DAY_MS).step_by(STEP_MS) {
            let now = Timestamp::from_unix_ms(now_ms);
            adopt(&mut progress, Some(&AcmeSettings::default()), 0, now);
            let is_down = now_ms / DAY_MS % 4 == 0;
            match step(&progress, now_ms) {
                None => {}
                Some(_) if is_down => {
                    fail(&mut progress, &Failure::new("down"), Duration::ZERO, now);
                }
                Some(Step::CreateOrder) => {
                    let order = progress.order.insert(Default::default());
                    order.created_at_ms = now_ms;
                }
                Some(other) => {
                    assert_eq!(other, Step::ContinueOrder);
                    let certificate = AcmeCertificate {
                        obtained_at_ms: now_ms,
                        not_before_ms: now_ms,
                        not_after_ms: now_ms + days * DAY_MS,
                        ..AcmeCertificate::default()
                    };
                    complete(&mut progress, certificate);
                    obtained += 1;
                }
            }
            let left_ms = progress.certificate.as_ref().unwrap().not_after_ms - now_ms;
            assert!(left_ms > DAY_MS / 2, "{days} days: nearly expired at {now}");
        }
        assert!(renewals.contains(&obtained), "{days} days: {obtained}");
    }
}

#[test]
fn a_failure_while_the_clock_was_ahead_does_not_prevent_the_renewal() {
    for (ahead_days, demanded) in [(5, Duration::ZERO), (365, RETRY_MAX)] {
        let mut progress = issued(6);
        let ahead = Timestamp::from_unix_ms(ahead_days * DAY_MS);
        fail(&mut progress, &Failure::new("expired"), demanded, ahead);
        adopt(&mut progress, Some(&AcmeSettings::default()), 0, START);
        assert_eq!(step(&progress, 4 * DAY_MS), Some(Step::CreateOrder));
    }
}
