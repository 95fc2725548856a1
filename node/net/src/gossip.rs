//! Gossip: the SWIM machine on a UDP socket and a thread of its own.
//!
//! The thread does nothing but gossip, so neither hashing, disks nor bulk transfers delay a probe. What it
//! learns leaves by a `watch` channel that carries the current [`View`] and by a bounded channel of [`Event`]s; what it is
//! told comes in by a bounded channel behind [`Handle`].
//!
//! Deliberately absent: persistence (the composition root saves what [`Event::Peers`] brings, and draws the epoch) and streams
//! (it carries out [`swim::Event::PushPull`] and [`swim::Event::StreamProbe`] over the swarm).

mod socket;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::Clock;
use kepler_catalog::roster::Roster;
use kepler_members::local_names::Candidate;
use kepler_members::swim;
use kepler_members::swim::{Announcement, Counters, Exchange, InvalidMessage, Record, Swim};
use kepler_members::wire::seal::{KeyRing, MAX_DATAGRAM};
use kepler_types::fitness::Fitness;
use kepler_types::identity::ClusterId;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::view::{State, View};
use parking_lot::Mutex;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::warn;

use self::socket::Driver;

/// Events kept for a composition root that is busy.
const MAX_EVENTS: usize = 1_024;

/// Commands waiting for the gossip thread.
const MAX_COMMANDS: usize = 256;

#[derive(Clone, Debug)]
pub struct Config {
    /// The machine's settings. Where `metadata.gossip_port` is 0 it becomes the bound port.
    pub swim: swim::Config,
    /// Where to listen; port 0 picks a free one.
    pub bind: SocketAddr,
    /// `CLUSTER_ID`: other clusters are ignored even before a roster is known.
    pub cluster: Option<ClusterId>,
    /// From the system's randomness: nonces and salts come from it.
    pub seed: u64,
}

/// What the composition root should know or do.
#[derive(Debug)]
pub enum Event {
    /// What the machine says. The view that a changed member is in is published before.
    Swim(swim::Event),
    /// Members to be persisted for the next start.
    Peers(Vec<(State, Arc<Record>)>),
}

/// The events; ends when the gossip thread ends.
pub type Inbox = mpsc::Receiver<Event>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("gossip has stopped")]
pub struct GossipStoppedError;

/// Buckets of round trips: from 20 microseconds to some seconds, each a quarter above the one before.
const ROUND_TRIP_FIRST: f64 = 20e-6;
const ROUND_TRIP_STEP: f64 = 1.25;
const ROUND_TRIP_BUCKETS: u16 = 56;

/// What the gossip thread is told to do between two datagrams.
type Command = Box<dyn FnOnce(&mut Driver) + Send>;

/// The way to the gossip thread; cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    commands: mpsc::Sender<Command>,
    view: watch::Receiver<Arc<View>>,
    local_addr: SocketAddr,
    announcement: Arc<Mutex<Option<Announcement>>>,
    round_trips: Histogram,
}

impl Handle {
    /// The current view, and a way to wait for the next.
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.clone()
    }

    pub const fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    async fn tell(
        &self,
        command: impl FnOnce(&mut Driver) + Send + 'static,
    ) -> Result<(), GossipStoppedError> {
        self.commands.send(Box::new(command)).await.map_err(|_| GossipStoppedError)
    }

    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Driver) -> T + Send + 'static,
    ) -> Result<T, GossipStoppedError> {
        let (answer, answered) = oneshot::channel();
        self.tell(|driver| drop(answer.send(question(driver)))).await?;
        answered.await.map_err(|_| GossipStoppedError)
    }

    /// Returns once the view shows the change. A client that still saw `alive` would take its leave for cancelled.
    async fn change_state(&self, change: fn(&mut Swim)) -> Result<(), GossipStoppedError> {
        self.ask(move |driver| {
            change(&mut driver.swim);
            driver.publish_view();
        })
        .await
    }

    async fn say_goodbye(
        &self,
        goodbye: impl FnOnce(&mut Swim) + Send + 'static,
    ) -> Result<(), GossipStoppedError> {
        let (said, heard) = oneshot::channel();
        self.tell(move |driver| {
            goodbye(&mut driver.swim);
            driver.ends = Some(said);
        })
        .await?;
        heard.await.map_err(|_| GossipStoppedError)
    }

    /// Admitted and caught up, or not.
    ///
    /// # Errors
    /// Like all of these: when the gossip thread has ended.
    pub async fn set_ready(&self, ready: bool) -> Result<(), GossipStoppedError> {
        self.tell(move |driver| driver.swim.set_ready(ready)).await
    }

    /// The roster that was adopted. Only its members own chunks; before there is one, nobody does.
    pub async fn set_roster(&self, roster: Roster) -> Result<(), GossipStoppedError> {
        self.tell(move |driver| {
            driver.swim.set_roster(&roster);
            driver.publish_view();
        })
        .await
    }

    /// What every datagram tells from now on. Wakes nobody: the next datagram takes it along.
    pub fn set_announcement(&self, announcement: Announcement) {
        *self.announcement.lock() = Some(announcement);
    }

    /// Announces another address, and the machine's own if that is a router's.
    pub async fn set_addr(&self, addr: IpAddr, local: Option<Ipv4Addr>) -> Result<(), GossipStoppedError> {
        self.tell(move |driver| driver.swim.set_addr(addr, local)).await
    }

    /// Announces this node's offer to answer for the local name, and returns all offers.
    pub async fn offer_name(&self, offer: Option<Ipv4Addr>) -> Result<Vec<Candidate>, GossipStoppedError> {
        self.ask(move |driver| {
            driver.swim.set_name_offer(offer);
            driver.swim.name_candidates()
        })
        .await
    }

    /// Announces this node's verdict on itself.
    pub async fn set_fitness(&self, fitness: Fitness) -> Result<(), GossipStoppedError> {
        self.tell(move |driver| driver.swim.set_fitness(fitness)).await
    }

    /// See [`Swim::set_paused`].
    pub async fn set_paused(&self, is_paused: bool) -> Result<(), GossipStoppedError> {
        self.tell(move |driver| driver.swim.set_paused(is_paused)).await
    }

    /// Announces the members that relay for this node.
    pub async fn set_relays(&self, relays: Vec<u64>) -> Result<(), GossipStoppedError> {
        self.tell(|driver| driver.swim.set_relays(relays)).await
    }

    /// Replaces the further addresses at which members are probed when they do not answer.
    pub async fn set_resolved(&self, resolved: Vec<(NodeId, IpAddr)>) -> Result<(), GossipStoppedError> {
        self.tell(|driver| driver.swim.set_resolved(resolved)).await
    }

    /// Seconds from a probe to its answer, for metrics.
    pub fn round_trips(&self) -> Histogram {
        self.round_trips.clone()
    }

    /// Replaces the cluster's keys: the first seals, all open.
    pub async fn set_keys(&self, keys: KeyRing) -> Result<(), GossipStoppedError> {
        self.tell(|driver| driver.swim.set_keys(keys)).await
    }

    /// Stops announcing that this node's clock is not set.
    pub async fn clock_is_set(&self) -> Result<(), GossipStoppedError> {
        self.tell(|driver| {
            let mut metadata = driver.swim.own_record().statement().metadata.clone();
            metadata.clock_unset = None;
            driver.swim.set_metadata(metadata);
        })
        .await
    }

    pub async fn set_seeds(&self, seeds: Vec<SocketAddr>) -> Result<(), GossipStoppedError> {
        self.tell(|driver| driver.swim.set_seeds(seeds)).await
    }

    /// Begins to leave: this node is `leaving` and owns nothing.
    pub async fn leave(&self) -> Result<(), GossipStoppedError> {
        self.change_state(Swim::leave).await
    }

    /// Calls that off: this node owns its share again.
    pub async fn stay(&self) -> Result<(), GossipStoppedError> {
        self.change_state(Swim::stay).await
    }

    /// Ends a leave: says `left`, waits until it is sent; the thread ends.
    pub async fn left(&self) -> Result<(), GossipStoppedError> {
        self.say_goodbye(Swim::left).await
    }

    /// Sends [`Swim::announce_dead`], and ends the thread.
    pub async fn announce_dead(&self, stopped_at: Option<UnixMillis>) -> Result<(), GossipStoppedError> {
        self.say_goodbye(move |swim| swim.announce_dead(stopped_at)).await
    }

    /// Forgets a dead or gone member; false if it is here or not known.
    pub async fn forget(&self, node: NodeId) -> Result<bool, GossipStoppedError> {
        self.ask(move |driver| {
            driver.unsaved = true;
            driver.swim.forget(&node)
        })
        .await
    }

    /// A member's payload, received over the swarm; its answer, or none if the payload is no valid one.
    pub async fn push_pull(&self, payload: &[u8]) -> Result<Option<Vec<u8>>, GossipStoppedError> {
        let Ok(told) = Exchange::request(payload) else { return Ok(None) };
        if self.merge(told).await?.is_err() { Ok(None) } else { self.payload().await.map(Some) }
    }

    /// All that this node knows of members, for [`swim::Event::PushPull`].
    pub async fn payload(&self) -> Result<Vec<u8>, GossipStoppedError> {
        self.ask(|driver| driver.swim.exchange_payload()).await
    }

    /// What a member answered to it.
    pub async fn push_pull_answer(&self, payload: &[u8]) -> Result<(), GossipStoppedError> {
        let merged = match Exchange::answer(payload) {
            Ok(told) => self.merge(told).await?,
            Err(error) => Err(error),
        };
        if let Err(error) = merged {
            warn!(%error, "a member's answer to a full-state exchange was refused");
        }
        Ok(())
    }

    /// Takes it over part by part: datagrams are answered in between.
    async fn merge(&self, told: Exchange) -> Result<Result<(), InvalidMessage>, GossipStoppedError> {
        let mut next = Some(told);
        while let Some(told) = next {
            match self.ask(|driver| driver.swim.merge(driver.clock.now(), told)).await? {
                Ok(rest) => next = rest,
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(()))
    }

    /// Whether the member of an [`swim::Event::StreamProbe`] answered over the swarm.
    pub async fn stream_probed(&self, token: u64, ok: bool) -> Result<(), GossipStoppedError> {
        self.tell(move |driver| driver.swim.handle_stream_probe(driver.clock.now(), token, ok)).await
    }

    /// How long ago each member's last datagram came, whatever it said. A member that was never heard is absent.
    pub async fn heard(&self) -> Result<BTreeMap<NodeId, Duration>, GossipStoppedError> {
        self.ask(|driver| {
            let now = driver.clock.now();
            driver.swim.heard().map(|(node, at)| (node, now.since(at))).collect()
        })
        .await
    }

    /// See [`Swim::clean_stops`].
    pub async fn clean_stops(&self) -> Result<BTreeMap<NodeId, UnixMillis>, GossipStoppedError> {
        self.ask(|driver| driver.swim.clean_stops().collect()).await
    }

    /// Counts for metrics.
    pub async fn counters(&self) -> Result<Counters, GossipStoppedError> {
        self.ask(|driver| driver.swim.counters()).await
    }
}

/// Binds the socket and starts the thread. It ends with the last [`Handle`], or after a goodbye.
///
/// # Errors
/// When the address cannot be bound or the thread not be started.
pub fn start(mut config: Config) -> io::Result<(Handle, Inbox)> {
    let socket = kepler_base::listen::udp(config.bind)?;
    let local_addr = socket.local_addr()?;
    if config.swim.metadata.gossip_port == 0 {
        config.swim.metadata.gossip_port = local_addr.port();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    let (commands, commanded) = mpsc::channel(MAX_COMMANDS);
    let (events, inbox) = mpsc::channel(MAX_EVENTS);
    let clock = Clock::start(Duration::ZERO);
    let mut swim = Swim::new(clock.now(), config.swim, fastrand::Rng::with_seed(config.seed));
    if let Some(cluster) = config.cluster {
        swim.expect_cluster(cluster);
    }
    let (publish, view) = watch::channel(Arc::new(swim.view()));
    let announcement = Arc::<Mutex<Option<Announcement>>>::default();
    let round_trips =
        Histogram::new(exponential_buckets(ROUND_TRIP_FIRST, ROUND_TRIP_STEP, ROUND_TRIP_BUCKETS));
    let socket = {
        let _entered = runtime.enter();
        tokio::net::UdpSocket::from_std(socket)?
    };
    let driver = Driver {
        socket,
        clock,
        swim,
        commands: commanded,
        events,
        view: publish,
        // One byte more than a datagram may have: what is longer shows.
        buffer: vec![0; MAX_DATAGRAM + 1],
        unsaved: false,
        saved_at: clock.now(),
        dropped: 0,
        announcement: announcement.clone(),
        round_trips: round_trips.clone(),
        ends: None,
    };
    std::thread::Builder::new().name("gossip".into()).spawn(move || runtime.block_on(driver.run()))?;
    Ok((Handle { commands, view, local_addr, announcement, round_trips }, inbox))
}

#[cfg(test)]
mod tests;
