use proptest::prelude::*;

use super::super::{earlier, millis};
use super::*;

const WEEK: Duration = Duration::from_secs(7 * 86_400);

/// A time after midnight of some day.
fn at(seconds: u64) -> UnixMillis {
    UnixMillis((20_000 * 86_400 + seconds) * 1_000)
}

/// Saves of one file by one key at these times, the last of which is live.
fn saves(times: impl IntoIterator<Item = UnixMillis>) -> Vec<Span> {
    let mut spans = Vec::new();
    times.into_iter().for_each(|time| save(&mut spans, time));
    spans
}

fn save(spans: &mut Vec<Span>, now: UnixMillis) {
    let live = spans.last_mut().filter(|last| last.end.is_none());
    let is_first = live.map(|live| live.end = Some((now, Cause::Replaced))).is_none();
    spans.push(Span { began: now, end: None, size: 100, is_first, is_taken_over: false, is_renamed: false });
}

/// A file that exists for ten milliseconds.
fn journal(began: UnixMillis) -> Span {
    let end = Some((later(began, Duration::from_millis(10)), Cause::Deleted));
    Span { began, end, size: 100, is_first: true, is_taken_over: false, is_renamed: false }
}

fn sweep(spans: &[Span], keep: Duration, now: UnixMillis) -> Vec<Span> {
    let until = kept_until(spans, keep, &[]);
    spans.iter().zip(until).filter(|(_, until)| *until > now).map(|(span, _)| *span).collect()
}

#[test]
fn quick_saves_leave_the_original_and_the_last_overwritten_version() {
    let spans = saves((0..10_000).map(|second| at(5 + second)));
    // Also those at one and at two o'clock.
    assert_eq!(sweep(&spans, WEEK, at(86_400)).len(), 5);
    assert_eq!(sweep(&spans, WEEK, at(6 * 86_400)), [spans[0], spans[9_998], spans[9_999]]);
}

#[test]
fn a_version_in_the_middle_of_a_day_stays_unless_it_was_a_quick_save() {
    let is_kept = |lasted: u64, change: fn(&mut Span)| {
        let mut spans = saves([1, 100, 100 + lasted, 2_000, 2_001, 2_002].map(at));
        change(&mut spans[1]);
        let until = kept_until(&spans, WEEK, &[])[1];
        assert!(until == later(at(100 + lasted), WEEK) || until < at(2 * 3_600), "{until}");
        until > at(86_400)
    };
    assert!(is_kept(600, |_| {}) && !is_kept(599, |_| {}));
    assert!(is_kept(1, |span| span.is_taken_over = true));
    assert!(is_kept(1, |span| span.is_first = true));
    assert!(is_kept(1, |span| span.end = Some((at(101), Cause::Deleted))));
    assert!(is_kept(1, |span| span.end = Some((at(101), Cause::Moved))));
}

#[test]
fn the_newest_versions_are_at_most_200_and_1_gib() {
    let newest_of = |size: u64| -> Vec<usize> {
        let mut spans = saves((0..301).map(at));
        spans.iter_mut().for_each(|span| span.size = size);
        newest(&spans).into_iter().enumerate().filter(|(_, is)| *is).map(|(index, _)| index).collect()
    };
    assert_eq!(newest_of(5 << 20), Vec::from_iter(100..300));
    assert_eq!(newest_of(256 << 20), Vec::from_iter(296..300));
    assert_eq!(newest_of(2 << 30), [0; 0]);
}

#[test]
fn the_first_and_the_latest_halving_of_a_day_survive_repeated_sweeps() {
    let mut spans = saves((5..100).map(at));
    [20, 40, 60].into_iter().for_each(|index| spans[index].size = 49);
    let expected = [0, 19, 20, 59, 60, 93, 94].map(|index| spans[index]);
    assert_eq!(sweep(&sweep(&spans, WEEK, at(86_400)), WEEK, at(6 * 86_400)), expected);
}

#[test]
fn a_crowded_day_keeps_its_first_files_while_it_is_in_reach_and_the_last_removed_ones() {
    let mut spans: Vec<Span> = (0..100).map(|number| journal(at(5 + 30 * number))).collect();
    spans[50].end = spans[50].end.map(|(ended, _)| (ended, Cause::Moved));
    let expected = [&spans[..PER_DAY], &[spans[50], spans[99]]].concat();
    assert_eq!(sweep(&spans, WEEK, at(7 * 86_400 + 1_000)), expected);
    assert_eq!(sweep(&spans, WEEK, at(7 * 86_400 + 3_000)), []);
}

#[test]
fn under_pressure_a_long_series_keeps_one_version_an_hour() {
    let left = |spans: &[Span], points: &[UnixMillis]| -> Vec<usize> {
        surplus(spans, points)
            .iter()
            .enumerate()
            .filter(|(_, goes)| !**goes)
            .map(|(index, _)| index)
            .collect()
    };
    let mut spans = saves((0..30).map(|number| at(60 + 900 * number)));
    assert_eq!(left(&spans[..LONG_SERIES - 1], &[]).len(), LONG_SERIES - 1);
    spans[5].is_taken_over = true;
    let expected: Vec<usize> = [0, 3, 5, 7, 9, 11, 15].into_iter().chain(19..30).collect();
    assert_eq!(left(&spans, &[spans[9].began]), expected);
}

#[test]
fn a_single_overwrite_is_kept_for_exactly_the_policy() {
    for keep in [Duration::from_secs(5), HOUR * 3, WEEK] {
        assert_eq!(kept_until(&saves([at(1), at(2)]), keep, &[])[0], later(at(2), keep));
    }
    assert_eq!(kept_until(&saves([at(1), at(2)]), Duration::ZERO, &[])[0], UnixMillis(0));
}

#[test]
fn a_restore_point_keeps_its_version_for_at_least_a_day() {
    let spans = saves((1..30).map(at));
    for (keep, expected) in [(WEEK, WEEK), (Duration::ZERO, DAY)] {
        let until = kept_until(&spans, keep, &[at(7)]);
        assert_eq!((until[5], until[6], until[7]), (UnixMillis(0), later(at(7), expected), UnixMillis(0)));
    }
}

proptest! {
    /// Sweeps between the saves, as a node does.
    #[test]
    fn every_restore_point_in_reach_keeps_its_version(
        gaps in prop::collection::vec(prop_oneof![1..90_u64, 1..8_000_u64, 1..200_000_u64], 1..60),
        keep in prop::sample::select(vec![MINUTE * 10, HOUR * 5, DAY * 3]),
    ) {
        let times = gaps.iter().scan(0, |sum, gap| { *sum += gap; Some(at(*sum)) });
        let (all, mut kept) = (saves(times), Vec::<Span>::new());
        for span in &all {
            let now = span.began;
            save(&mut kept, now);
            kept = sweep(&kept, keep, now);
            let reach = earlier(now, keep);
            for (step, lasts) in TIERS {
                let from = earlier(now, lasts.min(keep));
                let points = (floor(from, step).0..=now.0).step_by(millis(step) as usize).map(UnixMillis);
                for point in points.filter(|point| *point >= from) {
                    if let Some(current) = all.iter().rfind(|span| span.began <= point) {
                        prop_assert!(kept.iter().any(|span| span.began == current.began), "{point}");
                    }
                }
            }
            for span in &all {
                if span.end.is_some_and(|(ended, _)| reach < ended && ended <= now && ended >= later(span.began, LASTING)) {
                    prop_assert!(kept.contains(span), "{span:?}");
                }
            }
            // A file that existed when the history begins has a version for that time.
            prop_assert!(all[0].began > reach || kept[0].began <= reach);
        }
    }
}

mod scenarios {
    use super::*;

    #[test]
    fn a_name_that_is_written_every_second_for_over_a_week_stays_under_300_versions() {
        let database = save;
        let journal = |spans: &mut Vec<Span>, now| spans.push(journal(now));
        let two_keys = |spans: &mut Vec<Span>, now| {
            spans.last_mut().into_iter().for_each(|last| last.is_taken_over = true);
            save(spans, now);
        };
        let writers: [fn(&mut Vec<Span>, UnixMillis); 3] = [database, journal, two_keys];
        for (number, write) in writers.into_iter().enumerate() {
            let mut spans = Vec::new();
            for second in 5..9 * 86_400 {
                write(&mut spans, at(second));
                if second % 1_700 == 0 {
                    spans = sweep(&spans, WEEK, at(second));
                    assert!(spans.len() < 300, "writer {number} has {} after {second} s", spans.len());
                }
            }
            assert!(sweep(&spans, WEEK, at(16 * 86_400 + 1)).iter().all(|span| span.end.is_none()));
        }
    }
}
