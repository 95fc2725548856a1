//! Leaving: performs the actions of [`kepler_chunks::replicator::departure`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use kepler_api::{Event, Status};
use kepler_chunks::replicator::departure::{Stays, Step};
use kepler_members::replica::{Operator, OperatorRefused};
use tokio::sync::oneshot;
use tracing::{debug, info, warn};

use super::{Command, Driver};

/// The retry interval for recording that this node has left.
const RECORD_RETRY: Duration = Duration::from_secs(1);

/// The catalog refuses every leave for a moment. After this long, that is a problem.
const REFUSED_FOR_LONG: Duration = Duration::from_secs(10);

impl Driver {
    /// Handles an operator's request to leave. `answer` gets the decision, or is dropped if the leave cannot be recorded.
    pub(super) async fn handle_leave_request(
        &mut self,
        fewer_copies: bool,
        answer: oneshot::Sender<Result<(), Stays>>,
    ) {
        let view = self.handles.view.borrow().clone();
        let Some(roster) = self.handles.roster_status.borrow().roster().cloned() else { return };
        let was_leaving = self.departure.is_leaving();
        let decision = if self.handles.store.disks().has_unreadable() {
            Err(Stays::Disk)
        } else {
            self.departure.tell(self.handles.store.now(), fewer_copies, &view, &roster)
        };
        if let Err(stays) = decision {
            let _ = answer.send(Err(stays));
            return;
        }
        if !was_leaving {
            if let Err(error) = self.handles.store.cluster().set_leaving(true).await {
                self.departure.cancel();
                return warn!(%error, "could not record that this node is leaving");
            }
            self.begin_leave().await;
        }
        self.operators.push(answer);
    }

    /// Announces the leave. From now on this node owns no chunks.
    pub(super) async fn begin_leave(&mut self) {
        self.leave_refusal = None;
        info!("leaving: handing off all chunks");
        self.set_refusing();
        let _ = self.handles.gossip.leave().await;
    }

    /// Cancels the leave.
    pub(super) async fn stay(&mut self) {
        info!("leave cancelled: this node owns its share again");
        if let Err(error) = self.handles.store.cluster().set_leaving(false).await {
            // A restart would resume the leave. The operator can cancel it again.
            warn!(%error, "could not record that this node stays");
        }
        self.own_share_again().await;
    }

    async fn own_share_again(&self) {
        self.set_refusing();
        let _ = self.catalog.operate(Operator::Stay).await;
        let _ = self.handles.gossip.stay().await;
    }

    /// Suspends the leave while a disk cannot be read, and resumes it afterwards. It stays recorded meanwhile.
    async fn follow_disks(&mut self) {
        if self.handles.store.disks().has_unreadable() {
            if self.departure.suspend() {
                warn!(why = %Stays::Disk, "the leave is suspended");
                self.own_share_again().await;
            }
        } else if !self.handles.store.disks().awaits_scan() {
            let view = self.handles.view.borrow().clone();
            let Some(roster) = self.handles.roster_status.borrow().roster().cloned() else { return };
            if self.departure.retry(self.handles.store.now(), &view, &roster) {
                self.begin_leave().await;
            }
        }
    }

    /// The replicator knows only the chunks that are indexed.
    fn is_drained(&self) -> bool {
        let disks = self.handles.store.disks();
        self.machine.is_drained() && !disks.has_unreadable() && !disks.awaits_scan()
    }

    fn set_refusing(&self) {
        self.handle.refusing.store(!self.departure.takes_copies(), Ordering::Relaxed);
    }

    /// Takes the next step of a leave, if one is due.
    pub(super) async fn advance_leave(&mut self) {
        if self.departure.is_leaving() || self.departure.suspension().is_some() {
            self.follow_disks().await;
        }
        if !self.departure.is_leaving() && self.operators.is_empty() {
            return;
        }
        let roster_status = self.handles.roster_status.borrow().clone();
        let now = self.handles.store.now();
        let drained = self.is_drained();
        let view = self.handles.view.borrow().clone();
        let ready = roster_status.standing().is_ok();
        let mut decision = Ok(());
        match self.departure.look(now, drained, ready, &view, roster_status.roster().map(AsRef::as_ref)) {
            None => {}
            Some(Step::Ask) => self.ask_to_leave(),
            Some(Step::End) => self.finish_leave(),
            Some(Step::Stay(stays)) => {
                warn!(why = %stays, "the leave cannot go on: this node stays");
                self.stay().await;
                decision = Err(stays);
            }
        }
        if !self.departure.is_undecided() {
            for answer in self.operators.drain(..) {
                let _ = answer.send(decision);
            }
        }
    }

    /// Once all chunks are handed off, asks whether the other members have this node's whole catalog.
    fn ask_to_leave(&self) {
        let catalog = self.catalog.clone();
        let replicator = self.handle.clone();
        self.handles.tasks.spawn(async move {
            let may = match catalog.operate(Operator::Leave).await {
                Ok(()) => Ok(()),
                Err(Some(OperatorRefused::NotYet(reason))) => Err(reason),
                Err(Some(refused)) => Err(refused.to_string()),
                // The node stops.
                Err(None) => return,
            };
            let _ = replicator.commands.send(Command::MayLeave(may)).await;
        });
    }

    /// What holds up this node's leave, other than the handoff of its chunks.
    pub(super) fn why_leave_waits(&self) -> Option<String> {
        if let Some(why) = self.departure.suspension() {
            return Some(why.to_string());
        }
        let (since, reason) = self.leave_refusal.as_ref()?;
        let is_overdue = self.handles.store.now().since(*since) >= REFUSED_FOR_LONG;
        (self.departure.is_leaving() && is_overdue).then(|| reason.clone())
    }

    /// The catalog has answered.
    pub(super) fn may_leave(&mut self, answer: Result<(), String>) {
        let may = answer.is_ok();
        let since = self.leave_refusal.take().map_or(self.handles.store.now(), |(since, _)| since);
        if let Err(reason) = answer {
            debug!(%reason, "not leaving yet");
            self.leave_refusal = Some((since, reason));
        }
        let drained = self.is_drained();
        if self.departure.answered(self.handles.store.now(), may, drained) == Some(Step::End) {
            self.finish_leave();
        } else if may {
            info!("received a chunk that has no copies elsewhere yet");
        }
    }

    /// Records and announces that this node has left, and ends the process.
    fn finish_leave(&self) {
        info!("left the cluster: all chunks are replicated on other nodes");
        let store = self.handles.store.clone();
        let left = self.left.clone();
        let stop = self.handles.tasks.stop().clone();
        let events = self.handles.events.clone();
        let node = self.handles.me;
        self.handles.tasks.spawn(async move {
            let record = async || {
                store.cluster().set_left(true).await.map_err(|error| error.to_string())?;
                store.cluster().set_leaving(false).await.map_err(|error| error.to_string())
            };
            while let Err(error) = record().await {
                warn!(%error, "could not record that this node has left");
                // A node that is stopped now finishes leaving at its next start.
                if stop.run_until_cancelled(tokio::time::sleep(RECORD_RETRY)).await.is_none() {
                    return;
                }
            }
            // A client behind the same NAT can ask no other member.
            let _ = events.send(Event::Member { node, status: Status::Left });
            left.cancel();
        });
    }
}
