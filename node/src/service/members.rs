//! The members as this node sees them, what they are asked for people, and what this node answers them.
//!
//! Each question goes to the members over the swarm and is answered there by [`Service::answer`],
//! which looks at its own node alone. Nobody asks another node's HTTP. Who does not answer in time is
//! said to be silent: what is told is never complete by assumption.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use kepler_protocol::api;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::recent::{Counts, Happened};
use kepler_protocol::space;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::view::{Member, State, View};
use kepler_protocol::wire::Load;
use kepler_protocol::wire::operations::{
    self, Answer, Checked, Copied, CopyState, MAX_CHUNKS, MAX_DETAIL_BYTES, MAX_EVENT_BYTES, Page, Question,
    Told,
};
use tokio::sync::broadcast::error::RecvError;

use super::Service;
use crate::clock::wall_clock;
use crate::replication::RosterStatus;
use crate::store::ReadError;
use crate::swarm;
use crate::telemetry::Metrics;

/// How long gossip has to say whom it heard; it answers within moments.
const HEARD_WITHIN: Duration = Duration::from_millis(500);

/// How long a member has for an answer about itself.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// Members asked at once.
pub(super) const ASKED_AT_ONCE: usize = 64;

/// The most members asked about the past: it is told for people, and each has an hour to tell.
const MOST_ASKED: usize = 64;

/// How long a node hashes for one page.
const PAGE_FOR: Duration = Duration::from_secs(2);

/// Chunks hashed between two looks at the clock.
const STEP: usize = 8;

/// What was last heard from a member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Heard {
    /// What it last reported about its disk.
    load: Load,
    /// By this node's wall clock; for display.
    at: Option<UnixMillis>,
}

impl Service {
    /// What this node does about its own chunks. `None` once it stops.
    pub(super) async fn own_health(&self) -> Option<api::NodeHealth> {
        let mut health = self.healer.health().await?;
        if let Ok(queue) = self.store.queue_status().await {
            health.queue_depth = queue.depth;
            health.queue_oldest_secs = queue.oldest.map(|oldest| oldest.as_secs());
        }
        health.host = Some(self.own_host());
        health.slow_commit_ms =
            self.store.meters().commit_times.lock().slow().map(|took| took.as_millis() as u64);
        let view = self.chunks.view();
        health.relays =
            view.member(&self.me).into_iter().flat_map(|me| view.relays_of(me)).map(|m| m.id).collect();
        Some(health)
    }

    /// Answers a member that asks, or this node itself. `None` where it cannot.
    pub async fn answer(&self, question: Question) -> Option<Answer> {
        let done = |done: Option<()>| match done {
            Some(()) => Answer::Accepted,
            None => refused("this node is shutting down"),
        };
        match question {
            Question::Health => {
                let health = self.own_health().await?;
                Some(Answer::Health(Box::new(api::NodeHealth { node: self.me, ..health })))
            }
            Question::Scrub(action) => Some(done(self.healer.scrub(action).await)),
            Question::Repair(action, cap) => {
                if let Some(cap) = cap {
                    self.swarm.throttle().set_cap(cap);
                }
                Some(done(self.healer.repair(action).await))
            }
            Question::Verified(ids) if ids.len() > MAX_CHUNKS => Some(refused("too many chunks at once")),
            Question::Verified(ids) => {
                let held = self.store.held(ids).await.ok()?;
                let copies = held.into_iter().map(|held| Copied {
                    held: held.is_some(),
                    verified_at: held.and_then(|held| held.verified_at),
                });
                Some(Answer::Verified(copies.collect()))
            }
            Question::Replaced(name) => Some(Answer::Replaced(self.store.replaced(&name).await.ok()?)),
            Question::Recent(millis) => Some(Answer::Recent(self.remembered_since(millis))),
            Question::Verify(after) => {
                let _turn = self.hashing.acquire().await.ok()?;
                self.hash_page(after).await.map(Answer::Page)
            }
        }
    }

    /// Hashes the next chunks on this disk after `after`, by id, for a while. What is bad is mended like anything that the
    /// scrub finds. `None` where the database fails.
    async fn hash_page(&self, mut after: Option<ChunkId>) -> Option<Page> {
        let (mut chunks, begun) = (Vec::<Checked>::new(), Instant::now());
        loop {
            let step = self.store.chunks_after(after, STEP).await.ok()?;
            // A step whose chunks were all deleted since it was listed ends the page as if there were no more.
            let mut last = true;
            for (id, held) in step {
                let state = match self.store.read(id).await {
                    Ok(_) => CopyState::Intact,
                    Err(ReadError::Database(_)) => return None,
                    // It may have been deleted since the page was read.
                    Err(_) if self.store.held(vec![id]).await.ok()?.first().is_none_or(Option::is_none) => {
                        continue;
                    }
                    Err(ReadError::Missing(_)) => CopyState::FileMissing,
                    Err(ReadError::Corrupt(_)) => CopyState::Rotten,
                    Err(ReadError::Io { .. }) => CopyState::Unreadable,
                };
                if state != CopyState::Intact {
                    self.healer.report_bad(id).await;
                }
                (last, after) = (false, Some(id));
                chunks.push(Checked { id, bytes: held.size, state, unneeded: None, in_doubt: None });
            }
            if last || chunks.len() + STEP > MAX_CHUNKS || begun.elapsed() >= PAGE_FOR {
                let kept = self
                    .store
                    .kept_references(chunks.iter().map(|checked| checked.id).collect())
                    .await
                    .ok()?;
                for (checked, kept) in chunks.iter_mut().zip(kept) {
                    let (needed, in_doubt) = match checked.state {
                        CopyState::Intact => {
                            kept.map_or((false, false), |kept| (!kept.dots.is_empty(), kept.recovered))
                        }
                        // One that was set aside has no row any more.
                        _ => (self.store.is_lost(checked.id).await.ok()?, false),
                    };
                    checked.in_doubt = (in_doubt && !needed).then_some(true);
                    checked.unneeded = (!in_doubt && !needed).then_some(true);
                }
                let total = self.store.usage().await.map_or(0, |usage| usage.chunks);
                return Some(Page { chunks, last, total });
            }
        }
    }

    /// When the members last hashed their copies of these chunks, by member, in the order asked; a
    /// member that does not answer is absent. At most [`MAX_CHUNKS`] chunks.
    pub(super) async fn verified(&self, ids: &[ChunkId]) -> BTreeMap<NodeId, Vec<Copied>> {
        let answers = self.ask(self.reachable(), &Question::Verified(ids.to_vec())).await;
        let answers = answers.into_iter().filter_map(|(node, answer)| match answer {
            Some(Answer::Verified(copies)) if copies.len() == ids.len() => Some((node, copies)),
            _ => None,
        });
        answers.collect()
    }

    /// Asks one member, which may be this node itself.
    pub(super) async fn ask_one(
        &self,
        node: NodeId,
        question: &Question,
        within: Duration,
    ) -> Option<Answer> {
        if node == self.me {
            return tokio::time::timeout(within, self.answer(question.clone())).await.ok()?;
        }
        let body = minicbor::to_vec(question).expect("a question of ours encodes");
        let service = swarm::Service::Operations;
        let answer = self.swarm.call(node, service, body.into(), within).await.ok()?;
        minicbor::decode(&answer).ok()
    }

    /// This node and others that can be asked, at most [`MOST_ASKED`]; and those that cannot.
    pub(super) fn some(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let view = self.chunks.view();
        let here = |m: &&Member| m.state.is_reachable() || m.id == self.me;
        let (here, away): (Vec<_>, Vec<_>) =
            view.members().filter(|m| m.state != State::Left).partition(here);
        let others = here.into_iter().map(|m| m.id);
        let asked = [self.me].into_iter().chain(others).take(MOST_ASKED).collect();
        (asked, away.into_iter().map(|m| m.id).collect())
    }

    /// This node and all others that can be asked.
    pub(super) fn reachable(&self) -> BTreeSet<NodeId> {
        let view = self.chunks.view();
        view.members().filter(|m| m.state.is_reachable()).map(|m| m.id).chain([self.me]).collect()
    }

    pub(super) async fn ask(
        &self,
        nodes: BTreeSet<NodeId>,
        question: &Question,
    ) -> BTreeMap<NodeId, Option<Answer>> {
        futures::stream::iter(nodes)
            .map(|node| async move { (node, self.ask_one(node, question, ANSWER_WITHIN).await) })
            .buffer_unordered(ASKED_AT_ONCE)
            .collect()
            .await
    }

    /// Gives this node, or with `all` every member, a word to follow.
    pub(super) async fn tell(&self, all: bool, word: &Question) -> api::Accepted {
        let nodes = if all { self.reachable() } else { [self.me].into() };
        let answers = self.ask(nodes, word).await.into_iter().map(|(node, answer)| {
            let detail = match answer {
                Some(Answer::Accepted) => None,
                Some(Answer::Refused(why)) => Some(why),
                _ => Some("it did not respond: try again".to_owned()),
            };
            api::Answered { node, accepted: detail.is_none(), detail }
        });
        api::Accepted { nodes: answers.collect() }
    }

    /// Notes that a member was heard from just now.
    pub fn heard_from(&self, node: NodeId, load: Option<Load>) {
        let mut heard = self.heard.lock();
        let entry = heard.entry(node).or_default();
        entry.at = Some(wall_clock());
        entry.load = load.unwrap_or(entry.load);
    }

    /// Forgets what was heard from nodes that are no members any more.
    pub fn forget_strangers(&self, view: &View) {
        let mut heard = self.heard.lock();
        heard.retain(|node, _| view.member(node).is_some());
    }

    /// The members, and how their roster is.
    pub(super) async fn members(&self) -> api::Cluster {
        // How long ago each member's last datagram came; nothing where gossip does not say so at once.
        let lately = tokio::time::timeout(HEARD_WITHIN, self.gossip.heard()).await;
        let lately = lately.ok().and_then(Result::ok).unwrap_or_default();
        let roster_status = &*self.roster_status.borrow();
        let view = self.chunks.view();
        let links = self.swarm.links().all();
        let heard = self.heard.lock();
        let paths = self.swarm.paths().links();
        let now = wall_clock();
        let members = view.members().map(|member| {
            let heard = heard.get(&member.id).copied().unwrap_or_default();
            let datagram =
                lately.get(&member.id).map(|ago| UnixMillis(now.0.saturating_sub(ago.as_millis() as u64)));
            let last_seen = if member.id == self.me { Some(now) } else { heard.at.max(datagram) };
            api::MemberInfo {
                id: member.id,
                status: member.state,
                incarnation: member.incarnation,
                addr: member.metadata.addr.to_string(),
                gossip_port: member.metadata.gossip_port,
                transfer_port: member.metadata.transfer_port,
                http_port: member.metadata.http_port,
                zone: member.metadata.zone.clone(),
                capacity: member.metadata.capacity,
                used: heard.load.used,
                version: member.metadata.version.clone(),
                share: view.ring().share(&member.id),
                last_seen,
                link: links.get(&member.id).filter(|_| member.state.is_reachable()).map(api::LinkInfo::from),
                host: member.metadata.host.clone(),
                path: paths.get(&member.id).copied(),
                relays: view.relays_of(member).map(|relay| relay.id).collect(),
            }
        });
        let roster = roster_status.roster().map(|roster| api::RosterInfo {
            number: roster.number,
            members: roster.members.keys().copied().collect(),
            replication_factor: u16::from(roster.constants.replication_factor),
            forget_after_secs: self.forget_after.as_secs(),
            level: roster.level(&view),
            cluster_id: Some(roster.constants.cluster),
        });
        let load_of = |node: &NodeId| heard.get(node).map(|heard| heard.load).unwrap_or_default();
        let loads = view.members().filter(|member| member.state.is_on_ring()).map(|member| {
            let load = load_of(&member.id);
            // A member that has not reported its room, or is too old to, is assumed to have no more than this node.
            let offered = member.metadata.capacity.saturating_sub(load.used);
            Load { room: load.room.or(Some(offered.min(load_of(&self.me).room.unwrap_or(offered)))), ..load }
        });
        let space = roster_status
            .replicas()
            .and_then(|(replicas, _)| space::of(&loads.collect::<Vec<_>>(), replicas));
        api::Cluster { members: members.collect(), ring: ring_info(&view, roster_status), roster, space }
    }

    /// What is remembered of the last `millis`. Of events that are too many for an answer the latest.
    fn remembered_since(&self, millis: u64) -> operations::Recent {
        let since = UnixMillis(wall_clock().0.saturating_sub(millis));
        let (samples, events) = {
            let recent = self.recent.lock();
            (recent.samples(since), recent.events(since).into_iter().cloned().collect::<Vec<_>>())
        };
        let mut room = MAX_EVENT_BYTES;
        let told = events.into_iter().rev().map_while(|Happened { at, number, event }| {
            let event = serde_json::to_string(&event).expect("an event is text and numbers");
            room = room.checked_sub(event.len())?;
            Some(Told { at, number, event })
        });
        let mut events: Vec<Told> = told.collect();
        events.reverse();
        operations::Recent { samples, events }
    }

    /// Remembers from now on what happens, and what the node does about its chunks, until it stops.
    pub fn remember(&self, metrics: Arc<Metrics>) -> impl Future<Output = ()> + Send + use<> {
        let (service, mut events) = (self.clone(), self.events.subscribe());
        async move {
            loop {
                let due = service.recent.lock().poll_timeout();
                tokio::select! {
                    () = service.tasks.stop().cancelled() => return,
                    () = tokio::time::sleep(due.since(service.store.now())) => service.measure(&metrics).await,
                    event = events.recv() => match event {
                        Ok(event) => service.recent.lock().handle_event(wall_clock(), event),
                        // What came too fast is missing from the log.
                        Err(RecvError::Lagged(_)) => {}
                        Err(RecvError::Closed) => return,
                    },
                }
            }
        }
    }

    async fn measure(&self, metrics: &Metrics) {
        let healing = self.healer.health();
        let Some(healing) = self.tasks.stop().run_until_cancelled(healing).await else { return };
        let counts = Counts {
            received: metrics.http.bytes_in.get(),
            sent: metrics.http.content_out.get(),
            queue: u64::try_from(metrics.queue.depth.get()).unwrap_or(0),
            under_replicated: healing.as_ref().map_or(0, |h| h.under_replicated),
            moving: healing.as_ref().map_or(0, |h| h.moving),
        };
        self.recent.lock().handle_counts(self.store.now(), wall_clock(), counts);
    }
}

fn refused(why: &str) -> Answer {
    Answer::Refused(why[..why.floor_char_boundary(MAX_DETAIL_BYTES)].to_owned())
}

pub(super) fn ring_info(view: &View, roster_status: &RosterStatus) -> api::RingInfo {
    let version = match roster_status.roster() {
        None => "kepler-ring-v1".to_owned(),
        Some(roster) => format!(
            "kepler-ring-v1/{}/{}",
            roster.constants.reference_capacity, roster.constants.replication_factor
        ),
    };
    api::RingInfo { version, digest: hex::encode(view.ring().digest()) }
}
