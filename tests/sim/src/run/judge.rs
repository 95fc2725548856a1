//! Judges each step as it is made: acknowledgements by what is durable at that moment, deletions by what
//! is left.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::Refusal;
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use kepler_types::version::Version;

use super::Run;
use crate::client::shared_of;
use crate::invariants::Invariant;
use crate::network::Place;
use crate::process::{Answer, Deleted, Durable, Process};

/// How long a promise may be acted upon: what its giver lost since is not the holder's fault.
const PROMISE_VALID: Duration = Duration::from_secs(60);

impl<P: Process> Run<P> {
    /// Whether a client was told that a majority has this version.
    pub(super) fn is_promised(&self, version: &Version) -> bool {
        self.clients.acknowledged.iter().any(|(_, acknowledged, durability)| {
            acknowledged.dot == version.dot && *durability != Durability::Fast
        })
    }

    /// A node decided to delete a copy. Either nothing needs it, or N others have theirs, or what is left survives as many
    /// losses as the weakest scheme of the run, with its references. A node that leaves may instead have moved a shard to
    /// another node, if that costs no margin.
    fn deleted(&mut self, place: Place, deleted: &Deleted) {
        // Where who leaves does not drain, its disk is not looked at.
        if !self.plan.options.heal && self.harm.leaving.contains_key(&place) {
            return;
        }
        let Deleted { chunk, dots, collected, replicas } = deleted;
        self.deleted[usize::from(*collected)] += 1;
        let now = self.world.now();
        let nodes = &self.world.nodes;
        let recently = Instant::ZERO + now.since(Instant::ZERO).saturating_sub(PROMISE_VALID);
        let lost = |at: Place| at != place && self.harm.lost.get(&at).is_some_and(|when| *when >= recently);
        let mut others = self.pieces(chunk, Some(recently));
        others.retain(|held| *held != (place, *chunk));
        let (left, needed) = (self.strength(&others, lost), self.weakest(*replicas));
        let id = nodes[place].id;
        let needs = |version: &&Version| {
            version.content.as_ref().is_some_and(|c| [c.root, shared_of(&c.root)].contains(&chunk.whole()))
                && (!self.ledger.superseded.contains(&version.dot)
                    || self.is_history(version)
                    || self.is_retained(&version.dot))
        };
        let mut broken = Vec::new();
        let is_leaving = nodes[place].process.as_ref().is_some_and(P::is_leaving);
        let is_moved = |pieces: &[(Place, ChunkId)]| {
            let is_no_weaker = |heir: usize| {
                let mut before = pieces.to_vec();
                before[heir].0 = place;
                self.strength(pieces, |_| false) >= self.strength(&before, |_| false)
            };
            let mut heirs = (0..pieces.len()).filter(|at| pieces[*at].1 == *chunk);
            is_leaving && chunk.shard().is_some() && heirs.any(is_no_weaker)
        };
        if !collected && left < needed && !is_moved(&others) {
            broken.push((
                Invariant::ReleaseKeepsRedundancy,
                format!("{id} released {chunk} and left only {others:?}"),
            ));
        }
        for version in self.ledger.stored.values().filter(needs) {
            let dot = version.dot;
            // Nobody knew it when its database was dropped, or it was written without one that a roster binds, and no
            // other member has heard of it: it counts as lost, and what it refers to with it.
            let is_lost = self.rosters.dropped.contains(&dot) || self.is_unheard_of(version);
            if is_lost && !self.is_promised(version) {
                continue;
            }
            let refers = |(at, piece): &(Place, ChunkId)| nodes[*at].durable.references(piece).contains(&dot);
            let referred: Vec<_> = others.iter().copied().filter(refers).collect();
            let referring = self.strength(&referred, lost);
            if *collected && dots.contains(&dot) {
                broken.push((
                    Invariant::NeededChunksStay,
                    format!("{id} collected {chunk}, which {dot} needs"),
                ));
            } else if *collected && self.is_promised(version) && !self.plan.options.budget.crowd {
                // (Where all but a few leave at once, one copy may be all there is for a while.)
                // One that lost what it had may have been one of the majority.
                let majority = self.plan.options.fewest_copies(*replicas) / 2 + 1;
                if left + self.harm.lost.len() + self.times_rotted(chunk) < majority {
                    broken.push((
                        Invariant::NeededChunksStay,
                        format!("{id} collected {chunk} and left {others:?}, for {dot}"),
                    ));
                }
            } else if !collected && dots.contains(&dot) && referring < needed && !is_moved(&referred) {
                broken.push((
                    Invariant::NeededChunksStay,
                    format!("{id} released {chunk} and left {dot} to {referring}"),
                ));
            }
        }
        let uploads = nodes.iter().filter_map(|node| node.process.as_ref()).flat_map(P::uploading);
        // Of a log that a roster dropped nobody waits for what is under way; whether it was acknowledged after
        // all is seen in the end.
        let uploads = uploads.filter(|dot| self.rosters.binds(self.place_of(dot), dot));
        if let Some(dot) = uploads.filter(|dot| *collected && dots.contains(dot)).min() {
            broken.push((
                Invariant::NeededChunksStay,
                format!("{id} collected {chunk} while it is uploaded as {dot}"),
            ));
        }
        for (invariant, detail) in broken {
            self.ledger.violations.push(self.violation(invariant, detail));
        }
    }

    pub(super) fn stepped(&mut self, place: Place) {
        let now = self.world.now();
        for version in self.world.nodes[place].durable.take_stored() {
            if !self.ledger.stored.contains_key(&version.dot) {
                self.check_requested(&version);
                self.crash_after_write(place, &version);
                self.crash_before_vote(place, &version.dot);
            }
            self.ledger.stored(self.plan.options.seed, now, version);
        }
        let leaving = !self.plan.options.heal && self.harm.leaving.contains_key(&place);
        for (invariant, detail) in
            self.world.nodes[place].durable.take_broken().into_iter().filter(|_| !leaving)
        {
            self.ledger.violations.push(self.violation(invariant, detail));
        }
        for deleted in self.world.nodes[place].durable.take_deleted() {
            self.deleted(place, &deleted);
        }
        if let Some(process) = &self.world.nodes[place].process {
            if process.is_leaving() {
                self.harm.leavers.insert(place);
            } else if self.harm.leavers.remove(&place) {
                self.harm.stayed += 1;
            }
        }
        if let Some(process) = &self.world.nodes[place].process
            && let Some(number) = process.roster()
        {
            self.rosters.held(place, number, now);
            if number > self.rosters.number {
                let databases = process.databases();
                self.adopted(number, databases, process.redundancy(), process.copies());
            }
        }
    }

    pub(super) fn answered(&mut self, operation: u64, place: Place, answer: &Answer, decided: Instant) {
        self.world.trace.mix(operation);
        self.clients.answered(operation, answer, self.world.now());
        self.move_on(operation, place, answer);
        if let Answer::Refused(Refusal::PreconditionFailed { head: Some(dot) }) = answer
            && self.ledger.stored.get(dot).is_some_and(Version::is_tombstone)
        {
            let detail =
                format!("operation {operation} was refused for the head {dot}, which is a tombstone");
            self.ledger.violations.push(self.violation(Invariant::WritesSupersedeWhatTheySaw, detail));
        }
        if let Answer::Read { lacking: Some(chunk), survivors, .. } = answer
            && self.verifying
            && survivors.iter().any(|version| self.is_promised(version))
        {
            let detail = format!("operation {operation}: nobody has {chunk}");
            self.ledger.violations.push(self.violation(Invariant::AcknowledgedWritesSurvive, detail));
        }
        let Answer::Written(version) = answer else { return };
        let Some((_, _, durability)) = self.clients.acknowledged.last() else { return };
        let Some(process) = &self.world.nodes[place].process else { return };
        let replicas = process.replicas();
        let majority_of = |replicas: usize| match durability {
            Durability::Fast => 1,
            Durability::Quorum => replicas / 2 + 1,
            Durability::All => replicas,
        };
        let mut needed = majority_of(replicas);
        // Chunks have the copies of the roster that the node held when it decided to answer.
        let fewest = self.began_with.remove(&operation).unwrap_or(usize::MAX).min(process.copies());
        let placed_for = if self.rosters.is_held_since(place, decided) {
            fewest
        } else if process.redundancy().scheme().is_some() {
            // A coded cluster survives a lost disk, however few copies it is set to.
            process.copies().max(replicas.min(2))
        } else {
            process.copies()
        };
        let needed_chunks = self.weakest(majority_of(placed_for.max(1)));
        // What was durable and is lost since the operation began had been durable all the same, and so
        // had what a node that leaves has given away since.
        let began = self.clients.began(operation);
        let lost = |place: Place| {
            let since = |when: &BTreeMap<Place, Instant>| when.get(&place).is_some_and(|at| *at >= began);
            since(&self.harm.lost) || since(&self.harm.left) || self.harm.leaving.contains_key(&place)
        };
        let count = |has: &dyn Fn(&P::Durable) -> bool| {
            let nodes = self.world.nodes.iter().enumerate();
            nodes.filter(|(place, node)| has(&node.durable) || lost(*place)).count()
        };
        let know = count(&|durable| durable.knows(version));
        let mut homes = process.homes(&version.name);
        if self.rosters.is_held_since(place, decided) {
            // The votes were counted over the one before.
            homes.pop();
            needed = needed.min(needed_chunks);
        }
        for homes in homes.iter().filter(|_| *durability != Durability::Fast) {
            let knows = |place: &&Place| self.world.nodes[**place].durable.knows(version) || lost(**place);
            let at_home = homes.iter().filter(knows).count();
            if at_home < homes.len() / 2 + 1 {
                let detail = format!(
                    "operation {operation} ({}) was acknowledged with {at_home} of its home replicas {homes:?}",
                    version.dot
                );
                self.ledger.violations.push(self.violation(Invariant::DurableWhenAcknowledged, detail));
            }
        }
        // Only a move or copy may count a holder that will add the reference by itself.
        let is_deferred = version.has_deferred_references() && self.relocations.contains(&operation);
        let chunk = version.content.as_ref().map(|c| c.root);
        let hold = chunk.map_or(needed, |root| {
            let of = |chunk: ChunkId| {
                let mut pieces = self.pieces(&chunk, Some(began));
                pieces.retain(|(at, piece)| {
                    is_deferred
                        || piece.shard().is_none()
                        || self.world.nodes[*at].durable.may_refer(piece, &version.dot)
                });
                // A move cannot know that the copy which it counts on was lost before it began.
                let is_counted = |at: Place| is_deferred && self.harm.lost.contains_key(&at);
                self.strength(&pieces, |at| lost(at) || is_counted(at))
            };
            if process.owners(&root).is_empty() { of(root) } else { of(root).min(of(shared_of(&root))) }
        });
        // While its writer stood still another write may have ended it, and its copies were collected.
        let has_ended = |durable: &P::Durable| {
            durable.knows(version) && !durable.known().iter().any(|survivor| survivor.dot == version.dot)
        };
        let is_over = || self.world.nodes.iter().any(|node| has_ended(&node.durable));
        if know < needed || hold < needed_chunks && !is_over() {
            let detail = format!(
                "operation {operation} ({}, {durability:?}) was acknowledged with {know} durable versions and \
                 {hold} durable chunks where {needed} are needed",
                version.dot
            );
            self.ledger.violations.push(self.violation(Invariant::DurableWhenAcknowledged, detail));
        }
    }
}
