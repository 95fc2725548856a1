//! Reads the history of one name: what it held at a time or in a snapshot, and whether history can prove that.
//!
//! `live` is the name's surviving versions without tombstones, and `past` its past versions, newest first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::history::{PastVersion, Why};
use kepler_catalog::seen::Seen;
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::file_meta::pinned;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot, Version, head};

use super::thinning::PER_DAY;
use super::{DAY, MINUTE, floor, later, object_version};

/// A file that is renamed within this time was a temporary one.
const TEMPORARY: Duration = Duration::from_secs(2);

/// The attribute by which a mount recognizes its own write.
const ATTEMPT_ATTRIBUTE: &str = "attempt";

/// A point in history.
#[derive(Clone, Debug)]
pub enum Point {
    /// A time, by the clocks of the nodes that wrote.
    Time(UnixMillis),
    /// The writes that a snapshot has seen.
    Snapshot(Arc<Seen>),
}

/// How complete the history of a name is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Its folder's history begins at this time.
    Since(UnixMillis),
    /// A restore point keeps every version of the time that is asked for.
    RestorePoint,
}

/// Why the state of a name at some time is not known exactly, or not restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// The version that was written at this earlier time stands in.
    #[error("its version of that time was thinned out or purged, so the older one of {0} is used")]
    Older(UnixMillis),
    /// A file may have had the name.
    #[error("it may have existed at that time, but its versions from then were thinned out or purged")]
    Forgotten,
    /// The history of its folder begins at this later time.
    #[error("it may have existed at that time, but the history of its folder reaches back only to {0}")]
    BeyondReach(UnixMillis),
    /// The name had no file, but deleting the present one would lose a file of that time.
    #[error("it was moved here from another folder after that time, so it was not deleted")]
    MovedIn,
    /// The same may be so: the file was moved, and history does not have its earlier name.
    #[error("it was moved after that time, and history no longer shows from where, so it was not deleted")]
    UnknownOrigin,
    /// The version that this node had at that time stands in.
    #[error("a wrong clock has dated its versions, so the one that is used may not be the one of that time")]
    WrongClock,
    /// The name's first version may be older than its date.
    #[error("it may have existed at that time, because a wrong clock has dated its versions")]
    MisdatedFile,
}

impl Doubt {
    /// Whether another version stands in for the wanted one.
    pub const fn has_stand_in(self) -> bool {
        matches!(self, Self::Older(_) | Self::WrongClock)
    }
}

/// What history knows about a name at some point. With neither a version nor a doubt, the name provably had no file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Its version, or with [`Doubt::Older`] the one that stands in.
    pub version: Option<Version>,
    /// Why this may not be the truth.
    pub doubt: Option<Doubt>,
}

impl State {
    /// Whether the name provably had no file.
    pub const fn is_absent(&self) -> bool {
        self.version.is_none() && self.doubt.is_none()
    }
}

/// The version that a name had at `point`, if it is still kept.
pub fn version_at<'a>(live: &'a [Version], past: &'a [PastVersion], point: &Point) -> Option<&'a Version> {
    let live_then = live.iter().filter(|version| match point {
        Point::Time(time) => version.created_at <= *time,
        Point::Snapshot(seen) => seen.contains(&version.dot),
    });
    let past_then = past.iter().filter(|past_version| match point {
        Point::Time(time) => past_version.was_current_at(*time),
        Point::Snapshot(seen) => past_version.was_current_under(seen),
    });
    head(live_then.chain(past_then.map(|past_version| &past_version.version)))
}

/// What a name held at `point`. For a time, `past` needs the first version after it, and those back to the last one before
/// [`evidence_since`].
pub fn state_at(live: &[Version], past: &[PastVersion], point: &Point, reach: Reach) -> State {
    match (version_at(live, past, point), point) {
        (None, Point::Time(time)) if !Bug::GapIsAbsence.is_planted() => in_gap(live, past, *time, reach),
        (version, _) => State { version: version.cloned(), doubt: None },
    }
}

/// When a node stored each of a name's past versions, and what its clock shows now.
#[derive(Clone, Copy, Debug)]
pub struct Arrivals<'a> {
    pub past: &'a [PastVersion],
    pub learned_at: &'a [UnixMillis],
    pub now: UnixMillis,
}

impl Arrivals<'_> {
    /// Corrects the `state` at `time` if a clock that was ahead has dated the name's versions. A node cannot have learned
    /// of a write before it was made.
    pub fn check_dates(&self, state: State, live: &[Version], time: UnixMillis) -> State {
        let is_ahead = |date: UnixMillis, known_at: UnixMillis| date > later(known_at, MINUTE);
        let files = || {
            let all = self.past.iter().zip(self.learned_at.iter().copied());
            all.filter(|(past, _)| !past.version.is_tombstone())
        };
        let Some(version) = &state.version else {
            let is_misdated = live.iter().any(|version| is_ahead(version.created_at, self.now))
                || files().any(|(past, at)| {
                    past.version.created_at > time && is_ahead(past.version.created_at, at)
                });
            let doubt = state.doubt.or(is_misdated.then_some(Doubt::MisdatedFile));
            return State { version: None, doubt };
        };
        let had_ended = files()
            .any(|(past, at)| past.dot() == version.dot && at <= time && is_ahead(past.ended_at(), at));
        if !had_ended {
            return state;
        }
        let current = files().rfind(|(past, at)| *at > time && past.version.created_at > version.created_at);
        let stand_in = current.map(|(past, _)| &past.version).or_else(|| head(live)).unwrap_or(version);
        State { version: Some(stand_in.clone()), doubt: Some(Doubt::WrongClock) }
    }
}

/// From when on the versions of a name bear on its state at `time`.
pub fn evidence_since(time: UnixMillis) -> UnixMillis {
    floor(time, DAY)
}

/// Judges a time for which no version is kept by the versions around it, and by what [thinning](super::thinning) never drops.
fn in_gap(live: &[Version], past: &[PastVersion], time: UnixMillis, reach: Reach) -> State {
    let unknown = |doubt| State { version: None, doubt: Some(doubt) };
    let older = |version: &Version| State {
        version: Some(version.clone()),
        doubt: Some(Doubt::Older(version.created_at)),
    };
    let thinned_since = match reach {
        Reach::Since(reach) if time < reach => return unknown(Doubt::BeyondReach(reach)),
        Reach::Since(reach) => Some(reach),
        Reach::RestorePoint => None,
    };
    let files = past.iter().filter(|past_version| !past_version.version.is_tombstone());
    let versions = live.iter().chain(files.clone().map(|past_version| &past_version.version));
    let next = versions.clone().filter(|next| next.created_at > time).min_by_key(|next| next.created_at);
    let last =
        files.filter(|last| last.ended_at() <= time).max_by_key(|last| (last.ended_at(), last.position()));
    // Thinning leaves no gap of more than a day in a file. An older version is one that a snapshot has kept.
    let recent = last.filter(|last| thinned_since.is_some() && time <= later(last.ended_at(), DAY));

    if let Some(last) = last.filter(|last| last.end().is_some_and(|end| end.why == Why::Replaced)) {
        let is_continued = next.is_some_and(|next| next.file() == last.version.file());
        // The version before a name's latest delete or move is kept, so without a later one the file ended out of reach.
        let may_continue = next.is_some() || thinned_since.is_some_and(|reach| reach <= last.ended_at());
        if is_continued || recent.is_some() && may_continue {
            return older(&last.version);
        }
    }
    let Some(next) = next else { return State::default() };
    if last.is_some_and(|last| follows(next, last)) {
        return State::default();
    }
    let created = versions.filter(|version| version.file() == version.dot);
    let is_crowded =
        created.filter(|first| (evidence_since(time)..=time).contains(&first.created_at)).count() >= PER_DAY;
    // A tombstone is collected within seconds, so most first versions supersede nothing. S3's delete markers stay.
    let is_marker =
        |dot: &Dot| past.iter().any(|marker| marker.dot() == *dot && marker.version.is_tombstone());
    let follows_unknown = next.context.iter().any(|dot| !is_marker(dot));
    if next.file() == next.dot && (thinned_since.is_none() || !is_crowded && !follows_unknown) {
        return State::default();
    }
    // An editor that renames the file aside goes on with it. A deleted file may be a journal, which must not return.
    let lasted = |last: &PastVersion| last.ended_at() >= later(last.version.created_at, TEMPORARY);
    match recent.filter(|last| follows_unknown && was_moved(last) && lasted(last)) {
        Some(last) => older(&last.version),
        None => unknown(Doubt::Forgotten),
    }
}

/// Whether `next` superseded the write that ended `last`, so that no version lies between them.
pub(super) fn follows(next: &Version, last: &PastVersion) -> bool {
    last.ends.iter().filter_map(|end| end.dot.as_ref()).any(|dot| next.context.contains(dot))
}

/// Whether two versions have the same bytes, type and attributes. A pinned date and the ids of a write do not count.
pub fn is_same_file(one: &Version, other: &Version) -> bool {
    fn attributes(content: &Content) -> Attributes {
        let mut attributes = pinned::without(&content.attributes);
        attributes.remove(object_version::ATTRIBUTE);
        attributes.remove(ATTEMPT_ATTRIBUTE);
        attributes
    }
    one.content.as_ref().zip(other.content.as_ref()).is_some_and(|(one, other)| {
        one.root == other.root
            && one.content_type == other.content_type
            && attributes(one) == attributes(other)
    })
}

/// Whether the version ended because its file got another name.
pub fn was_moved(past_version: &PastVersion) -> bool {
    past_version.end().is_some_and(|end| matches!(end.why, Why::Moved { .. }))
}

/// The space that the history of one name takes.
#[derive(Debug, Default)]
pub struct Usage {
    /// Earlier versions.
    pub versions: u64,
    /// The sizes of their distinct chunks, without those of a version that is live here or has moved to another name.
    pub bytes: u64,
    counted: BTreeSet<ChunkId>,
}

impl Usage {
    /// Takes the chunks of a live version, with their sizes. They come before all past ones.
    pub fn add_live(&mut self, chunks: Vec<(ChunkId, u64)>) {
        self.counted.extend(chunks.into_iter().map(|(id, _)| id));
    }

    pub fn add(&mut self, past_version: &PastVersion, chunks: Vec<(ChunkId, u64)>) {
        self.versions += u64::from(past_version.version.content.is_some());
        for (id, size) in chunks {
            if self.counted.insert(id) && !was_moved(past_version) {
                self.bytes = self.bytes.saturating_add(size);
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use kepler_catalog::history::End;
    use kepler_types::chunk::Codec;
    use kepler_types::version::Context;

    use super::*;

    const DAY: u64 = 86_400_000;

    fn dot(sequence: u64) -> Dot {
        format!("a.0000000000000001.{sequence}").parse().unwrap()
    }

    /// A version of the name `a` whose sequence number is the time at which it was written.
    pub fn version(at: u64, text: &str) -> Version {
        Version {
            name: "a".parse().unwrap(),
            dot: dot(at),
            context: Context::default(),
            count: at,
            content: Some(Content::new(ChunkId::of(Codec::Raw, text.as_bytes()), text.len() as u64, 1)),
            created_at: UnixMillis(at),
            moved: None,
            by: None,
            history: None,
            first: None,
        }
    }

    /// A version that the write with the sequence number `until` has ended.
    pub fn past_version(from: u64, until: u64, text: &str, why: Why) -> PastVersion {
        let end = End { at: UnixMillis(until), dot: Some(dot(until)), by: None, why };
        PastVersion { version: version(from, text), ends: vec![end] }
    }

    fn moved() -> Why {
        Why::Moved { name: "b".parse().unwrap(), dot: dot(999) }
    }

    /// When the versions that a name had at these times were written; 0 where it did not exist.
    fn at<const N: usize>(live: &[Version], past: &[PastVersion], times: [u64; N]) -> [u64; N] {
        times.map(|time| {
            let State { version, doubt } = state(live, past, time);
            assert_eq!(doubt, None, "at {time}");
            version.map_or(0, |version| version.created_at.0)
        })
    }

    fn state(live: &[Version], past: &[PastVersion], time: u64) -> State {
        state_at(
            live,
            past,
            &Point::Time(UnixMillis(time)),
            Reach::Since(UnixMillis(time.saturating_sub(1_000))),
        )
    }

    fn doubt(live: &[Version], past: &[PastVersion], time: u64) -> Option<Doubt> {
        state(live, past, time).doubt
    }

    /// A first version that was written while the tombstone with this sequence number survived.
    fn after(tombstone: u64, at: u64) -> Version {
        Version { context: Context::new([dot(tombstone)]).unwrap(), ..version(at, "z") }
    }

    #[test]
    fn a_name_has_each_version_from_its_write_to_its_end() {
        let past = [
            past_version(40, 50, "c", moved()),
            past_version(20, 30, "b", Why::Deleted),
            past_version(10, 20, "a", Why::Replaced),
        ];
        let times = [9, 10, 19, 20, 29, 30, 40, 50, 59, 60];
        assert_eq!(at(&[version(60, "d")], &past, times), [0, 10, 10, 20, 20, 0, 40, 0, 0, 60]);
    }

    #[test]
    fn where_a_successor_is_missing_the_version_before_it_stands_in() {
        let (original, older) =
            (past_version(10, 20, "a", Why::Replaced), Some(Doubt::Older(UnixMillis(10))));
        let past = std::slice::from_ref(&original);
        assert_eq!(
            state(&[version(90, "z")], past, 20),
            State { version: Some(original.version.clone()), doubt: older }
        );
        assert_eq!(doubt(&[], past, 50), older, "an earlier release has thinned the version before a move");
        let saved = Version { first: Some(Box::new(dot(10))), ..version(9 * DAY, "z") };
        assert_eq!(doubt(&[saved], past, 5 * DAY), older, "a purge leaves longer gaps");
    }

    #[test]
    fn a_version_that_a_snapshot_has_kept_does_not_revive_its_deleted_file() {
        let kept = [past_version(10, 20, "a", Why::Replaced)];
        assert_eq!(at(&[], &kept, [15, 5_000]), [10, 0]);
        assert_eq!(at(&[version(9 * DAY, "new")], &kept, [2 * DAY]), [0]);
    }

    #[test]
    fn only_a_first_version_within_reach_proves_that_a_file_is_new() {
        let saved = [Version { first: Some(Box::new(dot(10))), ..version(90, "z") }];
        assert_eq!(at(&saved, &[past_version(10, 90, "a", Why::Replaced)], [5]), [0]);
        assert_eq!(doubt(&saved, &[], 5), Some(Doubt::Forgotten));
        assert_eq!(doubt(&[after(80, 90)], &[], 5), Some(Doubt::Forgotten));
        let early =
            state_at(&[version(90, "z")], &[], &Point::Time(UnixMillis(5)), Reach::Since(UnixMillis(6)));
        assert_eq!(early.doubt, Some(Doubt::BeyondReach(UnixMillis(6))));
    }

    #[test]
    fn on_a_crowded_day_only_a_tombstone_proves_that_a_name_had_no_file() {
        let journal = |number: u64| past_version(10 * number, 10 * number + 1, "j", Why::Deleted);
        let past: Vec<PastVersion> = (1..=PER_DAY as u64).rev().map(journal).collect();
        let later = [version(2 * DAY, "z")];
        assert_eq!(at(&later, &past, [155, DAY]), [0, 0]);
        assert_eq!(state(&later, &past, 500), State { version: None, doubt: Some(Doubt::Forgotten) });
        assert_eq!([at(&[after(161, 900)], &past, [500]), at(&[], &past, [500])], [[0], [0]]);
        assert!(state_at(&later, &past, &Point::Time(UnixMillis(500)), Reach::RestorePoint).is_absent());
    }

    #[test]
    fn a_file_that_an_editor_renamed_aside_stands_in_but_no_temporary_or_deleted_one() {
        let live = [after(8_999, 9_000)];
        for (written, why, expected) in [
            (10, moved(), Doubt::Older(UnixMillis(10))),
            (4_990, moved(), Doubt::Forgotten),
            (10, Why::Deleted, Doubt::Forgotten),
        ] {
            assert_eq!(doubt(&live, &[past_version(written, 5_000, "a", why)], 7_000), Some(expected));
        }
    }

    #[test]
    fn versions_that_a_clock_dated_ahead_go_by_their_arrival_and_are_inexact() {
        let live = [version(DAY + 2, "spoiled")];
        let past = [
            past_version(DAY + 1, DAY + 2, "final", Why::Replaced),
            past_version(DAY, DAY + 1, "second", Why::Replaced),
            past_version(10, DAY, "first", Why::Replaced),
        ];
        let learned_at = [4_000, 3_000, 2_000].map(UnixMillis);
        let checked = |past: &[PastVersion], time| {
            let arrivals = Arrivals { past, learned_at: &learned_at, now: UnixMillis(5_000) };
            let State { version, doubt } =
                arrivals.check_dates(state(&live, past, time), &live, UnixMillis(time));
            (version.map(|version| version.created_at.0), doubt)
        };
        assert_eq!(checked(&past, 1_500), (Some(10), None));
        assert_eq!(checked(&past, 3_500), (Some(DAY + 1), Some(Doubt::WrongClock)));
        assert_eq!(checked(&[], 3_500), (None, Some(Doubt::MisdatedFile)));
    }

    #[test]
    fn of_concurrent_versions_the_head_is_chosen() {
        assert_eq!(at(&[version(10, "a"), version(12, "b")], &[], [11, 12]), [10, 12]);
    }

    #[test]
    fn a_snapshot_goes_by_what_it_has_seen_and_not_by_time() {
        let (live, past) = ([version(30, "b")], [past_version(10, 20, "a", Why::Deleted)]);
        let under = |sequences: &[u64]| {
            let mut seen = Seen::default();
            for sequence in sequences {
                seen.insert(dot(*sequence));
            }
            version_at(&live, &past, &Point::Snapshot(Arc::new(seen))).map(|version| version.dot.sequence)
        };
        assert_eq!([&[][..], &[10], &[10, 20], &[10, 20, 30]].map(under), [None, Some(10), None, Some(30)]);
    }

    #[test]
    fn files_differ_by_their_attributes_but_not_by_the_ids_of_their_writes() {
        let with = |key: &str| {
            let mut version = version(2, "a");
            version.content.as_mut().unwrap().attributes.insert(key, "1").unwrap();
            version
        };
        assert!(is_same_file(&version(1, "a"), &with(object_version::ATTRIBUTE)));
        assert!(is_same_file(&version(1, "a"), &with(ATTEMPT_ATTRIBUTE)));
        assert!(!is_same_file(&version(1, "a"), &with("mode")));
        assert!(!is_same_file(&version(1, "a"), &version(1, "b")));
    }

    #[test]
    fn usage_counts_content_that_only_history_holds_once() {
        let chunks = |text: &str| {
            text.split(' ')
                .map(|word| (ChunkId::of(Codec::Raw, word.as_bytes()), word.len() as u64))
                .collect()
        };
        let mut usage = Usage::default();
        usage.add_live(chunks("live"));
        for (text, why) in [
            ("live", Why::Replaced),
            ("gone", moved()),
            ("live twice", Why::Deleted),
            ("twice gone", Why::Replaced),
        ] {
            usage.add(&past_version(1, 2, text, why), chunks(text));
        }
        assert_eq!((usage.versions, usage.bytes), (4, 5));
    }
}
