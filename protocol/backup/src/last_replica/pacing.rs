//! When a backup is searched for lost chunks. A search reads every version and downloads the index, which may be paid
//! traffic. So each loss causes one search, and searches that find nothing become rare.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_api::DAY;
use kepler_types::backoff::Backoff;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

/// How long a member or a disk may be away before its chunks count as lost.
const AWAITED_FOR: Duration = Duration::from_secs(3_600);

/// The pause after a search. It doubles with each one that brings nothing back, up to a day.
const SEARCH_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), DAY);

/// The pause for a target that cannot be opened, such as an unplugged disk. Such an attempt costs little.
const REOPEN_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60));

/// A chunk that is still reported this long after it came back is unreadable again, whatever its holders list.
const REPORTS_LAG: Duration = Duration::from_secs(15 * 60);

/// Since when members, or disks of theirs, have been away.
#[derive(Clone, Debug, Default)]
pub struct Absences(BTreeMap<NodeId, Instant>);

impl Absences {
    /// Notes which members are `absent`. Returns whether one of them may soon be back with its chunks.
    pub fn are_awaited(&mut self, now: Instant, absent: &BTreeSet<NodeId>) -> bool {
        self.0 = absent.iter().map(|node| (*node, self.0.get(node).copied().unwrap_or(now))).collect();
        self.0.values().any(|since| now.since(*since) < AWAITED_FOR)
    }
}

#[derive(Debug, Default)]
pub struct SearchOutcome {
    /// The chunks that it brought back.
    pub chunks: u64,
    pub bytes: u64,
    /// The reported chunks that are readable now.
    pub readable: BTreeSet<ChunkId>,
    /// Why another attempt may find more.
    pub error: Option<String>,
}

#[derive(Debug, Default)]
pub struct SearchSchedule {
    /// The reported chunks that were searched for, each with the time at which it came back, if it did.
    searched: BTreeMap<ChunkId, Option<Instant>>,
    /// The most losses beyond the members' lists that were searched for.
    unlisted: u64,
    not_before: Option<Instant>,
    fruitless: u32,
    unopened: u32,
}

impl SearchSchedule {
    /// Whether to search now, when the members list these `lost` chunks, and count `unlisted` more.
    pub fn is_due(&mut self, now: Instant, lost: &BTreeSet<ChunkId>, unlisted: u64) -> bool {
        if lost.is_empty() {
            *self = Self::default();
        }
        self.searched
            .retain(|id, back| lost.contains(id) && back.is_none_or(|at| now.since(at) < REPORTS_LAG));
        let has_news = lost.len() > self.searched.len() || unlisted > self.unlisted;
        has_news && self.not_before.is_none_or(|time| now >= time)
    }

    /// The chunks that came back, and whose reports are taken to be outdated.
    pub fn returned(&self) -> Vec<ChunkId> {
        self.searched.iter().filter(|(_, back)| back.is_some()).map(|(id, _)| *id).collect()
    }

    /// One of those has too few holders again.
    pub fn handle_lost_again(&mut self, id: &ChunkId) {
        self.searched.remove(id);
    }

    /// The repository could not be opened.
    pub fn handle_unopened(&mut self, now: Instant) {
        self.not_before = Some(now + REOPEN_BACKOFF.delay(self.unopened));
        self.unopened = self.unopened.saturating_add(1);
    }

    /// The search that these losses caused has ended.
    pub fn handle_searched(
        &mut self,
        now: Instant,
        lost: &BTreeSet<ChunkId>,
        unlisted: u64,
        searched: &SearchOutcome,
    ) {
        self.unopened = 0;
        self.fruitless = if searched.chunks > 0 { 0 } else { self.fruitless.saturating_add(1) };
        self.not_before = Some(now + SEARCH_BACKOFF.delay(self.fruitless));
        if searched.error.is_none() {
            self.searched =
                lost.iter().map(|id| (*id, searched.readable.contains(id).then_some(now))).collect();
            self.unlisted = unlisted;
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    const WEEK: u64 = 7 * 24 * 60;

    fn at(minute: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(minute * 60)
    }

    fn chunks(numbers: std::ops::Range<u64>) -> BTreeSet<ChunkId> {
        numbers.map(|number| ChunkId::of(Codec::Raw, &number.to_le_bytes())).collect()
    }

    /// The minutes of a week in which a search with this result begins.
    fn searches(lost_at: impl Fn(u64) -> BTreeSet<ChunkId>, result: &SearchOutcome) -> Vec<u64> {
        let mut pacing = SearchSchedule::default();
        let mut minutes = Vec::new();
        for minute in 0..WEEK {
            let lost = lost_at(minute);
            if pacing.is_due(at(minute), &lost, 0) {
                pacing.handle_searched(at(minute), &lost, 0, result);
                minutes.push(minute);
            }
        }
        minutes
    }

    #[test]
    fn each_loss_that_the_backup_lacks_causes_one_search() {
        assert_eq!(searches(|minute| chunks(0..minute / 4_000), &SearchOutcome::default()), [4_000, 8_000]);
    }

    #[test]
    fn failing_searches_and_lists_that_keep_changing_slow_down_to_one_search_a_day() {
        let failed = SearchOutcome { error: Some("damaged".to_owned()), ..SearchOutcome::default() };
        for minutes in [
            searches(|_| chunks(0..1), &failed),
            searches(|it| chunks(it..it + 1), &SearchOutcome::default()),
        ] {
            assert!(minutes.len() < 21 && minutes.last() >= Some(&(WEEK - 24 * 60)), "{minutes:?}");
        }
    }

    #[test]
    fn a_chunk_is_fetched_again_if_it_is_lost_again() {
        let found = SearchOutcome { chunks: 1, readable: chunks(0..1), ..SearchOutcome::default() };
        assert_eq!(searches(|minute| chunks(0..u64::from(minute != 2 && minute < 20)), &found), [0, 3, 18]);
    }

    #[test]
    fn an_unplugged_disk_is_tried_every_minute_and_a_loss_beyond_the_lists_counts() {
        let mut pacing = SearchSchedule::default();
        let lost = chunks(0..1);
        for minute in 0..100 {
            assert!(pacing.is_due(at(minute), &lost, 5));
            pacing.handle_unopened(at(minute));
        }
        pacing.handle_searched(at(100), &lost, 5, &SearchOutcome::default());
        assert_eq!([5, 6].map(|unlisted| pacing.is_due(at(101), &lost, unlisted)), [false, true]);
    }

    #[test]
    fn each_absence_is_awaited_for_an_hour() {
        let mut absences = Absences::default();
        for (minute, absent, is_awaited) in [
            (0, "a", true),
            (59, "a", true),
            (60, "a", false),
            (61, "a b", true),
            (62, "", false),
            (63, "a", true),
        ] {
            let absent = absent.split_whitespace().map(|node| node.parse().unwrap()).collect();
            assert_eq!(absences.are_awaited(at(minute), &absent), is_awaited, "minute {minute}");
        }
    }
}
