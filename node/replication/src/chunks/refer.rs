//! References to chunks that are where they belong already: a thousand at a time, and no byte of them is read.
//!
//! In a cluster that has been coded, a chunk may be stored in any form. The forms are tried one after another, the cluster's
//! present one first. Conversion carries a reference over, because a piece is released only after its successors have it.
//! If no form is complete enough, k shards will do ([`reference`](mod@reference)).

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use kepler_api::Durability;
use kepler_chunks::coding::placement::{Outcome, Placement, Transmit};
use kepler_chunks::coding::{is_codable, reference};
use kepler_chunks::quorum;
use kepler_chunks::quorum::Config;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme, Shard};
use kepler_types::version::Dot;
use kepler_types::view::State;

use super::{Chunks, Placed};
use crate::Handles;

/// The references of one write to a batch of chunks.
struct Referring<'a> {
    chunks: &'a Chunks,
    dot: Dot,
    durability: Durability,
    /// Nodes that did not answer, and are not waited for a second time.
    silent: BTreeSet<NodeId>,
}

impl Chunks {
    /// Adds a reference to each of these leaves, which come with their sizes. Returns where each is then; `None` if too few
    /// owners hold it, answered or have verified it lately: place it.
    pub async fn refer(
        &self,
        leaves: &[(ChunkId, usize)],
        dot: Dot,
        durability: Durability,
    ) -> Vec<Option<Placed>> {
        let mut forms = vec![Redundancy::Copies];
        if let Some(present) = self.redundancy() {
            forms.extend(Scheme::ALL.map(Redundancy::Coded));
            // For `fast`, a copy on this node is enough.
            let first = if durability == Durability::Fast { Redundancy::Copies } else { present };
            forms.sort_by_key(|form| (*form != first, *form != present));
        }
        let mut referring = Referring { chunks: self, dot, durability, silent: BTreeSet::new() };
        let mut referred: Vec<Option<Placed>> = vec![None; leaves.len()];
        let incomplete = forms.iter().filter(|form| form.scheme().is_some()).map(|form| (*form, false));
        let attempts: Vec<(Redundancy, bool)> =
            forms.iter().map(|form| (*form, true)).chain(incomplete).collect();
        for (form, is_complete) in attempts {
            let may_have =
                |(id, size): (ChunkId, usize)| form.scheme().is_none() || is_codable(&id, size as u64);
            let open: Vec<usize> =
                (0..leaves.len()).filter(|at| referred[*at].is_none() && may_have(leaves[*at])).collect();
            if open.is_empty() {
                continue;
            }
            let ids: Vec<ChunkId> = open.iter().map(|at| leaves[*at].0).collect();
            let found = match form {
                Redundancy::Copies => referring.copies(&ids).await,
                Redundancy::Coded(scheme) if is_complete => referring.shards(&ids, scheme).await,
                Redundancy::Coded(scheme) => referring.remaining_shards(&ids, scheme).await,
            };
            open.into_iter().zip(found).for_each(|(at, placed)| referred[at] = placed);
        }
        referred
    }

    /// Runs the first step of new placements under one scheme, with one request to each owner for all of them. The `skipped`
    /// nodes count as failed. Returns those that were asked and did not answer.
    pub(super) async fn refer_placements(
        &self,
        placements: &mut [Placement],
        dot: Dot,
        skipped: &BTreeSet<NodeId>,
    ) -> Vec<NodeId> {
        let Some(scheme) = placements.first().map(Placement::scheme) else { return Vec::new() };
        let mut asked: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (at, placement) in placements.iter_mut().enumerate() {
            while let Some((owner, Transmit::Refer)) = placement.poll_transmit() {
                asked.entry(owner).or_default().push(at);
            }
        }
        let asking = asked.into_iter().map(|(node, places)| {
            let ids: Vec<ChunkId> = places.iter().map(|at| placements[*at].chunk()).collect();
            async move {
                let referred = if skipped.contains(&node) {
                    None
                } else {
                    self.refer_shards_at(node, ids, scheme, dot).await
                };
                (node, places, referred)
            }
        });
        let answers = join_all(asking).await;
        let (now, mut silent) = (self.handles.swarm.links().now(), Vec::new());
        for (node, places, referred) in answers {
            silent.extend((referred.is_none() && !skipped.contains(&node)).then_some(node));
            let mut referred = referred.unwrap_or_default().into_iter();
            for at in places {
                match referred.next() {
                    Some(shards) => placements[at].handle_referred(now, node, &shards),
                    None => placements[at].handle_failure(now, node),
                }
            }
        }
        silent
    }

    /// Adds a reference to the shards of `scheme` on one node, which may be this one. `None` if that failed.
    pub(super) async fn refer_shards_at(
        &self,
        node: NodeId,
        ids: Vec<ChunkId>,
        scheme: Scheme,
        dot: Dot,
    ) -> Option<Vec<Vec<Shard>>> {
        let Handles { me, store, swarm, .. } = &self.handles;
        match node == *me {
            true => store.chunks().refer_shards(ids, scheme, dot).await.ok(),
            false => swarm.refer_shards(node, ids, scheme, dot).await.ok(),
        }
    }
}

impl Referring<'_> {
    /// A chunk counts if all its owners have it, or for `fast` this node.
    async fn copies(&mut self, ids: &[ChunkId]) -> Vec<Option<Placed>> {
        let Self { chunks, dot, durability, .. } = *self;
        let Handles { me, store, swarm, .. } = &chunks.handles;
        let roster_status = chunks.handles.roster_status.borrow().clone();
        let Some(roster) = roster_status.roster() else { return vec![None; ids.len()] };
        let view = chunks.view();
        let wanted = Config::of(durability, roster, &view).wanted;
        let mut asked: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        let mut referred = Vec::with_capacity(ids.len());
        for (at, id) in ids.iter().enumerate() {
            let owners = roster_status.owners(id.key());
            let mut targets = match durability {
                Durability::Fast => vec![*me],
                Durability::Quorum | Durability::All => quorum::candidates(&view, id.key(), wanted, &owners),
            };
            targets.truncate(wanted);
            targets.iter().for_each(|target| asked.entry(*target).or_default().push(at));
            let owed = owners.into_iter().filter(|owner| !targets.contains(owner)).collect();
            referred.push(Some(Placed { id: *id, acked: targets, scheme: None, owed, progressed: None }));
        }
        let asking = asked.into_iter().map(async |(node, places)| {
            let ids = places.iter().map(|at| ids[*at]).collect();
            let known = match node == *me {
                _ if self.silent.contains(&node) => None,
                true => store.chunks().refer_known(ids, dot).await.ok(),
                false => {
                    let level = view.member(&node).map_or(0, |member| member.metadata.level);
                    swarm.refer(node, level, ids, dot).await.ok()
                }
            };
            (node, places, known)
        });
        let answers = join_all(asking).await;
        for (node, places, known) in answers {
            self.silent.extend(known.is_none().then_some(node));
            let known = known.unwrap_or_default();
            for (at, place) in places.into_iter().enumerate() {
                if known.get(at) != Some(&true) {
                    referred[place] = None;
                }
            }
        }
        referred
    }

    /// A chunk counts if its [`Placement`] ends as a hit. Suspects are not asked, because nothing here would end the wait soon.
    async fn shards(&mut self, ids: &[ChunkId], scheme: Scheme) -> Vec<Option<Placed>> {
        let Self { chunks, dot, durability, .. } = *self;
        let (view, now) = (chunks.view(), chunks.handles.swarm.links().now());
        let begin = |id: &ChunkId| Placement::with_scheme(now, chunks.me(), *id, scheme, durability, &view);
        let Some(mut placements) = ids.iter().map(begin).collect::<Option<Vec<Placement>>>() else {
            return vec![None; ids.len()];
        };
        let suspects = view.members().filter(|member| member.state == State::Suspect).map(|member| member.id);
        let skipped: BTreeSet<NodeId> = suspects.chain(self.silent.iter().copied()).collect();
        self.silent.extend(chunks.refer_placements(&mut placements, dot, &skipped).await);
        let placed = |placement: &Placement| match placement.outcome()? {
            Outcome::Coded(holders) => Some(chunks.note_coded(placement.chunk(), scheme, holders)),
            Outcome::Copies => None,
        };
        placements.iter().map(placed).collect()
    }

    /// A chunk counts if k of its shards take the reference, on whichever members they are.
    async fn remaining_shards(&mut self, ids: &[ChunkId], scheme: Scheme) -> Vec<Option<Placed>> {
        let Self { chunks, dot, durability, .. } = *self;
        let copies = chunks.handles.roster_status.borrow().roster().map_or(1, |roster| roster.copies());
        let view = chunks.view();
        let mut asked: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (at, id) in ids.iter().enumerate() {
            let candidates = reference::candidates(&view, id, scheme, copies, durability);
            for node in candidates.into_iter().filter(|node| !self.silent.contains(node)) {
                asked.entry(node).or_default().push(at);
            }
        }
        let asking = asked.into_iter().map(async |(node, places)| {
            let ids = places.iter().map(|at| ids[*at]).collect();
            (node, places, chunks.refer_shards_at(node, ids, scheme, dot).await)
        });
        let mut referred = vec![Vec::new(); ids.len()];
        for (node, places, shards) in join_all(asking).await {
            self.silent.extend(shards.is_none().then_some(node));
            for (at, shards) in places.into_iter().zip(shards.unwrap_or_default()) {
                referred[at].push((node, shards));
            }
        }
        let placed = |(id, referred): (&ChunkId, Vec<_>)| {
            Some(chunks.note_coded(*id, scheme, &reference::holders(*id, scheme, &referred)?))
        };
        ids.iter().zip(referred).map(placed).collect()
    }
}
