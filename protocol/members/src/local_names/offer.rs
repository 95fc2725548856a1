//! When a member withdraws its offer to answer for the cluster's name, because a neighbour can serve it better.
//!
//! The election itself ignores fitness. If no member is fit, one still holds the name, for reading.

use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::time::Instant;
use kepler_types::view::State;

use super::{Candidate, Election, HomeAddress};

/// How long a member stays withdrawn after it has recovered from a relapse. Each move of the name costs a browser a minute.
const RELAPSE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(120), Duration::from_secs(3_600));

/// After this long without a fitter neighbour, the next withdrawal is no relapse.
const FORGIVEN_AFTER: Duration = Duration::from_secs(2 * 3_600);

/// Whether this member offers itself for the name.
#[derive(Debug, Default)]
pub struct NameOffer {
    is_withdrawn: bool,
    relapses: u32,
    /// When a neighbour was last fitter.
    outranked: Option<Instant>,
}

impl NameOffer {
    pub const fn is_withdrawn(&self) -> bool {
        self.is_withdrawn
    }

    /// Takes the present offers. `own` is the offer that this member would make.
    pub fn handle_candidates(
        &mut self,
        now: Instant,
        home: HomeAddress,
        own: Candidate,
        candidates: &[Candidate],
    ) {
        let best = successors(home, own, candidates).map(|neighbour| neighbour.grade).min();
        if best.is_some_and(|best| best < own.grade) {
            if !self.is_withdrawn {
                let is_relapse = self.outranked.is_some_and(|at| now.since(at) < FORGIVEN_AFTER);
                self.relapses = if is_relapse { self.relapses.saturating_add(1) } else { 0 };
            }
            self.is_withdrawn = true;
            self.outranked = Some(now);
            return;
        }
        // The backoff only prolongs a withdrawal. If it could begin one, two members could withdraw for each other.
        let backoff =
            self.relapses.checked_sub(1).map_or(Duration::ZERO, |earlier| RELAPSE_BACKOFF.delay(earlier));
        let is_backing_off = self.outranked.is_some_and(|at| now.since(at) < backoff);
        self.is_withdrawn &= is_backing_off && best == Some(own.grade);
    }
}

/// The neighbours that could take the name over. Its port must stay, because bookmarks have it.
fn successors(
    home: HomeAddress,
    own: Candidate,
    candidates: &[Candidate],
) -> impl Iterator<Item = Candidate> {
    let others: Vec<Candidate> = candidates.iter().copied().filter(|other| other.id != own.id).collect();
    let port = own.gateway.port();
    let keeps_port = Election::hold(home, &others).is_some_and(|election| election.port == port);
    others.into_iter().filter(move |other| {
        let is_neighbour = other.is_direct && home.is_beside(*other.gateway.ip());
        keeps_port && is_neighbour && other.state == State::Alive && other.gateway.port() == port
    })
}
