use super::*;

fn node(name: &str) -> NodeId {
    name.parse().unwrap()
}

fn among(name: &str, alive: &[&str]) -> Candidate {
    Candidate { node: node(name), alive: alive.iter().map(|name| node(name)).collect() }
}

fn alone() -> Candidate {
    among("a", &["a"])
}

fn finalized(at: UnixMillis) -> Option<FinalizedOrder> {
    Some(FinalizedOrder { url: "order/1".to_owned(), sealed_key: Vec::new(), at })
}

fn enabled() -> Renewal {
    Renewal::default().enable(Site::default(), UnixMillis(0))
}

pub(super) fn issued() -> IssuedCertificate {
    let Site { name, directory, .. } = Site::default();
    IssuedCertificate {
        name,
        directory,
        sealed: Vec::new(),
        from: UnixMillis(0),
        until: UnixMillis(90 * DAY),
        by: node("a"),
        order_url: None,
        rescheduled: None,
    }
}

/// The minutes at which orders begin, if each ends as `end` says.
fn orders(
    minutes: std::ops::Range<u64>,
    issued: Option<&IssuedCertificate>,
    end: impl Fn(Renewal, UnixMillis) -> Renewal,
) -> Vec<u64> {
    let (mut renewal, mut began) = (enabled(), Vec::new());
    for minute in minutes {
        let now = UnixMillis(minute * MINUTE);
        if let Some(running) = renewal.clone().begin(minute, &alone(), issued, now) {
            renewal = end(running, now);
            began.push(minute);
        }
    }
    began
}

#[test]
fn crashes_impatient_admins_and_wrong_clocks_stay_within_the_rate_limits() {
    assert_eq!(orders(0..2_400, None, |crashed, _| crashed), [1, 16, 46, 106, 226, 466, 946, 1_666, 2_386]);
    let retried =
        |retry_at| move |order: Renewal, now| order.fail("no", retry_at, now).enable(Site::default(), now);
    assert_eq!(orders(0..62, None, retried(None)), [1, 2, 3, 4, 61]);
    assert_eq!(orders(0..181, None, retried(Some(UnixMillis(3 * HOUR)))), [1, 180]);
    let a_week_next_year = 365 * 1_440..372 * 1_440;
    assert_eq!(
        orders(a_week_next_year, Some(&issued()), |order, now| order.succeed(&issued(), now)).len(),
        4
    );
}

#[test]
fn one_node_orders_at_a_time_and_a_wrong_clock_blocks_no_other() {
    let now = UnixMillis(MINUTE);
    let running = enabled().begin(1, &alone(), None, now).unwrap();
    assert_eq!(running.clone().begin(1, &alone(), None, now).as_ref(), Some(&running));
    assert_eq!(running.enable(Site::default(), now).begin(2, &alone(), None, UnixMillis(2 * MINUTE)), None);
    assert!(enabled().begin(1, &alone(), None, UnixMillis(365 * DAY)).unwrap().is_due(&alone(), None, now));
}

#[test]
fn renewal_begins_a_month_before_the_expiry_and_health_warns_a_day_later() {
    let (issued, day) = (issued(), |day| UnixMillis(day * DAY));
    assert!(!enabled().is_due(&alone(), Some(&issued), day(59)));
    let failed =
        enabled().begin(1, &alone(), Some(&issued), day(60)).unwrap().fail("port closed", None, day(60));
    assert_eq!(failed.warning(Some(&issued), day(61)), None);
    assert!(failed.warning(Some(&issued), day(62)).unwrap().contains("not renewed: port closed"));
    assert_eq!(Renewal { is_enabled: false, ..failed }.warning(Some(&issued), day(62)), None);
}

/// The nodes that begin the first `count` orders, which all fail. Each node's clock is ahead by its number of minutes.
fn turns(clocks: &[(&'static str, u64)], count: usize) -> Vec<&'static str> {
    let alive: Vec<_> = clocks.iter().map(|(name, _)| *name).collect();
    let mut renewal = enabled();
    let mut began = Vec::new();
    for minute in 1..30 * 1_440 {
        for (name, ahead) in clocks {
            let now = UnixMillis((minute + ahead) * MINUTE);
            if let Some(running) = renewal.clone().begin(began.len() as u64, &among(name, &alive), None, now)
            {
                renewal = running.fail("no", None, now);
                began.push(*name);
            }
            if began.len() == count {
                return began;
            }
        }
    }
    began
}

#[test]
fn a_node_that_failed_goes_last_even_with_a_fast_clock() {
    assert_eq!(turns(&[("c", 1), ("a", 0), ("b", 0)], 7), ["c", "a", "b", "c", "a", "b", "c"]);
    assert!(turns(&[("c", 14 * 60), ("a", 0)], 8).contains(&"a"));
}

#[test]
fn a_node_that_failed_waits_only_for_live_members_and_not_for_ever() {
    let minute = |minute| UnixMillis(minute * MINUTE);
    let failed = enabled().begin(1, &alone(), None, minute(1)).unwrap().fail("no", None, minute(1));
    assert!(failed.is_due(&alone(), None, minute(16)));
    assert!(!failed.is_due(&among("a", &["a", "b"]), None, minute(30)));
    assert!(failed.is_due(&among("a", &["a", "b"]), None, minute(31)));

    let by_b = IssuedCertificate { by: node("b"), ..issued() };
    let renewed =
        failed.begin(2, &among("b", &["a", "b"]), None, minute(16)).unwrap().succeed(&by_b, minute(16));
    let is_due = |name| renewed.is_due(&among(name, &["a", "b"]), Some(&by_b), UnixMillis(60 * DAY));
    assert_eq!(["a", "b"].map(is_due), [false, true]);
}

#[test]
fn the_record_stays_small_when_many_nodes_fail() {
    let mut renewal = enabled();
    for number in 1..=2 * MAX_FAILED_NODES as u64 {
        let now = UnixMillis(number * DAY);
        let running = renewal.begin(number, &among(&format!("n{number}"), &[]), None, now).unwrap();
        renewal = running.fail(&"x".repeat(2 * MAX_PROBLEM_CHARS), None, now);
    }
    assert_eq!(renewal.failed_nodes.unwrap().len(), MAX_FAILED_NODES);
    assert_eq!(renewal.problem.unwrap().len(), MAX_PROBLEM_CHARS);
}

#[test]
fn requests_and_recalls_renew_at_once_but_only_three_times_a_week() {
    let issued = issued();
    let succeed = |order: Renewal, now| order.succeed(&issued, now);
    let request_again = |order, now| {
        let renewal = succeed(order, now);
        renewal.clone().renew(Some(&issued), now).unwrap_or(renewal)
    };
    let day_60 = 60 * 1_440;
    let began = orders(day_60..day_60 + 1_440, Some(&issued), request_again);
    assert_eq!(began, [day_60, day_60 + 1, day_60 + 2, day_60 + 3]);

    let recalled = IssuedCertificate { rescheduled: Some(UnixMillis(MINUTE)), ..issued.clone() };
    assert_eq!(orders(0..3_000, Some(&recalled), succeed), [1, 2, 3, 3 + 48 * 60]);

    let used = Renewal { early_renewals: Some(vec![UnixMillis(DAY); EARLY_PER_WEEK]), ..enabled() };
    let renew = |day| used.clone().renew(Some(&issued), UnixMillis(day * DAY)).err();
    assert_eq!([7, 8].map(renew), [Some(RenewError::TooOften(UnixMillis(8 * DAY))), None]);
    assert_eq!(Renewal::default().renew(None, UnixMillis(0)), Err(RenewError::Disabled));
}

#[test]
fn a_request_that_fails_warns_obeys_the_ca_and_stands_until_https_is_turned_off() {
    let issued = issued();
    let issued = Some(&issued);
    let hour = |hour| UnixMillis(hour * HOUR);
    let requested = enabled().renew(issued, hour(1)).unwrap();
    assert!(requested.status(issued, hour(1)).is_ordering);
    assert_eq!(requested.warning(issued, hour(1)), None);
    let failed = requested.begin(1, &alone(), issued, hour(2)).unwrap().fail("busy", Some(hour(5)), hour(2));
    assert!(failed.warning(issued, hour(2)).unwrap().contains("was not replaced: busy"));
    let again = failed.renew(issued, hour(3)).unwrap();
    assert_eq!(again.status(issued, hour(3)).next_order, Some(hour(5)));
    let restarted = Renewal { is_enabled: false, ..again }.enable(Site::default(), hour(4));
    assert!(!restarted.is_due(&alone(), issued, hour(6)));
}

#[test]
fn a_finalized_order_is_resumed_for_a_day_unless_its_key_is_to_be_replaced() {
    let hour = |hour| UnixMillis(hour * HOUR);
    let running = enabled().begin(1, &alone(), None, hour(1)).unwrap();
    let crashed = Renewal { finalized: finalized(hour(1)), ..running };
    let resumed = |at| crashed.clone().begin(2, &alone(), None, hour(at)).unwrap().finalized;
    assert_eq!([24, 25].map(resumed), [finalized(hour(1)), None]);

    let stored = IssuedCertificate { order_url: Some("order/1".to_owned()), ..issued() };
    assert!(crashed.is_due(&alone(), Some(&stored), hour(2)));
    assert_eq!(crashed.clone().renew(Some(&issued()), hour(2)).unwrap().finalized, finalized(hour(1)));
    assert_eq!(crashed.clone().renew(Some(&stored), hour(2)).unwrap().finalized, None);
    assert_eq!(crashed.succeed(&stored, hour(2)).finalized, None);
}
