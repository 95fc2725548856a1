//! The loop of the gossip thread: drain the socket, obey, fire timers, send, publish.
//!
//! Invariant: timers fire only when no datagram is waiting. A node that fired them first would
//! accuse others of what lies unread in its own socket.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::Clock;
use kepler_members::swim;
use kepler_members::swim::{Announcement, Swim};
use kepler_types::time::Instant;
use kepler_types::view::View;
use parking_lot::Mutex;
use prometheus_client::metrics::histogram::Histogram;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{debug, warn};

use super::{Command, Event};

/// Datagrams read before commands get a turn; more than a socket buffer usually holds.
const DRAIN: usize = 4_096;

/// How often members are offered for persisting at most.
const PERSIST_EVERY: Duration = Duration::from_secs(2);

/// In a cluster of up to this many members, a new one is offered at once.
const PERSIST_AT_ONCE_UP_TO: usize = 64;

pub(super) struct Driver {
    pub(super) socket: UdpSocket,
    pub(super) clock: Clock,
    pub(super) swim: Swim,
    pub(super) commands: mpsc::Receiver<Command>,
    pub(super) events: mpsc::Sender<Event>,
    pub(super) view: watch::Sender<Arc<View>>,
    pub(super) buffer: Vec<u8>,
    /// Members changed since they were last offered for persisting.
    pub(super) unsaved: bool,
    pub(super) saved_at: Instant,
    pub(super) dropped: u64,
    /// Set by others, taken before anything is sent.
    pub(super) announcement: Arc<Mutex<Option<Announcement>>>,
    pub(super) round_trips: Histogram,
    /// Who waits until this node has said goodbye; the thread ends then.
    pub(super) ends: Option<oneshot::Sender<()>>,
}

impl Driver {
    pub async fn run(mut self) {
        loop {
            // Before the datagrams: what they make this machine answer says it too.
            if let Some(announcement) = self.announcement.lock().take() {
                self.swim.set_announcement(announcement);
            }
            let drained = self.drain();
            for round_trip in self.swim.take_round_trips() {
                self.round_trips.observe(round_trip.as_secs_f64());
            }
            if drained {
                self.swim.handle_timeout(self.clock.now());
            }
            self.send().await;
            self.publish();
            // While the socket still holds datagrams, commands get a turn and timers do not.
            if drained {
                let now = self.clock.now();
                let save = self.unsaved.then(|| self.saved_at + PERSIST_EVERY);
                let wake = self.swim.poll_timeout().into_iter().chain(save).min();
                let wait = wake.map_or(Duration::from_secs(60), |at| at.since(now));
                tokio::select! {
                    biased;
                    _ = self.socket.readable() => {}
                    command = self.commands.recv() => {
                        let Some(command) = command else { return };
                        if !self.obey(command).await {
                            return;
                        }
                    }
                    () = tokio::time::sleep(wait) => {}
                }
            }
            if !self.obey_waiting().await {
                return;
            }
        }
    }

    /// Hands over what waits in the socket; false if there is more.
    fn drain(&mut self) -> bool {
        for _ in 0..DRAIN {
            match self.socket.try_recv_from(&mut self.buffer) {
                Ok((len, from)) => {
                    let now = self.clock.now();
                    self.swim.handle_datagram(now, canonical(from), &self.buffer[..len]);
                }
                Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => return true,
                // An ICMP refusal of something sent earlier: the next read goes on.
                Err(e) => debug!(error = %e, "receiving a datagram failed"),
            }
        }
        false
    }

    async fn send(&mut self) {
        while let Some(transmit) = self.swim.poll_transmit() {
            if let Err(e) = self.socket.try_send_to(&transmit.datagram, transmit.to) {
                if e.kind() != std::io::ErrorKind::WouldBlock {
                    debug!(peer = %transmit.to, error = %e, "sending a datagram failed");
                    continue;
                }
                // A fresh socket says so before it was polled; a full one empties within moments.
                let sent = self.socket.send_to(&transmit.datagram, transmit.to);
                let _ = tokio::time::timeout(Duration::from_millis(20), sent).await;
            }
        }
    }

    async fn obey_waiting(&mut self) -> bool {
        while let Ok(command) = self.commands.try_recv() {
            if !self.obey(command).await {
                return false;
            }
        }
        true
    }

    /// Does what it is told; false when that ends the thread.
    async fn obey(&mut self, command: Command) -> bool {
        command(self);
        let Some(said) = self.ends.take() else { return true };
        self.send().await;
        self.publish();
        let _ = said.send(());
        false
    }

    pub(super) fn publish_view(&mut self) {
        let view = self.swim.view_after(self.view.borrow().ring());
        self.view.send_replace(Arc::new(view));
    }

    /// Hands events on; a view that changed is published before the events that tell of it.
    fn publish(&mut self) {
        let mut events = Vec::new();
        let mut changed = false;
        while let Some(event) = self.swim.poll_event() {
            changed |= matches!(event, swim::Event::MemberChanged { .. });
            events.push(event);
        }
        let has_newcomer =
            events.iter().any(|event| matches!(event, swim::Event::MemberChanged { previous: None, .. }));
        if changed {
            self.unsaved = true;
            self.publish_view();
        }
        for event in events {
            self.emit(Event::Swim(event));
        }
        let now = self.clock.now();
        // A node that restarts without a member's record knows neither its address nor its level.
        let is_urgent = has_newcomer && self.swim.members().count() <= PERSIST_AT_ONCE_UP_TO;
        if self.unsaved && (is_urgent || now.since(self.saved_at) >= PERSIST_EVERY) {
            let peers = self.swim.members().map(|(state, record)| (state, Arc::clone(record))).collect();
            self.unsaved = !self.emit(Event::Peers(peers));
            self.saved_at = now;
        }
    }

    /// Never waits: a composition root that is busy loses events, not the cluster its heartbeat.
    fn emit(&mut self, event: Event) -> bool {
        let sent = self.events.try_send(event).is_ok();
        if !sent && !self.events.is_closed() {
            self.dropped += 1;
            if self.dropped.is_power_of_two() {
                warn!(dropped = self.dropped, "gossip events are not consumed fast enough");
            }
        }
        sent
    }
}

/// An IPv4 address that an IPv6 socket reports in disguise.
fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}
