//! Gives back the room of a refused write or an aborted upload at once, on all members.
//!
//! This is only a shortcut. Garbage collection finds whatever it misses, such as the pieces on a member that is off.

mod recent;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use kepler_api::wire::Question;
use kepler_chunks::replicator::rules;
use kepler_net::swarm::Service;
use kepler_records::multipart::UploadId;
use kepler_replication::Handles;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use kepler_types::wire::Message as _;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tracing::{debug, warn};

use self::recent::RecentWrites;

/// How long a client waits for the room. The members go on after that.
const FREED_WITHIN: Duration = Duration::from_secs(2);

/// The pauses before the request is repeated. Pieces may still have been arriving, or a member had not seen the abort.
const REPEAT_AFTER: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];

/// The most requests that wait to be repeated. Further ones are sent once.
const MAX_REPEATED: usize = 256;

/// Both sides of a [`Question::Discard`].
pub struct Discards {
    handles: Handles,
    repeated: Semaphore,
    recent: Mutex<RecentWrites>,
}

impl Discards {
    pub(crate) fn new(handles: &Handles) -> Self {
        Self { handles: handles.clone(), repeated: Semaphore::new(MAX_REPEATED), recent: Mutex::default() }
    }

    /// Notes a write whose body has ended early. Its pieces stay for a retry, until the next discard.
    pub(crate) fn note_interrupted(&self, dot: Dot) {
        self.recent.lock().insert(dot, None);
    }

    /// Notes a part that is sent again. A completion may still use it.
    pub(crate) fn note_replaced_part(&self, upload: UploadId, dot: Dot) {
        self.recent.lock().insert(dot, Some(upload));
    }

    /// Discards the `parts` of an aborted upload, and those that they have replaced.
    pub(crate) async fn discard_parts(self: &Arc<Self>, upload: UploadId, mut parts: BTreeSet<Dot>) {
        parts.extend(self.recent.lock().of(Some(upload)));
        self.discard(parts).await;
    }

    /// Has all reachable members discard the pieces of these writes. It must be certain that no file comes of them.
    pub(crate) async fn discard(self: &Arc<Self>, mut abandoned: BTreeSet<Dot>) {
        abandoned.extend(self.recent.lock().of(None));
        let this = self.clone();
        let (done, is_done) = oneshot::channel::<()>();
        let discarding = async move {
            this.ask_all(&abandoned).await;
            drop(done);
            let Ok(_turn) = this.repeated.try_acquire() else { return };
            for pause in REPEAT_AFTER {
                tokio::time::sleep(pause).await;
                this.ask_all(&abandoned).await;
            }
        };
        let tasks = &self.handles.tasks;
        tasks.spawn(tasks.stop().clone().run_until_cancelled_owned(discarding));
        let _ = tokio::time::timeout(FREED_WITHIN, is_done).await;
    }

    async fn ask_all(&self, abandoned: &BTreeSet<Dot>) {
        let Handles { me, swarm, view, .. } = &self.handles;
        let body = &Bytes::from(Question::Discard(abandoned.clone()).to_bytes());
        let view = view.borrow().clone();
        let peers = view.members().filter(|member| member.id != *me && member.state.is_reachable());
        let peers: Vec<NodeId> = peers.map(|member| member.id).collect();
        let asking = peers.into_iter().map(|peer| async move {
            if let Err(error) = swarm.call(peer, Service::Operations, body.clone(), FREED_WITHIN).await {
                debug!(%peer, %error, "a peer has not confirmed that it discarded an abandoned write");
            }
        });
        tokio::join!(self.answer(abandoned.clone()), join_all(asking));
    }

    /// Discards the pieces on this node, and returns their bytes.
    pub(crate) async fn answer(&self, mut abandoned: BTreeSet<Dot>) -> u64 {
        {
            let mut recent = self.recent.lock();
            let earlier = recent.of(None);
            abandoned.difference(&earlier).for_each(|dot| recent.insert(*dot, None));
            abandoned.extend(earlier);
        }
        let Handles { store, view, roster_status, .. } = &self.handles;
        let view = view.borrow().clone();
        let breaker = roster_status.borrow().roster().is_none_or(|roster| rules::breaker(roster, &view));
        store.release().discard(abandoned, breaker).await.unwrap_or_else(|error| {
            warn!(%error, "left the chunks of an abandoned write to garbage collection");
            0
        })
    }
}
