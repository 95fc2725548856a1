//! What an operator's choice of redundancy changes in a roster, and whether the members can hold it.

use kepler_types::level;
use kepler_types::level::Level;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme};
use kepler_types::view::View;

use super::{Arrangement, Change, DecidedRoster, Roster, fitting};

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
    /// An older program would collect shards.
    #[error("{0} runs a release without erasure coding: upgrade every member first")]
    Older(NodeId),
    /// An older program would ignore the arrangement.
    #[error("{0} runs a release that cannot change the copies or fit the ring: upgrade every member first")]
    CannotArrange(NodeId),
    /// The number of copies is out of range.
    #[error("the number of copies must be 1 to {0}")]
    Copies(u8),
    /// The member may run any program.
    #[error("it is unknown which release {0} runs: start it, or forget it with `kepler cluster forget {0}`")]
    Unknown(NodeId),
}

/// What gossip shows of a member under the key that the roster binds it to.
#[derive(Clone, Copy, Debug)]
pub(super) struct AnnouncedState {
    pub level: Level,
    pub is_departing: bool,
}

/// The change by which `proposer` reaches `goal`; `None` if `roster` has it already.
///
/// # Errors
/// The first obstacle among the members, as `view` shows them.
pub fn change(roster: &Roster, view: &View, proposer: NodeId, goal: Goal) -> Result<Option<Change>, Unfit> {
    change_by(roster, proposer, goal, &|node, key| {
        let member = view.member(node).filter(|member| member.metadata.key == *key)?;
        Some(AnnouncedState { level: member.metadata.level, is_departing: member.state.is_departing() })
    })
}

/// The roster that follows from `change`, with fitted tokens.
pub fn apply(roster: &Roster, change: &Change) -> Roster {
    let mut next = DecidedRoster::after(roster, change).roster;
    fitting::refit(roster, &mut next);
    next
}

/// Tells what gossip shows of a member under a key.
pub(super) type Gossip<'a> = &'a dyn Fn(&NodeId, &[u8; 32]) -> Option<AnnouncedState>;

pub(super) fn change_by(
    roster: &Roster,
    proposer: NodeId,
    goal: Goal,
    announced: Gossip<'_>,
) -> Result<Option<Change>, Unfit> {
    let most_copies = MOST_COPIES.max(roster.constants.replication_factor);
    if goal.copies.is_some_and(|copies| !(1..=most_copies).contains(&copies)) {
        return Err(Unfit::Copies(most_copies));
    }
    let mut change = Change::recode(proposer, goal.redundancy);
    // During a rolling upgrade, a scheme can still be chosen. It then keeps the voters and the tokens.
    if goal.copies.is_some() || goal.fit || check_arrangeable(roster, announced).is_ok() {
        change.arrangement = Some(goal.arrangement(roster)).filter(|next| *next != roster.arrangement);
    }
    if change.is_granted_by(roster) {
        return Ok(None);
    }
    check(roster, &change, announced)?;
    Ok(Some(change))
}

/// Checks that the members can hold a change of the redundancy.
pub(super) fn check(roster: &Roster, change: &Change, announced: Gossip<'_>) -> Result<(), Unfit> {
    if let Some(to) = change.redundancy.filter(|to| *to != roster.redundancy()) {
        check_scheme(roster, to, announced)?;
    }
    if change.arrangement.is_some() { check_arrangeable(roster, announced) } else { Ok(()) }
}

fn check_arrangeable(roster: &Roster, announced: Gossip<'_>) -> Result<(), Unfit> {
    if !roster.arrangement.is_default() {
        return Ok(());
    }
    roster.members.iter().try_for_each(|(node, entry)| match announced(node, &entry.key) {
        None => Err(Unfit::Unknown(*node)),
        Some(announced) if announced.level < level::ARRANGEMENT => Err(Unfit::CannotArrange(*node)),
        Some(_) => Ok(()),
    })
}

/// Going back to copies is always possible: it is the way out for a cluster that has lost members.
fn check_scheme(roster: &Roster, redundancy: Redundancy, announced: Gossip<'_>) -> Result<(), Unfit> {
    let Some(scheme) = redundancy.scheme() else { return Ok(()) };
    let members = || roster.members.iter().map(|(node, entry)| (*node, announced(node, &entry.key)));
    let staying = members().filter(|(_, announced)| announced.is_none_or(|it| !it.is_departing)).count();
    if staying < scheme.width() {
        return Err(Unfit::TooFew { scheme, staying });
    }
    // A cluster that has been coded before has admitted no older program since.
    if roster.redundancy.is_some() {
        return Ok(());
    }
    members().try_for_each(|(node, announced)| match announced {
        None => Err(Unfit::Unknown(node)),
        Some(announced) if announced.level < level::CODING => Err(Unfit::Older(node)),
        Some(_) => Ok(()),
    })
}
