//! Whether the members can do without a sick one.

use kepler_types::fitness::Fitness;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;

use super::Roster;

impl Roster {
    /// Whether a majority runs, and some names have no majority of sound voters without `member`.
    ///
    /// A member with a slow disk is not sound. Otherwise two such members would each rely on the other.
    pub fn relies_on(&self, member: NodeId, view: &View) -> bool {
        let is_running = |id: &&NodeId| view.member(id).is_some_and(|it| it.state.is_running());
        let others = self.members.keys().filter(|id| **id != member).filter(is_running);
        let sound = others.clone().filter(|id| matches!(view.fitness(id), Fitness::Fit | Fitness::SlowLinks));
        self.members.contains_key(&member)
            && others.count() + 1 > self.members.len() / 2
            && self.members.len() - sound.count() > self.replicas() - self.majority()
    }
}
