//! The steps that the procedures of history share: reading the time and timelines, and catching up.

use kepler_catalog::command::Consistency;
use kepler_catalog::history::PastVersion;
use kepler_catalog::seen::Seen;
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::timeline::{PastQuery, Query, Timeline};
use crate::procedure::{Call, Failure, Reply};
use crate::procedure::{Calls, Stop};

/// How often a sync is tried. One attempt may fail because a member is busy.
const SYNC_ATTEMPTS: usize = 3;

/// The latest time that the clocks of a majority have reached. `clocks` has an entry for each member of the roster, which is
/// `None` if it did not answer. No minority of clocks can move the result forward.
pub fn agreed_time(clocks: &[Option<UnixMillis>]) -> Option<UnixMillis> {
    let mut answers: Vec<UnixMillis> = clocks.iter().flatten().copied().collect();
    answers.sort_unstable_by(|a, b| b.cmp(a));
    answers.get(if Bug::OneClockExpires.is_planted() { 0 } else { clocks.len() / 2 }).copied()
}

/// What the clocks show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// See [`agreed_time`].
    pub agreed: UnixMillis,
    /// This node's clock.
    pub own: UnixMillis,
}

pub(super) async fn time(calls: &Calls) -> Result<Time, Stop> {
    let Reply::Clocks { own, members } = calls.perform(Call::Clocks).await? else {
        unreachable!("clocks were asked for")
    };
    Ok(Time { agreed: agreed_time(&members).ok_or(Failure::NoMajority)?, own })
}

/// Brings every acknowledged write into the local catalog.
pub(super) async fn sync(calls: &Calls) -> Result<(), Stop> {
    for _ in 0..SYNC_ATTEMPTS {
        if matches!(calls.perform(Call::Sync).await?, Reply::Synced(Consistency::Majority)) {
            return Ok(());
        }
    }
    Err(Failure::NoMajority.into())
}

pub(super) async fn seen(calls: &Calls) -> Result<Seen, Stop> {
    let Reply::Seen(seen) = calls.perform(Call::Seen).await? else {
        unreachable!("the seen dots were asked for")
    };
    Ok(seen)
}

/// The dots that a majority of N members has seen, so that every later [`sync`] on any node brings them.
#[derive(Debug)]
pub(super) struct MajorityDots {
    answers: Vec<Seen>,
    majority: usize,
}

impl MajorityDots {
    pub async fn ask(calls: &Calls) -> Result<Self, Stop> {
        let Reply::SeenByEach(replicas) = calls.perform(Call::SeenByReplicas(super::home())).await? else {
            unreachable!("the dots that replicas have seen were asked for")
        };
        let majority = replicas.len() / 2 + 1;
        let answers: Vec<Seen> = replicas.into_iter().flatten().collect();
        if answers.len() < majority {
            Err(Failure::NoMajority.into())
        } else {
            Ok(Self { answers, majority })
        }
    }

    pub fn contains(&self, dot: &Dot) -> bool {
        self.answers.iter().filter(|seen| seen.contains(dot)).count() >= self.majority
    }
}

/// Timelines from the local catalog, and the `after` of the next page.
pub(super) async fn timelines(calls: &Calls, query: Query) -> Result<(Vec<Timeline>, Option<String>), Stop> {
    let Reply::Timelines(timelines, next) = calls.perform(Call::Timelines(query)).await? else {
        unreachable!("timelines were asked for")
    };
    Ok((timelines, next))
}

/// The timeline of one name in the local catalog.
pub(super) async fn timeline(calls: &Calls, name: &Name) -> Result<Timeline, Stop> {
    let found = timelines(calls, Query::Name(name.clone())).await?.0.pop();
    Ok(found.unwrap_or_else(|| Timeline::empty(name.clone())))
}

/// Past versions from the local catalog.
pub(super) async fn past_versions(calls: &Calls, query: PastQuery) -> Result<Vec<PastVersion>, Stop> {
    let Reply::Past(past_versions) = calls.perform(Call::Past(query)).await? else {
        unreachable!("past versions were asked for")
    };
    Ok(past_versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_minority_of_clocks_moves_the_time_forward() {
        let agreed = |clocks: &[Option<u64>]| {
            agreed_time(&clocks.iter().map(|clock| clock.map(UnixMillis)).collect::<Vec<_>>())
                .map(|time| time.0)
        };
        assert_eq!(agreed(&[Some(5)]), Some(5));
        assert_eq!(agreed(&[Some(5), Some(900)]), Some(5));
        assert_eq!(agreed(&[Some(5), Some(900), Some(6)]), Some(6));
        assert_eq!(agreed(&[Some(0), Some(5), Some(6)]), Some(5), "one clock that is behind stops nothing");
        assert_eq!(agreed(&[Some(5), Some(900), None]), Some(5));
        assert_eq!(agreed(&[None, Some(900), None]), None);
        assert_eq!(agreed(&[Some(900), Some(900), None, None]), None);
        assert_eq!(agreed(&[]), None);
    }
}
