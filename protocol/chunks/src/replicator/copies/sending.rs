//! Sends the replicas that the [queue](super::queue) has chosen, and records the results.

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::queue::Step;
use crate::replicator::Replicator;
use crate::replicator::calls::Call;
use crate::replicator::interface::action::{Action, Event, SendOutcome};
use crate::replicator::interface::message::without_references;
use crate::throttle::Pace;

impl Replicator {
    /// After correlated failures, repair waits until all peers have reported what they lack. Only then does it know which
    /// chunks have a single replica left, and those are sent first.
    pub(crate) fn waits_for_peers(&self) -> bool {
        let asking = !self.survey.is_idle() && !self.refill.is_refilling();
        self.rings.died_together() && (!self.rounds.is_idle() || asking)
    }

    pub(crate) fn start_step(&mut self, Step { chunks, to, check, single }: Step) {
        // The owners may have changed since the missing replica was found.
        let reachable = self.rings.is_reachable(&to);
        let is_still_owner = |chunk: &ChunkId| reachable && self.rings.owners(chunk).contains(&to);
        let (chunks, others): (Vec<_>, Vec<_>) = chunks.into_iter().partition(is_still_owner);
        for chunk in others {
            self.repair_queue.remove(chunk, to);
        }
        if chunks.is_empty() {
            return;
        }
        if check {
            self.ask_held(to, without_references(&chunks), Call::Check(chunks, to));
        } else {
            let slow = self.rings.died_together() && !single;
            let pace = if slow { Pace::Tenth } else { Pace::Full };
            let chunks = chunks.into_iter().map(|chunk| (self.calls.begin(Call::Send(chunk, to)), chunk));
            self.actions.push_back(Action::Send { chunks: chunks.collect(), to, pace });
        }
    }

    pub(crate) fn handle_sent(&mut self, now: Instant, chunk: ChunkId, to: NodeId, sent: SendOutcome) {
        let bytes = match sent {
            SendOutcome::Stored(bytes) => bytes,
            SendOutcome::NotHere => {
                self.repair_queue.remove(chunk, to);
                return;
            }
            SendOutcome::NoRoom => {
                self.rounds.lacked_room = true;
                return self.repair_queue.refused(chunk, to);
            }
            SendOutcome::Failed => return self.repair_queue.failed(now, chunk, to),
        };
        self.repair_queue.copied(chunk, to);
        self.refill.copied(chunk, to);
        self.rounds.progress();
        self.repaired.0 += 1;
        self.repaired.1 += bytes;
        self.rate.add(now, bytes);
        if bytes > 0 {
            self.rounds.filled.insert(to);
            self.events.push_back(Event::Moved { chunk, to, bytes });
        }
    }
}
