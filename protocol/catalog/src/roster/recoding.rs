//! What an operator's choice of redundancy changes in a roster, and whether the members can hold it.

use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::view::View;

use super::{Arrangement, Change, DecidedRoster, Entry, Roster, fitting};

/// The voters with which any one member may be down.
const SAFE_VOTERS: u8 = 3;

/// The most copies that can be chosen, unless the cluster was founded with more.
const MOST_COPIES: u8 = 3;

/// What an operator asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goal {
    /// How large chunks are stored.
    pub redundancy: Redundancy,
    /// The copies of a chunk that is not coded; `None` keeps their number.
    pub copies: Option<u8>,
    /// Whether to fit the tokens to the disks even if nothing else moves data.
    pub fit: bool,
}

impl From<Redundancy> for Goal {
    fn from(redundancy: Redundancy) -> Self {
        Self { redundancy, copies: None, fit: false }
    }
}

impl Goal {
    /// So many copies, and no erasure coding.
    pub const fn copies(copies: u8) -> Self {
        Self { redundancy: Redundancy::Copies, copies: Some(copies), fit: false }
    }

    /// The roster that reaching the goal would give, whether or not the members can hold it.
    pub fn outcome(self, roster: &Roster) -> Roster {
        let mut next = Roster { arrangement: self.arrangement(roster), ..roster.clone() };
        if self.redundancy != roster.redundancy() {
            next.redundancy = Some(self.redundancy);
        }
        fitting::refit(roster, &mut next);
        next
    }

    /// The arrangement that the goal needs, with the tokens of `roster`.
    fn arrangement(self, roster: &Roster) -> Arrangement {
        let mut next = roster.arrangement.clone();
        let parity = self.redundancy.scheme().map(|scheme| scheme.parity() as u8);
        let mut copies = self.copies.unwrap_or(roster.wanted_copies());
        if let Some(parity) = parity
            && (self.copies.is_some() || next.copies.is_some())
        {
            // A later return to `copies` then keeps the protection of the scheme.
            copies = copies.max((parity + 1).min(MOST_COPIES));
        }
        if copies != roster.wanted_copies() {
            next.copies = Some(copies);
        }
        let voters = parity.map(|parity| 2 * parity + 1).or(self.copies.and(Some(SAFE_VOTERS)));
        if voters > Some(roster.wanted_voters()) {
            next.voters = voters;
        }
        if self.copies.is_some() || parity.is_some() {
            next.is_for_one_machine = copies == 1 && roster.members.len() == 1;
        }
        // Repeating the present setting moves no data.
        next.fits |= self.fit || copies != roster.wanted_copies() || self.redundancy != roster.redundancy();
        next
    }
}

/// Why the members cannot reach a [`Goal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// Each shard of a chunk needs a member of its own.
    #[error(
        "{scheme} needs {} members that are not leaving, and the cluster has {staying}: add nodes first",
        scheme.width()
    )]
    TooFew {
        /// The scheme that was asked for.
        scheme: Scheme,
        /// The members that are not leaving.
        staying: usize,
    },
    /// The number of copies is out of range.
    #[error("the number of copies must be 1 to {0}")]
    Copies(u8),
}

/// The change by which `proposer` reaches `goal`; `None` if `roster` has it already.
///
/// # Errors
/// The first obstacle among the members, as `view` shows them.
pub fn change(roster: &Roster, view: &View, proposer: NodeId, goal: Goal) -> Result<Option<Change>, Unfit> {
    change_by(roster, proposer, goal, |node, entry| {
        view.member(node)
            .is_some_and(|member| member.metadata.key == entry.key && member.state.is_departing())
    })
}

/// The roster that follows from `change`, with fitted tokens.
pub fn apply(roster: &Roster, change: &Change) -> Roster {
    let mut next = DecidedRoster::after(roster, change).roster;
    fitting::refit(roster, &mut next);
    next
}

pub(super) fn change_by(
    roster: &Roster,
    proposer: NodeId,
    goal: Goal,
    is_departing: impl Fn(&NodeId, &Entry) -> bool,
) -> Result<Option<Change>, Unfit> {
    let most_copies = MOST_COPIES.max(roster.constants.replication_factor);
    if goal.copies.is_some_and(|copies| !(1..=most_copies).contains(&copies)) {
        return Err(Unfit::Copies(most_copies));
    }
    let mut change = Change::recode(proposer, goal.redundancy);
    change.arrangement = Some(goal.arrangement(roster)).filter(|next| *next != roster.arrangement);
    if change.is_granted_by(roster) {
        return Ok(None);
    }
    check(roster, goal.redundancy, is_departing)?;
    Ok(Some(change))
}

/// Checks that the members can hold a new redundancy.
///
/// Going back to copies is always possible: it is the way out for a cluster that has lost members.
pub(super) fn check(
    roster: &Roster,
    redundancy: Redundancy,
    is_departing: impl Fn(&NodeId, &Entry) -> bool,
) -> Result<(), Unfit> {
    let Some(scheme) = redundancy.scheme() else { return Ok(()) };
    let staying = roster.members.iter().filter(|(node, entry)| !is_departing(node, entry)).count();
    if redundancy != roster.redundancy() && staying < scheme.width() {
        return Err(Unfit::TooFew { scheme, staying });
    }
    Ok(())
}
