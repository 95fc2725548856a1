//! Keeps this node's measurements and events of the last hour, in memory.

use std::sync::Arc;

use kepler_api::recent::{Counts, Happened, Recent};
use kepler_api::wire::{MAX_EVENT_BYTES, Told};
use kepler_api::{Event, wire};
use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::{Handles, replicator};
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;
use tokio::sync::broadcast;

/// The last hour of this node.
pub struct RecentActivity {
    handles: Handles,
    replicator: replicator::Handle,
    recent: Mutex<Recent>,
}

impl RecentActivity {
    pub(crate) fn new(handles: &Handles, replicator: replicator::Handle) -> Self {
        Self { handles: handles.clone(), replicator, recent: Mutex::default() }
    }

    /// The worker that keeps the record. It subscribes to events at once.
    pub(crate) fn worker(self: Arc<Self>) -> impl Worker {
        Recorder { events: self.handles.events.subscribe(), activity: self }
    }

    async fn measure(&self) {
        let Handles { metrics, store, .. } = &self.handles;
        let healing = self.replicator.health().await.map(|report| report.health);
        let counts = Counts {
            received: metrics.http.bytes_in.get(),
            sent: metrics.http.content_out.get(),
            queue: u64::try_from(metrics.queue.depth.get()).unwrap_or(0),
            under_replicated: healing.as_ref().map_or(0, |h| h.under_replicated),
            moving: healing.as_ref().map_or(0, |h| h.moving),
        };
        self.recent.lock().handle_counts(store.now(), wall_clock(), counts);
    }

    /// The record of the last `millis`, with as many of the latest events as fit an answer.
    pub(crate) fn last(&self, millis: u64) -> wire::Recent {
        let since = UnixMillis(wall_clock().0.saturating_sub(millis));
        let (samples, events, bursts) = {
            let recent = self.recent.lock();
            (
                recent.samples(since),
                recent.events(since).into_iter().cloned().collect::<Vec<_>>(),
                recent.bursts(since),
            )
        };
        let mut room = MAX_EVENT_BYTES;
        let told = events.into_iter().rev().map_while(|Happened { at, number, event }| {
            let event = serde_json::to_string(&event).expect("an event is text and numbers");
            room = room.checked_sub(event.len())?;
            Some(Told { at, number, event })
        });
        let mut events: Vec<Told> = told.collect();
        events.reverse();
        wire::Recent { samples, events, bursts }
    }
}

/// Takes a sample in each step, and records events in between.
struct Recorder {
    activity: Arc<RecentActivity>,
    events: broadcast::Receiver<Event>,
}

impl Worker for Recorder {
    fn spec(&self) -> Spec {
        Spec::new("recent", "records the measurements and events of the last hour")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        self.activity.measure().await;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        let RecentActivity { handles, recent, .. } = &*self.activity;
        let due = recent.lock().poll_timeout();
        let mut sample_due = std::pin::pin!(tokio::time::sleep(due.since(handles.store.now())));
        loop {
            tokio::select! {
                () = &mut sample_due => return,
                // Events that came too fast are missing from the record. `handles` keeps the channel open.
                event = self.events.recv() => if let Ok(event) = event {
                    recent.lock().handle_event(wall_clock(), event);
                },
            }
        }
    }
}
