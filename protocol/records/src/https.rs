//! Decides when a certificate is ordered, and when health warns.
//!
//! An order counts as failed from its start until it succeeds. The pause after a failure is therefore also the lease of the node
//! that orders, and a node that crashes in a loop stays within the rate limits of the certificate authority (CA).

mod window;

use std::time::Duration;

use kepler_api::HttpsStatus;
use kepler_types::backoff::Backoff;
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record, Singleton};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

pub use self::window::{PollSchedule, Window};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const WEEK: u64 = 7 * DAY;

pub const ORDER_WITHIN: Duration = Duration::from_secs(180);

/// The first order waits so long, until all nodes accept TLS connections.
const SETTLE: u64 = 5_000;

/// The pause after a failed order, and the delay for each node that goes before this one.
const ORDER_BACKOFF: Backoff = Backoff::new(Duration::from_mins(15), Duration::from_hours(12));
const PLACE_BACKOFF: Backoff = Backoff::new(Duration::from_mins(15), Duration::from_hours(16));

/// Let's Encrypt allows five.
const FAILURES_PER_HOUR: usize = 4;

/// The pause after a success, in case a wrong clock takes the new certificate for old. Let's Encrypt issues five a week.
const AFTER_SUCCESS: u64 = 48 * HOUR;

/// Renewals ahead of the schedule. This leaves two of Let's Encrypt's five for the schedule.
const EARLY_PER_WEEK: usize = 3;

/// A pause that ends later than this was set by a wrong clock.
const LONGEST_PAUSE: u64 = 8 * DAY;

/// How long a finalized order is resumed before a new one takes its place.
const RESUME_FOR: u64 = DAY;

/// How many nodes with a failed order are remembered.
const MAX_FAILED_NODES: usize = 16;

const MAX_PROBLEM_CHARS: usize = 900;

/// What is ordered, and where.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Site {
    /// The DNS name.
    #[n(0)]
    pub name: String,
    /// The URL of the CA's ACME directory.
    #[n(1)]
    pub directory: String,
    /// Certificates in PEM to trust at that URL.
    #[n(2)]
    pub directory_ca: Option<String>,
    /// A contact address for the CA.
    #[n(3)]
    pub email: Option<String>,
}

/// The latest certificate. It has a record of its own, so that both fit into every member's catalog.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct IssuedCertificate {
    /// [`Site::name`]
    #[n(0)]
    pub name: String,
    /// [`Site::directory`]
    #[n(1)]
    pub directory: String,
    /// The private key and the chain in PEM, encrypted with the master secret.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub sealed: Vec<u8>,
    /// The start of its validity.
    #[n(3)]
    pub from: UnixMillis,
    /// The end of its validity.
    #[n(4)]
    pub until: UnixMillis,
    /// The node that ordered it.
    #[n(5)]
    pub by: NodeId,
    #[n(6)]
    pub order_url: Option<String>,
    /// When it is renewed, if the CA's [`Window`] excludes the usual time.
    #[n(7)]
    pub rescheduled: Option<UnixMillis>,
}

impl Record for IssuedCertificate {
    const PREFIX: &'static str = "https/certificate";
    type Key = Singleton;
}

impl Cbor for IssuedCertificate {}

impl IssuedCertificate {
    const fn lifetime(&self) -> u64 {
        self.until.0.saturating_sub(self.from.0)
    }

    fn renew_at(&self) -> UnixMillis {
        self.rescheduled.unwrap_or(UnixMillis(self.until.0 - self.lifetime() / 3))
    }

    fn pause_after_success(&self) -> u64 {
        (self.lifetime() / 3).min(AFTER_SUCCESS)
    }

    /// Whether the CA wants it replaced while it is new, as before a revocation. No node's clock affects the answer.
    fn is_recalled(&self) -> bool {
        self.renew_at().0 < self.from.0 + self.pause_after_success()
    }
}

/// An order whose certificate the CA may have issued. Any node can resume it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FinalizedOrder {
    #[n(0)]
    pub url: String,
    /// The private key in PEM, encrypted with the master secret.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub sealed_key: Vec<u8>,
    /// When the certificate was requested.
    #[n(2)]
    pub at: UnixMillis,
}

/// A node that considers an order.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub node: NodeId,
    /// The members that it sees alive.
    pub alive: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewError {
    #[error("automatic https is off: turn it on with `kepler https enable NAME`")]
    Disabled,
    /// The weekly limit of early renewals holds until this time.
    #[error(
        "the certificate was renewed early {EARLY_PER_WEEK} times within a week, and a CA limits how often it issues one: \
         try again after {}",
        .0.to_seconds_string()
    )]
    TooOften(UnixMillis),
}

/// The settings of automatic https, and the state of its orders. It stays when https is turned off, and so do the pauses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Renewal {
    /// Whether automatic https is on.
    #[n(0)]
    pub is_enabled: bool,
    /// What is ordered.
    #[n(1)]
    pub site: Site,
    /// The ACME account, encrypted with the master secret.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub account: Option<Vec<u8>>,
    /// The random id of the order under way.
    #[n(3)]
    pub order: Option<u64>,
    /// The digest with which any node answers that order's challenge.
    #[cbor(n(4), with = "minicbor::bytes")]
    pub challenge: Option<[u8; 32]>,
    /// When the orders since the last success began, the latest first.
    #[n(5)]
    failures: Vec<UnixMillis>,
    #[n(6)]
    problem: Option<String>,
    /// Our own pause, which an admin can cut short.
    #[n(7)]
    paused_until: UnixMillis,
    /// The CA's `Retry-After`.
    #[n(8)]
    refused_until: UnixMillis,
    /// The nodes whose last order failed, the latest first.
    #[n(9)]
    failed_nodes: Option<Vec<NodeId>>,
    /// The order that the next attempt resumes.
    #[n(10)]
    pub finalized: Option<FinalizedOrder>,
    /// Since when the certificate is to be replaced ahead of the schedule.
    #[n(11)]
    requested_at: Option<UnixMillis>,
    /// When such renewals succeeded, the latest first.
    #[n(12)]
    early_renewals: Option<Vec<UnixMillis>>,
}

impl Record for Renewal {
    const PREFIX: &'static str = "https/renewal";
    type Key = Singleton;
}

impl Cbor for Renewal {}

impl Renewal {
    /// Turns https on, or asks for another attempt.
    pub fn enable(mut self, site: Site, now: UnixMillis) -> Self {
        if (&self.site.directory, &self.site.email) != (&site.directory, &site.email) {
            self.account = None;
            self.finalized = None;
        }
        if (&self.site.directory, &self.site.name) != (&site.directory, &site.name) {
            self = Self { account: self.account, ..Self::default() };
        }
        if !self.is_enabled {
            self.requested_at = None;
        }
        self.shorten_pause(now);
        Self { is_enabled: true, site, ..self }
    }

    /// Asks for a new certificate with a new key. The request stands until an order succeeds or https is turned off.
    ///
    /// # Errors
    /// Https is off, or the request would risk the CA's weekly limit.
    pub fn renew(mut self, issued: Option<&IssuedCertificate>, now: UnixMillis) -> Result<Self, RenewError> {
        if !self.is_enabled {
            return Err(RenewError::Disabled);
        }
        if let Some(issued) = self.matching(issued) {
            if let Some(until) = self.weekly_limit_until(now) {
                return Err(RenewError::TooOften(until));
            }
            // A node stored this certificate and crashed. Resuming its order would keep the key.
            self.finalized.take_if(|order| issued.order_url.as_ref() == Some(&order.url));
            self.requested_at.get_or_insert(now);
        }
        self.shorten_pause(now);
        Ok(self)
    }

    /// Begins the order `id`, if one is due. Beginning the same order again changes nothing.
    pub fn begin(
        mut self,
        id: u64,
        candidate: &Candidate,
        issued: Option<&IssuedCertificate>,
        now: UnixMillis,
    ) -> Option<Self> {
        if self.order == Some(id) {
            return Some(self);
        }
        if !self.is_due(candidate, issued, now) {
            return None;
        }
        if self.matching(issued).is_some_and(IssuedCertificate::is_recalled) {
            self.requested_at.get_or_insert(now);
        }
        if !self.is_resumable(now) {
            self.finalized = None;
        }
        let failed_nodes = self.failed_nodes.get_or_insert_default();
        failed_nodes.retain(|node| *node != candidate.node);
        failed_nodes.insert(0, candidate.node);
        failed_nodes.truncate(MAX_FAILED_NODES);
        // Enough to reach the longest pause.
        self.failures.truncate(6);
        let pause = ORDER_BACKOFF.delay(self.failures.len() as u32).as_millis() as u64;
        self.failures.insert(0, now);
        Some(Self { order: Some(id), challenge: None, paused_until: UnixMillis(now.0 + pause), ..self })
    }

    /// Ends the order with a certificate.
    pub fn succeed(mut self, issued: &IssuedCertificate, now: UnixMillis) -> Self {
        if self.requested_at.take().is_some() {
            let early_renewals = self.early_renewals.get_or_insert_default();
            early_renewals.insert(0, now);
            early_renewals.truncate(EARLY_PER_WEEK);
        }
        if let Some(failed_nodes) = &mut self.failed_nodes {
            failed_nodes.retain(|node| *node != issued.by);
        }
        let paused_until = UnixMillis(now.0 + issued.pause_after_success());
        Self {
            order: None,
            challenge: None,
            finalized: None,
            failures: Vec::new(),
            problem: None,
            paused_until,
            ..self
        }
    }

    /// Ends the order without one. `retry_at` is the time that the CA has named.
    pub fn fail(self, problem: &str, retry_at: Option<UnixMillis>, now: UnixMillis) -> Self {
        let refused_until = retry_at.unwrap_or_default().min(UnixMillis(now.0 + LONGEST_PAUSE - HOUR));
        Self {
            order: None,
            challenge: None,
            problem: Some(problem.chars().take(MAX_PROBLEM_CHARS).collect()),
            refused_until,
            ..self
        }
    }

    /// Whether this node should begin an order.
    pub fn is_due(&self, candidate: &Candidate, issued: Option<&IssuedCertificate>, now: UnixMillis) -> bool {
        self.is_enabled && self.due_at(issued, now).0.saturating_add(self.delay_of(candidate)) <= now.0
    }

    /// What an admin is shown.
    pub fn status(&self, issued: Option<&IssuedCertificate>, now: UnixMillis) -> HttpsStatus {
        if !self.is_enabled {
            return HttpsStatus::default();
        }
        let issued = self.matching(issued);
        let next = self.due_at(issued, now).max(now);
        HttpsStatus {
            name: Some(self.site.name.clone()),
            expires: issued.map(|issued| issued.until),
            obtained_by: issued.map(|issued| issued.by),
            next_order: Some(next),
            is_ordering: self.is_running(now) || next.0 <= now.0 + SETTLE,
            problem: self.last_problem(now).map(str::to_owned),
            follow: None,
        }
    }

    /// A reason for health. For a certificate of 90 days it appears 29 days before the expiry.
    pub fn warning(&self, issued: Option<&IssuedCertificate>, now: UnixMillis) -> Option<String> {
        let name = &self.site.name;
        let problem = self.last_problem(now);
        let state = match self.matching(issued) {
            _ if !self.is_enabled => return None,
            None if problem.is_some() => format!("there is no certificate for {name}"),
            Some(issued) if now.0 > issued.renew_at().0 + issued.lifetime() / 90 => {
                let verb = if now < issued.until { "expires" } else { "expired" };
                format!(
                    "the certificate for {name} {verb} at {} and was not renewed",
                    issued.until.to_seconds_string()
                )
            }
            Some(_) if self.requested_at.is_some() && problem.is_some() => {
                format!("the certificate for {name} was not replaced")
            }
            _ => return None,
        };
        let cause = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
        Some(format!("{state}{cause}; see `kepler https status`"))
    }

    /// The certificate, if it is for the current name and from the current CA.
    pub fn matching<'a>(&self, issued: Option<&'a IssuedCertificate>) -> Option<&'a IssuedCertificate> {
        issued.filter(|issued| issued.name == self.site.name && issued.directory == self.site.directory)
    }

    fn shorten_pause(&mut self, now: UnixMillis) {
        if !self.is_running(now) {
            self.paused_until = UnixMillis(now.0 + SETTLE);
        }
    }

    /// When the next order is due for the node that goes first. This may be in the past.
    fn due_at(&self, issued: Option<&IssuedCertificate>, now: UnixMillis) -> UnixMillis {
        let issued = self.matching(issued);
        let mut pauses = vec![self.refused_until];
        pauses.extend(self.failures.get(FAILURES_PER_HOUR - 1).map(|began| UnixMillis(began.0 + HOUR)));
        let skips_pause_after_success = self.failures.is_empty()
            && issued.is_some_and(IssuedCertificate::is_recalled)
            && self.weekly_limit_until(now).is_none();
        if !skips_pause_after_success {
            pauses.push(self.paused_until);
        }
        let scheduled = match issued {
            Some(issued) if self.requested_at.is_none() && !self.is_resumable(now) => issued.renew_at(),
            _ => UnixMillis(0),
        };
        pauses.into_iter().filter(|end| end.0 <= now.0 + LONGEST_PAUSE).fold(scheduled, Ord::max)
    }

    /// How long a node leaves a due order to the others. Nodes without a failure go first, and the latest to fail goes last.
    ///
    /// A node with a fast clock sees every order due first, so the delay doubles with each failure, up to 16 hours a place.
    fn delay_of(&self, candidate: &Candidate) -> u64 {
        let failed = self.failed_nodes.as_deref().unwrap_or_default();
        let Some(position) = failed.iter().position(|node| *node == candidate.node) else { return 0 };
        let failed_earlier =
            failed[position + 1..].iter().filter(|node| candidate.alive.contains(node)).count();
        let has_untried = candidate.alive.iter().any(|node| !failed.contains(node));
        let place = failed_earlier as u64 + u64::from(has_untried);
        place * PLACE_BACKOFF.delay(self.failures.len().saturating_sub(1) as u32).as_millis() as u64
    }

    fn weekly_limit_until(&self, now: UnixMillis) -> Option<UnixMillis> {
        let oldest = self.early_renewals.as_ref()?.get(EARLY_PER_WEEK - 1)?;
        let until = oldest.0 + WEEK;
        (now.0 < until && until <= now.0 + LONGEST_PAUSE).then_some(UnixMillis(until))
    }

    fn is_resumable(&self, now: UnixMillis) -> bool {
        self.finalized.as_ref().is_some_and(|order| now.0.abs_diff(order.at.0) < RESUME_FOR)
    }

    fn is_running(&self, now: UnixMillis) -> bool {
        let is_recent =
            |began: &UnixMillis| now.0.abs_diff(began.0) < ORDER_WITHIN.as_millis() as u64 + MINUTE;
        self.order.is_some() && self.failures.first().is_some_and(is_recent)
    }

    fn last_problem(&self, now: UnixMillis) -> Option<&str> {
        let is_abandoned = self.order.is_some() && !self.is_running(now);
        is_abandoned.then_some("the node that ordered it did not finish").or(self.problem.as_deref())
    }
}

#[cfg(test)]
mod tests;
