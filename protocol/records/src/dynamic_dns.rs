//! Decides which node calls the update URL of a dynamic DNS name, and when.
//!
//! A node stores its [`DynamicDnsRecord::claim`] with a majority before it calls, so a node that is cut off never takes the name.
//! An update counts as failed until it succeeds, so a node that crashes in a loop backs off too.
//!
//! Providers block a name whose address is sent again and again. So the holder looks the name up, and repeats its update only
//! rarely while the name is right.
//!
//! No decision reads a wall clock. Each node measures the pauses from when it first saw the latest update.
//! There is no lease: any node serves, so two holders are harmless.

use std::net::IpAddr;
use std::time::Duration;

use kepler_api::FollowStatus;
use kepler_types::backoff::Backoff;
use kepler_types::invitation::is_private;
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record, Singleton};
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::view::View;
use minicbor::{Decode, Encode};

/// The shortest pause between two updates. It is twice the timeout of one, so they arrive in order.
const MIN_PAUSE: Duration = Duration::from_secs(20);

/// How long a node needs a majority before it believes that the holder is dead. Its view is outdated after a partition.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(5);

/// How long a preferred node needs a majority before it takes the name from a live holder.
const TAKE_BACK_AFTER: Duration = Duration::from_secs(60);

/// The pause after a failed update, and after one that the provider has refused.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_mins(30));
const REFUSAL_BACKOFF: Backoff = Backoff::new(Duration::from_mins(30), Duration::from_hours(12));

/// Each pause of this length takes one update off [`DynamicDnsRecord::burst`].
const COOL_DOWN: Duration = Duration::from_secs(5 * 60);

/// The burst from which updates slow down while the holder is alive. The rest is reserved for takeovers.
const MAX_OPTIONAL_BURST: u32 = 5;
const MAX_BURST: u32 = 10;

/// How often a name that is right is updated. Providers delete names that have had no update for a month.
const REFRESH_EVERY: Duration = Duration::from_hours(7 * 24);

/// The [`FollowSettings::every_secs`] of an admin who has chosen none.
pub const DEFAULT_PERIOD_SECS: u64 = 3600;

/// Replaces the default period after the provider has called an update needless.
const NEEDLESS_PAUSE: Duration = Duration::from_hours(24);

/// What an admin has set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FollowSettings {
    /// The update URL, encrypted with the master secret.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub sealed_url: Vec<u8>,
    /// The part of the URL that is no secret.
    #[n(1)]
    pub provider: String,
    /// The nodes that may hold the name, the preferred one first. Empty while updates are off.
    #[n(2)]
    pub nodes: Vec<NodeId>,
    /// How often the holder repeats its update, unless it knows that the name is right.
    #[n(3)]
    pub every_secs: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct UpdateFailure {
    /// One line, without the secrets of the URL.
    #[n(0)]
    pub reason: String,
    /// Whether the provider rejects the URL itself. Providers block clients that keep repeating such a request.
    #[n(1)]
    pub is_refusal: bool,
    /// The provider's `Retry-After`, or 0.
    #[n(2)]
    pub retry_after_secs: u64,
}

/// An update that the provider has not rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcceptedUpdate {
    /// Why the name may still not lead to the caller: one line, without the secrets of the URL.
    pub doubt: Option<String>,
    /// Whether the provider answered `nochg`, which it counts as abuse if it is repeated.
    pub was_needless: bool,
}

/// Where the name leads, as far as a node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameTarget {
    Here,
    Elsewhere,
    /// The name does not resolve, or the node does not know its public address.
    Unknown,
}

impl NameTarget {
    /// Compares the addresses of the name with those at which a node serves clients.
    ///
    /// Private addresses prove nothing: a home's resolver may answer with one, and a node has one behind a NAT.
    pub fn of(resolved: &[IpAddr], own: &[IpAddr]) -> Self {
        let public = || resolved.iter().filter(|address| !is_private(**address));
        if public().any(|address| own.contains(address)) {
            return Self::Here;
        }
        let is_comparable =
            |address: &IpAddr| own.iter().any(|own| !is_private(*own) && own.is_ipv4() == address.is_ipv4());
        if public().any(is_comparable) { Self::Elsewhere } else { Self::Unknown }
    }
}

/// The settings of dynamic DNS, and the state of its updates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct DynamicDnsRecord {
    #[n(0)]
    pub settings: FollowSettings,
    /// The random id of the latest update.
    #[n(1)]
    update: Option<u64>,
    /// The node whose update last succeeded.
    #[n(2)]
    holder: Option<NodeId>,
    #[n(3)]
    updated_at: Option<UnixMillis>,
    /// The updates since then, including one that is under way.
    #[n(4)]
    attempts: u32,
    #[n(5)]
    failure: Option<UpdateFailure>,
    /// The nodes whose last update failed, the latest last. They go after all others.
    #[n(6)]
    failed_nodes: Vec<NodeId>,
    /// The unscheduled updates that no pause has made up for yet.
    #[n(7)]
    burst: u32,
    /// Whether an earlier update may have reached the provider after the latest one.
    #[n(8)]
    is_overtaken: bool,
    /// Of the holder's last update, until the name resolves to the holder.
    #[n(9)]
    doubt: Option<String>,
    /// See [`AcceptedUpdate::was_needless`].
    #[n(10)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    was_needless: bool,
}

impl Record for DynamicDnsRecord {
    const PREFIX: &'static str = "https/follow";
    type Key = Singleton;
}

impl Cbor for DynamicDnsRecord {}

/// What one node has observed since it started.
#[derive(Clone, Debug)]
pub struct Claimant {
    node: NodeId,
    majority_since: Option<Instant>,
    seen_update: Option<u64>,
    seen_at: Instant,
    /// Whether its public address may have changed since its last update.
    pub may_have_moved: bool,
    /// The result of its last lookup since the latest update.
    target: NameTarget,
    /// Whether any of those lookups has found the name right.
    was_right: bool,
}

impl Claimant {
    /// A node that has just started.
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            majority_since: None,
            seen_update: None,
            seen_at: Instant::ZERO,
            may_have_moved: true,
            target: NameTarget::Unknown,
            was_right: false,
        }
    }

    /// Notes the current state. Call it before each [`DynamicDnsRecord::claim`].
    pub fn observe(&mut self, following: &DynamicDnsRecord, has_majority: bool, now: Instant) {
        if self.seen_update != following.update {
            self.seen_update = following.update;
            self.seen_at = now;
            self.target = NameTarget::Unknown;
            self.was_right = false;
        }
        if has_majority {
            self.majority_since.get_or_insert(now);
        } else {
            self.majority_since = None;
            // A home that reconnects often gets a new address.
            self.may_have_moved = true;
        }
    }

    /// Notes where the name leads while this node holds it.
    pub fn observe_name(&mut self, target: NameTarget) {
        self.target = target;
        match target {
            NameTarget::Here => self.was_right = true,
            // Before the name was right once, a resolver may only have cached the old address.
            NameTarget::Elsewhere => self.may_have_moved |= std::mem::take(&mut self.was_right),
            NameTarget::Unknown => {}
        }
    }
}

impl DynamicDnsRecord {
    /// New settings. Their first update is due at once.
    pub fn new(settings: FollowSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    pub const fn is_on(&self) -> bool {
        !self.settings.nodes.is_empty()
    }

    /// Whether the latest update was that of `node`, and was accepted.
    pub fn is_held_by(&self, node: NodeId) -> bool {
        self.attempts == 0 && self.holder == Some(node)
    }

    /// Whether the last accepted update is in doubt, and no later one has failed.
    pub const fn is_in_doubt(&self) -> bool {
        self.doubt.is_some() && self.failure.is_none()
    }

    /// The record after the holder has found that the name resolves to it.
    #[must_use]
    pub fn confirmed(&self) -> Self {
        Self { doubt: None, ..self.clone() }
    }

    /// The listed nodes that may hold the name. An unfit one may only if all are unfit, since it still serves some reads.
    ///
    /// Suspects and slow nodes count, because providers limit how often the name moves.
    pub fn eligible(&self, view: &View) -> Vec<NodeId> {
        let is_alive = |node: &NodeId| view.member(node).is_some_and(|member| member.state.is_on_ring());
        let alive = self.settings.nodes.iter().copied().filter(is_alive);
        let (working, unfit): (Vec<_>, Vec<_>) = alive.partition(|node| view.is_working(node));
        if working.is_empty() { unfit } else { working }
    }

    /// The record that begins the update `id`, if it is this node's turn. It may replace only this very record.
    pub fn claim(&self, id: u64, claimant: &Claimant, alive: &[NodeId], now: Instant) -> Option<Self> {
        let quiet = now.since(claimant.seen_at);
        let steady = now.since(claimant.majority_since?);
        let is_scheduled = self.is_held_by(claimant.node) && quiet >= self.period(claimant);
        if !is_scheduled && quiet < self.pause_for(claimant, steady, alive)? {
            return None;
        }
        let mut claimed = self.clone();
        claimed.update = Some(id);
        claimed.attempts = self.attempts.saturating_add(1);
        claimed.is_overtaken = false;
        let cooled = u32::try_from(quiet.as_secs() / COOL_DOWN.as_secs()).unwrap_or(u32::MAX);
        claimed.burst = self.burst.saturating_sub(cooled);
        if is_scheduled {
            // A preferred node that has failed gets one more chance in each period.
            claimed.failed_nodes.clear();
        } else {
            claimed.burst += 1;
        }
        claimed.failed_nodes.retain(|node| *node != claimant.node);
        claimed.failed_nodes.push(claimant.node);
        Some(claimed)
    }

    /// Records how the update `id` of `node` ended. Recording it again changes nothing.
    #[must_use]
    pub fn finish(
        mut self,
        id: u64,
        node: NodeId,
        at: UnixMillis,
        result: Result<AcceptedUpdate, UpdateFailure>,
    ) -> Self {
        if self.update != Some(id) {
            self.is_overtaken = true;
            return self;
        }
        match result {
            Ok(AcceptedUpdate { doubt, was_needless }) => {
                self.doubt = doubt;
                self.was_needless = was_needless;
                self.holder = Some(node);
                self.updated_at = Some(at);
                self.attempts = 0;
                self.failure = None;
                self.failed_nodes.retain(|failed| *failed != node);
            }
            Err(failure) => {
                let reason = format!("{} (called by {node})", failure.reason);
                self.failure = Some(UpdateFailure { reason, ..failure });
            }
        }
        self
    }

    /// What an admin is shown; `None` while updates are off.
    pub fn status(&self, alive: &[NodeId]) -> Option<FollowStatus> {
        let problem = match (&self.failure, self.preferred(alive)) {
            (_, None) => Some("none of the listed nodes is alive".to_owned()),
            (Some(failure), _) => Some(failure.reason.clone()),
            (None, _) if self.attempts > 2 => Some("the last updates were interrupted".to_owned()),
            (None, _) => self.doubt.clone(),
        };
        self.is_on().then(|| FollowStatus {
            provider: self.settings.provider.clone(),
            nodes: self.settings.nodes.clone(),
            every_secs: self.settings.every_secs,
            holder: self.holder,
            updated_at: self.updated_at,
            is_updating: problem.is_none() && (self.holder.is_none() || self.attempts > 0),
            problem,
        })
    }

    /// How long after its last update the holder repeats it.
    fn period(&self, claimant: &Claimant) -> Duration {
        let every = Duration::from_secs(self.settings.every_secs);
        let is_default = self.settings.every_secs == DEFAULT_PERIOD_SECS;
        // A repeat is also what gives a preferred node that has failed its next chance.
        if claimant.target == NameTarget::Here && self.failed_nodes.is_empty() {
            every.max(REFRESH_EVERY)
        } else if self.was_needless && is_default && claimant.target != NameTarget::Elsewhere {
            NEEDLESS_PAUSE
        } else {
            every
        }
    }

    /// How long after the latest update a node makes an unscheduled one; `None` if it has no reason to.
    fn pause_for(&self, claimant: &Claimant, steady: Duration, alive: &[NodeId]) -> Option<Duration> {
        let is_preferred = self.preferred(alive) == Some(claimant.node);
        let urgent = if self.burst < MAX_BURST { MIN_PAUSE } else { COOL_DOWN };
        let optional = if self.burst < MAX_OPTIONAL_BURST { MIN_PAUSE } else { 3 * COOL_DOWN };
        if self.attempts > 0 {
            return is_preferred.then(|| self.retry_pause().max(urgent));
        }
        let Some(holder) = self.holder else { return is_preferred.then_some(Duration::ZERO) };
        if holder == claimant.node {
            (self.is_overtaken || claimant.may_have_moved).then_some(optional)
        } else if alive.contains(&holder) {
            (is_preferred && steady >= TAKE_BACK_AFTER).then_some(optional)
        } else {
            (is_preferred && steady >= TAKE_OVER_AFTER).then_some(urgent)
        }
    }

    fn preferred(&self, alive: &[NodeId]) -> Option<NodeId> {
        let not_failed = self.settings.nodes.iter().filter(|node| !self.failed_nodes.contains(node));
        not_failed.chain(&self.failed_nodes).find(|node| alive.contains(node)).copied()
    }

    fn retry_pause(&self) -> Duration {
        let is_refused = self.failure.as_ref().is_some_and(|failure| failure.is_refusal);
        let backoff = if is_refused { REFUSAL_BACKOFF } else { FAILURE_BACKOFF };
        let own = backoff.delay(self.attempts - 1);
        own.max(Duration::from_secs(self.failure.as_ref().map_or(0, |failure| failure.retry_after_secs)))
    }
}

#[cfg(test)]
mod tests;
