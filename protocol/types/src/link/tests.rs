use super::Direction::{Receive, Send};
use super::*;

const CHUNK: u64 = 4 << 20;

fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1000)
}

/// Runs one transfer at `rate` bytes a second.
fn run(meter: &mut Meter, from_millis: u64, to_millis: u64, rate: u64) {
    meter.begin(at(from_millis));
    (from_millis + 100..=to_millis).step_by(100).for_each(|now| meter.add(at(now), rate / 10));
    meter.end();
}

/// A link measured in both directions during the first second.
fn link(rate: u64, round_trip_millis: u64) -> Link {
    let mut link = Link::default();
    link.handle_ping(at(0), Duration::from_millis(round_trip_millis));
    for direction in [Send, Receive] {
        run(&mut link.half_mut(direction).meter, 0, 1000, rate);
    }
    link
}

fn is_near(measured: Option<u64>, rate: u64) -> bool {
    measured.is_some_and(|measured| measured.abs_diff(rate) <= rate / 10)
}

#[test]
fn a_meter_ignores_idle_time_and_follows_a_change() {
    let mut meter = Meter::default();
    assert_eq!(meter.rate(), None);
    run(&mut meter, 0, 1000, 1_000_000);
    run(&mut meter, 6000, 7000, 1_000_000);
    assert!(is_near(meter.rate(), 1_000_000), "{meter:?}");
    run(&mut meter, 60_000, 63_000, 2_000_000);
    assert!(is_near(meter.rate(), 2_000_000), "{meter:?}");
}

#[test]
fn a_burst_from_a_buffer_is_no_measurement() {
    let mut meter = Meter::default();
    meter.begin(at(0));
    meter.add(Instant::from_micros(10), 256 << 10);
    assert_eq!(meter.rate(), None);
}

#[test]
fn window_and_frames_follow_the_link() {
    let admitted = |mut link: Link| (0..1000).take_while(|_| link.try_admit(Send, CHUNK)).count();
    let (slow, long, local) = (link(250_000, 40), link(100_000_000, 100), link(100_000_000, 0));
    assert_eq!([Link::default(), slow, local, long].map(admitted), [2, 2, 47, 66]);
    assert_eq!([Link::default(), slow, local].map(|link| link.frame_bytes()), [8 << 10, 8 << 10, 256 << 10]);
    let mut slow = slow;
    assert!(slow.try_admit(Send, 64 << 20), "a chunk above the window goes alone");
    assert!(!slow.try_admit(Send, 1));
}

#[test]
fn reads_are_spread_over_replicas_by_their_speed() {
    let mut links = [link(3_000_000, 40), link(1_000_000, 40)];
    for _ in 0..40 {
        let best = links.iter_mut().min_by_key(|link| link.read_time(at(1000), CHUNK)).unwrap();
        best.half_mut(Receive).queued += CHUNK;
    }
    assert_eq!(links.map(|link| link.half(Receive).queued / CHUNK), [30, 10]);
}

#[test]
fn a_slow_replica_is_hedged_only_when_it_stops_or_another_is_much_faster() {
    let (mut slow, fast) = (link(250_000, 40), link(50_000_000, 1));
    let (read, alike) = (Read { asked: at(1000), bytes: CHUNK, ahead: 0 }, slow);
    assert!(!slow.should_hedge(at(1500), &read, &alike), "four round trips have not passed");
    assert!(slow.should_hedge(at(1600), &read, &alike), "no first byte");
    for now in (1600..17_000).step_by(100) {
        slow.half_mut(Receive).moved = Some(at(now));
        assert!(!slow.should_hedge(at(now + 1500), &read, &alike), "at {now} ms");
    }
    assert!(slow.should_hedge(at(19_000), &read, &alike), "it has stopped");
    slow.half_mut(Receive).moved = Some(at(2000));
    assert!(slow.should_hedge(at(2000), &read, &fast));
    slow.half_mut(Receive).moved = Some(at(90_000));
    assert!(slow.should_hedge(at(90_000), &read, &alike), "other chunks arrive, but not this one");
}

#[test]
fn a_peer_lags_after_repeated_late_copies_and_not_after_one_pause() {
    let mut link = Link::default();
    (0..20).for_each(|millis| link.handle_copy(at(millis), false));
    assert!(!link.is_lagging(at(20)));
    [1000, 2000].into_iter().for_each(|millis| link.handle_copy(at(millis), false));
    assert!(link.is_lagging(at(2000)) && !link.is_lagging(at(62_000)));
    link.handle_copy(at(2001), true);
    assert!(!link.is_lagging(at(2001)));
}

#[test]
fn only_a_run_of_slow_shards_leaves_a_peer_out_of_stripes() {
    let mut link = Link::default();
    let one_pause = [(0, false), (1, false), (2, false)];
    for (millis, in_time) in one_pause.into_iter().chain([(1000, true), (2000, false), (3000, false)]) {
        link.handle_shard(at(millis), in_time);
        assert!(!link.is_left_out_of_stripes(at(millis)));
    }
    link.handle_shard(at(4000), false);
    assert!(link.is_left_out_of_stripes(at(4000)));
}

#[test]
fn shards_are_skipped_only_up_to_a_cap_and_again_as_the_peer_catches_up() {
    let mut link = Link::default();
    link.handle_skipped_shard(at(0), MOST_SKIPPED_BYTES - 1);
    assert!(link.may_skip_shard(at(0)));
    link.handle_skipped_shard(at(0), 2 * ASSUMED_CATCH_UP_RATE);
    assert_eq!([0, 1000, 2000].map(|millis| link.may_skip_shard(at(millis))), [false, false, true]);
}

#[test]
fn a_link_is_distant_by_its_shortest_recent_round_trip() {
    let mut link = link(1_000_000, 1);
    for (millis, is_distant) in [(5000, false), (61_000, false), (122_000, true)] {
        link.handle_ping(at(millis), Duration::from_millis(40));
        assert_eq!(link.is_distant(), is_distant, "at {millis} ms");
    }
}

#[test]
fn background_traffic_gets_half_of_the_uplink_and_its_own_pace_is_not_measured() {
    let (mut uplink, cap) = (Uplink::default(), 50_000_000);
    run(&mut uplink.meter, 0, 1000, 2_000_000);
    assert_eq!(uplink.background_rate(at(1000), cap), None);
    run(&mut uplink.meter, 1000, 3000, 2_000_000);
    assert!(is_near(uplink.background_rate(at(3000), cap), 1_000_000));
    run(&mut uplink.meter, 3000, 123_000, 1_000_000);
    assert_eq!(uplink.background_rate(at(123_000), cap), None, "it measures again");
    run(&mut uplink.meter, 123_000, 126_000, 6_000_000);
    assert!(is_near(uplink.background_rate(at(126_000), cap), 3_000_000));

    let mut capped = Uplink::default();
    run(&mut capped.meter, 0, 3000, 1_000_000);
    assert_eq!(capped.background_rate(at(3000), 1_000_000), Some(1_000_000), "a cap is not halved");
}
