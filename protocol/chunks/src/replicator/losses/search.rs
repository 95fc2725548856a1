//! The search: a walk of all files for the chunks that belong on this node, and that it has never received.
//!
//! A node counts only the chunks that it knows. After a join, a replaced disk or a raised redundancy, the owners of a chunk
//! may all be new to it. If its holders then go away, only the files show that it is missing.
//!
//! A node is *filled* once a search under the current roster finds a piece of every chunk that it owns. Until then it
//! searches whenever the absent members change, and reports the chunks that the others cannot supply.

use std::time::Duration;

use kepler_types::time::Instant;

use crate::replicator::interface::health::Health;
use crate::replicator::interface::search::{
    FillStage, SearchGoal, SearchRecord, SearchReport, SearchRequest,
};
use crate::replicator::placement::rings::Absences;
use crate::replicator::rules::Databases;

/// The wait after a search that failed.
const RETRY: Duration = Duration::from_secs(30);

/// The pause before a node that is not filled searches again. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(86_400);

/// The longest pause while chunks are reported, because their files may be purged or uploaded again.
const LONGEST_PAUSE_IN_OUTAGE: Duration = Duration::from_secs(600);

/// A pause is at least this many times as long as the search before it.
const PAUSE_FACTOR: u32 = 10;

#[derive(Debug)]
struct RunningSearch {
    request: SearchRequest,
    began: Instant,
    is_outdated: bool,
}

/// When this node searches, and what it has found.
#[derive(Debug, Default)]
pub(crate) struct Search {
    pub(crate) record: SearchRecord,
    members: Databases,
    roster: u64,
    absences: Absences,
    /// The result for the current roster and absences.
    result: Option<SearchReport>,
    under_way: Option<RunningSearch>,
    next: Instant,
    pause: Duration,
}

impl Search {
    /// Applies a roster. Any new one may give this node further chunks.
    pub fn handle_roster(&mut self, now: Instant, number: u64, members: Databases) {
        if self.roster != number || self.members != members {
            self.roster = number;
            self.members = members;
            self.outdate(now);
        }
    }

    pub fn handle_absences(&mut self, now: Instant, absences: Absences) {
        if self.absences != absences {
            self.absences = absences;
            self.outdate(now);
        }
    }

    fn outdate(&mut self, now: Instant) {
        self.result = None;
        self.next = now;
        self.pause = FIRST_PAUSE;
        if let Some(search) = &mut self.under_way {
            search.is_outdated = true;
        }
    }

    /// `None` if this node is filled.
    fn goal(&self) -> Option<SearchGoal> {
        if self.record.members != self.members {
            Some(SearchGoal::Losses)
        } else if self.record.filled_under == self.roster {
            None
        } else if self.absences.is_empty() {
            Some(SearchGoal::Fill)
        } else {
            Some(SearchGoal::Reach)
        }
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        (self.goal().is_some() && self.under_way.is_none()).then_some(self.next)
    }

    /// Starts a search if one is due. Report the result to [`Search::ended`].
    pub fn next(&mut self, now: Instant) -> Option<SearchRequest> {
        if now < self.poll_timeout()? {
            return None;
        }
        let request =
            SearchRequest { goal: self.goal()?, members: self.members.clone(), roster: self.roster };
        self.under_way = Some(RunningSearch { request: request.clone(), began: now, is_outdated: false });
        Some(request)
    }

    /// Ends a search. `None` means that it failed.
    pub fn ended(&mut self, now: Instant, report: Option<SearchReport>) {
        let Some(search) = self.under_way.take() else { return };
        if let Some(report) = &report {
            self.record = search.request.record(report);
        }
        if search.is_outdated {
            return;
        }
        let Some(report) = report else {
            self.next = now + RETRY;
            return;
        };
        let longest = if report.unreachable.is_empty() { LONGEST_PAUSE } else { LONGEST_PAUSE_IN_OUTAGE };
        let pause = self.pause.min(longest);
        self.next = now + pause.max(now.since(search.began) * PAUSE_FACTOR);
        self.pause = pause * 2;
        self.result = Some(report);
    }

    /// Whether chunks may be missing that no member counts.
    pub fn may_hide_loss(&self) -> bool {
        matches!(self.goal(), Some(SearchGoal::Losses | SearchGoal::Reach)) && self.result.is_none()
    }

    /// `None` if this node is filled.
    pub fn stage(&self) -> Option<FillStage> {
        self.goal()?;
        let is_unsearched = self.result.is_none() && !self.absences.is_empty();
        Some(if is_unsearched { FillStage::Searching } else { FillStage::Receiving })
    }

    /// Adds the unreachable chunks to a health report.
    pub fn report(&self, health: &mut Health) {
        let Some(result) = &self.result else { return };
        if !self.absences.is_empty() {
            health.missing.extend(&result.unreachable);
        } else if health.missing.is_empty() {
            // A member may only have been slow to answer. The fetches show that, or confirm the loss.
            health.searching |= !result.unreachable.is_disjoint(&health.fetching);
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::{ChunkId, Codec};
    use kepler_types::identity::DatabaseId;

    use super::SearchGoal::{Fill, Losses, Reach};
    use super::*;

    const NOW: Instant = Instant::ZERO;

    fn members(database: u8) -> Databases {
        [("a".parse().unwrap(), DatabaseId([database; 16]))].into()
    }

    fn outage() -> Absences {
        [("a".parse().unwrap(), false)].into()
    }

    fn started(record: SearchRecord) -> Search {
        let mut search = Search { record, ..Search::default() };
        search.handle_roster(NOW, 1, members(1));
        search
    }

    fn lacking() -> SearchReport {
        SearchReport { lacks_chunks: true, ..SearchReport::default() }
    }

    fn unreachable() -> SearchReport {
        let mut report = SearchReport::default();
        report.add_unreachable(ChunkId::of(Codec::Raw, b"a"));
        report
    }

    /// Ends the search that is due with `report`, and returns its goal.
    fn run(search: &mut Search, now: Instant, report: SearchReport) -> Option<SearchGoal> {
        let request = search.next(now)?;
        search.ended(now, Some(report));
        Some(request.goal)
    }

    fn missing(search: &Search) -> u64 {
        let mut health = Health::default();
        search.report(&mut health);
        health.all_missing()
    }

    #[test]
    fn losses_are_searched_for_each_set_of_members_and_again_after_a_failure() {
        assert_eq!(Search::default().next(NOW), None, "there is no roster");
        let mut search = started(SearchRecord::default());
        assert!(search.next(NOW).is_some());
        assert_eq!(search.poll_timeout(), None, "one at a time");
        search.ended(NOW, None);
        assert_eq!(search.next(NOW), None);

        let later = NOW + RETRY;
        assert!(search.next(later).is_some());
        search.handle_roster(later, 2, members(2));
        search.ended(later, Some(SearchReport::default()));
        assert!(search.may_hide_loss());
        assert_eq!(run(&mut search, later, SearchReport::default()), Some(Losses));
        assert_eq!(search.poll_timeout(), None);
    }

    #[test]
    fn a_newcomer_reports_the_chunks_of_an_absent_member_also_after_a_restart() {
        let mut search = started(SearchRecord::default());
        run(&mut search, NOW, lacking());
        for mut search in [started(search.record.clone()), search] {
            assert!(!search.may_hide_loss(), "the holders count what it lacks");
            search.handle_absences(NOW, outage());
            assert!(search.may_hide_loss());
            assert_eq!(search.stage(), Some(FillStage::Searching));
            assert_eq!(run(&mut search, NOW, unreachable()), Some(Reach));
            assert_eq!(missing(&search), 1);
            search.handle_absences(NOW, Absences::new());
            assert_eq!(missing(&search), 0);
        }
    }

    #[test]
    fn a_search_during_which_a_member_went_away_is_repeated() {
        let mut search = started(SearchRecord::default());
        search.next(NOW);
        search.handle_absences(NOW, outage());
        search.ended(NOW, Some(lacking()));
        assert!(search.may_hide_loss());
        assert_eq!(run(&mut search, NOW, lacking()), Some(Reach));
        assert!(!search.may_hide_loss());
    }

    #[test]
    fn a_filled_node_searches_no_more_until_the_roster_changes() {
        let mut search = started(SearchRecord::default());
        run(&mut search, NOW, lacking());
        assert_eq!(run(&mut search, NOW + FIRST_PAUSE, lacking()), Some(Fill));
        let later = NOW + FIRST_PAUSE * 3;
        assert_eq!(search.poll_timeout(), Some(later));
        run(&mut search, later, SearchReport::default());

        let mut search = started(search.record);
        search.handle_absences(NOW, outage());
        assert_eq!((search.stage(), search.poll_timeout()), (None, None));
        search.handle_roster(NOW, 2, members(1));
        assert!(search.may_hide_loss());
    }

    #[test]
    fn a_loss_is_in_doubt_until_its_fetch_has_ended() {
        let mut search = started(SearchRecord::default());
        run(&mut search, NOW, unreachable());
        let mut health = Health { fetching: unreachable().unreachable, ..Health::default() };
        search.report(&mut health);
        assert!(health.searching && health.missing.is_empty());
    }
}
