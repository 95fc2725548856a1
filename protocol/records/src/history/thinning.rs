//! Which versions of a name are kept as they age.
//!
//! Every version is kept for the whole policy, and only quick successive saves by one key are thinned. While there is room,
//! thinning spares a name's [`newest`] versions. These stay in any case:
//!
//! - a version that was current for ten minutes or longer;
//! - the first version of a file, the last one before a delete or move, and one that another key ended. A journal does such
//!   things all the time, so only the first [`PER_DAY`] of each kind in a day count. A move to a new name is a kind of its own,
//!   so that an editor's backups do not crowd it out;
//! - the last version before the name's latest overwrite, delete, move and change of key;
//! - the versions before and after a save that halved the size: the first such save of each day, and the latest.
//!
//! For the rest, time is cut into minutes for the last hour, hours for two days, then days. An interval keeps the version that
//! was current when it began or, if there was none, the first one written in it. The last ten versions stay for an hour.
//!
//! Invariant: a file leaves no trace only if [`PER_DAY`] files that were created before it on the same day are kept. With it,
//! [`as_of`](super::as_of) can prove that a name had no file.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;

use super::restore_point::restore_point_lifetime;
use super::{DAY, HOUR, MINUTE, floor, later};

/// The length of an interval, and for how long such intervals are kept.
const TIERS: [(Duration, Duration); 3] =
    [(MINUTE, HOUR), (HOUR, Duration::from_secs(2 * DAY.as_secs())), (DAY, Duration::MAX)];

/// So many of a name's latest versions are kept for an hour.
const LATEST: usize = 10;

/// So many of a name's latest versions are kept for the whole policy while there is room, up to so many bytes.
pub const NEWEST: usize = 200;
const NEWEST_BYTES: u64 = 1 << 30;

/// A version that was current for this long is no quick save.
pub const LASTING: Duration = Duration::from_secs(10 * MINUTE.as_secs());

/// So many creations, removals and changes of key of a name are kept for each day (UTC).
/// They are the day's first, so that later writes cannot push them out.
pub const PER_DAY: usize = 16;

/// A name with so many overwritten versions has a long series.
const LONG_SERIES: usize = 24;

/// The time in which a version was current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// When it was written.
    pub began: UnixMillis,
    /// When and how it ended, unless it is live.
    pub end: Option<(UnixMillis, Cause)>,
    /// Bytes.
    pub size: u64,
    /// Whether it is the first version of its file.
    pub is_first: bool,
    /// Whether another key ended it than the one that wrote it.
    pub is_taken_over: bool,
    /// Whether it was moved elsewhere than the name's previous move went. Only it links the file to its new name.
    pub is_renamed: bool,
}

impl Span {
    pub fn live(version: &Version) -> Self {
        let is_first = version.file() == version.dot;
        let size = version.content.as_ref().map_or(0, |content| content.size);
        Self { began: version.created_at, end: None, size, is_first, is_taken_over: false, is_renamed: false }
    }

    fn ended_by(&self, cause: Cause) -> bool {
        self.end.is_some_and(|(_, why)| why == cause)
    }

    fn was_current_at(&self, time: UnixMillis) -> bool {
        self.began <= time && self.end.is_none_or(|(ended, _)| time < ended)
    }
}

/// How a version ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The name was written again.
    Replaced,
    Deleted,
    /// The file got another name.
    Moved,
}

/// Until when each of a name's `spans` is kept. Those that nothing keeps get the time 0, and live ones the end of time.
pub fn kept_until(spans: &[Span], keep: Duration, restore_points: &[UnixMillis]) -> Vec<UnixMillis> {
    let by_restore_point = |span: &Span| {
        let point = restore_points.iter().filter(|at| span.was_current_at(**at)).max();
        let until = point.map_or(UnixMillis(0), |at| later(*at, restore_point_lifetime(keep)));
        span.end.map_or(UnixMillis(u64::MAX), |_| until)
    };
    let mut until: Vec<UnixMillis> = spans.iter().map(by_restore_point).collect();
    if keep.is_zero() {
        return until;
    }
    let series = Series::new(spans);
    let mut kept = series.by_interval(keep);
    kept.extend(
        series.newest_first().take(LATEST).map(|(index, ended)| (index, later(ended, keep.min(HOUR)))),
    );
    if !Bug::ThinsByClock.is_planted() {
        let whole = series.lasting().chain(series.milestones());
        kept.extend(whole.filter_map(|index| Some((index, later(spans[index].end?.0, keep)))));
        kept.extend(series.witnesses(keep));
    }
    for (index, time) in kept {
        until[index] = until[index].max(time);
    }
    until
}

/// Which of a name's `spans` are the latest [`NEWEST`] past ones. They outlast [`kept_until`] unless space is short.
pub fn newest(spans: &[Span]) -> Vec<bool> {
    let mut newest = vec![false; spans.len()];
    let mut bytes = 0_u64;
    for (index, _) in Series::new(spans).newest_first().take(NEWEST) {
        bytes = bytes.saturating_add(spans[index].size);
        newest[index] = bytes <= NEWEST_BYTES && !Bug::ThinsByClock.is_planted();
    }
    newest
}

/// Which of a name's `spans` go first when space is short: those that a long series has beyond one for each hour.
///
/// The last ten versions stay, as does everything that [`kept_until`] keeps for another reason than its duration. Ending the
/// others shortens no reach, because a restore sees the gaps that they leave.
pub fn surplus(spans: &[Span], restore_points: &[UnixMillis]) -> Vec<bool> {
    if spans.iter().filter(|span| span.end.is_some()).count() < LONG_SERIES {
        return vec![false; spans.len()];
    }
    let series = Series::new(spans);
    let mut surplus: Vec<bool> =
        spans.iter().map(|span| !restore_points.iter().any(|at| span.was_current_at(*at))).collect();
    let live = (0..spans.len()).filter(|index| spans[*index].end.is_none());
    let hourly = series.anchors(HOUR).map(|(index, _)| index);
    let latest = series.newest_first().take(LATEST).map(|(index, _)| index);
    for index in live.chain(hourly).chain(latest).chain(series.milestones()) {
        surplus[index] = false;
    }
    surplus
}

/// The spans of a name in order. Its methods return indices into `spans`.
struct Series<'a> {
    spans: &'a [Span],
    /// The earliest beginning first.
    order: Vec<usize>,
    /// When the name was last written or deleted.
    changed_at: UnixMillis,
}

impl<'a> Series<'a> {
    fn new(spans: &'a [Span]) -> Self {
        let mut order: Vec<usize> = (0..spans.len()).collect();
        order.sort_by_key(|index| (spans[*index].began, spans[*index].end.map_or(u64::MAX, |(at, _)| at.0)));
        let changes = spans.iter().map(|span| span.end.map_or(span.began, |(ended, _)| ended));
        Self { spans, order, changed_at: changes.max().unwrap_or_default() }
    }

    /// The past versions, each with its end.
    fn newest_first(&self) -> impl Iterator<Item = (usize, UnixMillis)> {
        self.order.iter().rev().filter_map(|index| Some((*index, self.spans[*index].end?.0)))
    }

    fn lasting(&self) -> impl Iterator<Item = usize> {
        let lasting =
            self.newest_first().filter(|(index, ended)| *ended >= later(self.spans[*index].began, LASTING));
        lasting.map(|(index, _)| index)
    }

    /// The versions that are kept however short they were.
    fn milestones(&self) -> impl Iterator<Item = usize> {
        let daily: [fn(&Span) -> bool; 4] = [
            |span| span.is_first,
            |span| span.ended_by(Cause::Deleted) || span.ended_by(Cause::Moved),
            |span| span.is_renamed,
            |span| span.is_taken_over,
        ];
        let latest: [fn(&Span) -> bool; 4] = [
            |span| span.ended_by(Cause::Replaced),
            |span| span.ended_by(Cause::Deleted),
            |span| span.ended_by(Cause::Moved),
            |span| span.is_taken_over,
        ];
        let latest = latest.into_iter().filter_map(|is_of_kind| {
            self.order.iter().copied().rfind(|index| is_of_kind(&self.spans[*index]))
        });
        daily
            .into_iter()
            .flat_map(|is_of_kind| self.first_of_each_day(is_of_kind).into_values().flatten())
            .chain(latest)
            .chain(self.around_halvings())
    }

    /// The smaller version of each pair stays too, because only it shows the next sweep that the size was halved.
    fn around_halvings(&self) -> impl Iterator<Item = usize> {
        let is_halving = |pair: &&[usize]| {
            let (before, after) = (&self.spans[pair[0]], &self.spans[pair[1]]);
            before.end == Some((after.began, Cause::Replaced)) && after.size < before.size / 2
        };
        let halvings = || self.order.windows(2).filter(is_halving);
        let mut days = BTreeMap::new();
        for pair in halvings() {
            days.entry(floor(self.spans[pair[1]].began, DAY)).or_insert(pair);
        }
        days.into_values().chain(halvings().next_back()).flatten().copied()
    }

    /// The first [`PER_DAY`] spans of a kind, by the start of the day on which they began.
    fn first_of_each_day(&self, is_of_kind: fn(&Span) -> bool) -> BTreeMap<UnixMillis, Vec<usize>> {
        let mut days = BTreeMap::<UnixMillis, Vec<usize>>::new();
        for index in self.order.iter().filter(|index| is_of_kind(&self.spans[**index])) {
            let day = days.entry(floor(self.spans[*index].began, DAY)).or_default();
            day.extend((day.len() < PER_DAY).then_some(*index));
        }
        days
    }

    /// The first versions which show that later files of their day may be gone. They stay while those times are in reach.
    fn witnesses(&self, keep: Duration) -> impl Iterator<Item = (usize, UnixMillis)> {
        let days = self.first_of_each_day(|span| span.is_first).into_iter();
        days.filter(|(_, files)| files.len() == PER_DAY).flat_map(move |(day, files)| {
            let until = later(later(day, DAY).min(self.changed_at), keep);
            files.into_iter().map(move |index| (index, until))
        })
    }

    /// The past versions that stand for an interval of length `step`, each with the start of the last such interval.
    fn anchors(&self, step: Duration) -> impl Iterator<Item = (usize, UnixMillis)> {
        // The latest end of the versions that began earlier.
        let mut covered_to = None;
        self.order.iter().filter_map(move |index| {
            let span = &self.spans[*index];
            let before = covered_to;
            covered_to = covered_to.max(Some(span.end.map_or(UnixMillis(u64::MAX), |(ended, _)| ended)));
            let start = floor(UnixMillis(span.end?.0.0.saturating_sub(1)).max(span.began), step);
            (span.was_current_at(start) || before.is_none_or(|before| before <= start))
                .then_some((*index, start))
        })
    }

    fn by_interval(&self, keep: Duration) -> Vec<(usize, UnixMillis)> {
        let mut kept = Vec::new();
        for (step, lasts) in TIERS {
            kept.extend(self.anchors(step).map(|(index, start)| {
                // A replaced version also stands in for its thinned successors, so it may outlast its own end by an interval.
                let removed = self.spans[index].end.filter(|(_, cause)| *cause != Cause::Replaced);
                let limit = later(removed.map_or(self.changed_at, |(ended, _)| ended), keep);
                (index, later(later(start, step), lasts.min(keep)).min(limit))
            }));
            if keep <= lasts {
                break;
            }
        }
        kept
    }
}

#[cfg(test)]
mod tests;
