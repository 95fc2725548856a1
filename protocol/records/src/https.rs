//! Decides when a certificate is ordered, and when health warns.
//!
//! An order counts as failed from its start until it succeeds. The pause after a failure is therefore also the lease of the node
//! that orders, and a node that crashes in a loop stays within the rate limits of the certificate authority (CA).

use std::time::Duration;

use kepler_api::HttpsStatus;
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record, Singleton};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

/// How long an order may take.
pub const ORDER_WITHIN: Duration = Duration::from_secs(180);

/// The first order waits so long, until all nodes accept TLS connections.
const SETTLE: u64 = 5_000;

/// The pause after a failure doubles from the first to the second.
const RETRY_AFTER: (u64, u64) = (15 * MINUTE, 12 * HOUR);

/// Let's Encrypt allows five.
const FAILURES_PER_HOUR: usize = 4;

/// The pause after a success, in case a wrong clock takes the new certificate for old. Let's Encrypt issues five a week.
const AFTER_SUCCESS: u64 = 48 * HOUR;

/// A pause that ends later than this was set by a wrong clock.
const LONGEST_PAUSE: u64 = 8 * 24 * HOUR;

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
pub struct Issued {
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
}

impl Record for Issued {
    const PREFIX: &'static str = "https/certificate";
    type Key = Singleton;
}

impl Cbor for Issued {}

impl Issued {
    const fn lifetime(&self) -> u64 {
        self.until.0.saturating_sub(self.from.0)
    }

    const fn renew_at(&self) -> UnixMillis {
        UnixMillis(self.until.0 - self.lifetime() / 3)
    }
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
        }
        if (&self.site.directory, &self.site.name) != (&site.directory, &site.name) {
            self = Self { account: self.account, ..Self::default() };
        }
        if !self.is_running(now) {
            self.paused_until = UnixMillis(now.0 + SETTLE);
        }
        Self { is_enabled: true, site, ..self }
    }

    /// Begins the order `id`, if one is due. Beginning the same order again changes nothing.
    pub fn begin(mut self, id: u64, issued: Option<&Issued>, now: UnixMillis) -> Option<Self> {
        if self.order == Some(id) {
            return Some(self);
        }
        if !self.is_due(issued, now) {
            return None;
        }
        // Enough to reach the longest pause.
        self.failures.truncate(6);
        let pause = (RETRY_AFTER.0 << self.failures.len()).min(RETRY_AFTER.1);
        self.failures.insert(0, now);
        Some(Self { order: Some(id), challenge: None, paused_until: UnixMillis(now.0 + pause), ..self })
    }

    /// Ends the order with a certificate.
    pub fn succeed(self, issued: &Issued, now: UnixMillis) -> Self {
        let paused_until = UnixMillis(now.0 + (issued.lifetime() / 3).min(AFTER_SUCCESS));
        Self { order: None, challenge: None, failures: Vec::new(), problem: None, paused_until, ..self }
    }

    /// Ends the order without one. `retry_at` is the time that the CA has named.
    pub fn fail(self, problem: &str, retry_at: Option<UnixMillis>, now: UnixMillis) -> Self {
        let refused_until = retry_at.unwrap_or_default().min(UnixMillis(now.0 + LONGEST_PAUSE - HOUR));
        Self {
            order: None,
            challenge: None,
            problem: Some(problem.chars().take(600).collect()),
            refused_until,
            ..self
        }
    }

    /// Whether an order should begin.
    pub fn is_due(&self, issued: Option<&Issued>, now: UnixMillis) -> bool {
        self.is_enabled && self.next_order(issued, now) <= now
    }

    /// What an admin is shown.
    pub fn status(&self, issued: Option<&Issued>, now: UnixMillis) -> HttpsStatus {
        if !self.is_enabled {
            return HttpsStatus::default();
        }
        let (issued, next) = (self.matching(issued), self.next_order(issued, now));
        HttpsStatus {
            name: Some(self.site.name.clone()),
            expires: issued.map(|issued| issued.until),
            obtained_by: issued.map(|issued| issued.by),
            next_order: Some(next),
            is_ordering: self.is_running(now) || next.0 <= now.0 + SETTLE,
            problem: self.last_problem(now).map(str::to_owned),
        }
    }

    /// A reason for health. For a certificate of 90 days it appears 29 days before the expiry.
    pub fn warning(&self, issued: Option<&Issued>, now: UnixMillis) -> Option<String> {
        let (name, problem) = (&self.site.name, self.last_problem(now));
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
            _ => return None,
        };
        let cause = problem.map(|problem| format!(": {problem}")).unwrap_or_default();
        Some(format!("{state}{cause}; see `kepler https status`"))
    }

    fn matching<'a>(&self, issued: Option<&'a Issued>) -> Option<&'a Issued> {
        issued.filter(|issued| issued.name == self.site.name && issued.directory == self.site.directory)
    }

    fn next_order(&self, issued: Option<&Issued>, now: UnixMillis) -> UnixMillis {
        let hourly = self.failures.get(FAILURES_PER_HOUR - 1).map(|began| UnixMillis(began.0 + HOUR));
        let pauses = [self.paused_until, self.refused_until].into_iter().chain(hourly);
        let pauses = pauses.filter(|end| end.0 <= now.0 + LONGEST_PAUSE);
        pauses.chain(self.matching(issued).map(Issued::renew_at)).fold(now, Ord::max)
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
mod tests {
    use super::*;

    const DAY: u64 = 24 * HOUR;

    fn enabled() -> Renewal {
        Renewal::default().enable(Site::default(), UnixMillis(0))
    }

    fn issued() -> Issued {
        let Site { name, directory, .. } = Site::default();
        Issued {
            name,
            directory,
            sealed: Vec::new(),
            from: UnixMillis(0),
            until: UnixMillis(90 * DAY),
            by: "a".parse().unwrap(),
        }
    }

    /// The minutes at which orders begin, if each ends as `end` says.
    fn orders(
        minutes: std::ops::Range<u64>,
        issued: Option<&Issued>,
        end: impl Fn(Renewal, UnixMillis) -> Renewal,
    ) -> Vec<u64> {
        let (mut renewal, mut began) = (enabled(), Vec::new());
        for minute in minutes {
            let now = UnixMillis(minute * MINUTE);
            if let Some(running) = renewal.clone().begin(minute, issued, now) {
                renewal = end(running, now);
                began.push(minute);
            }
        }
        began
    }

    #[test]
    fn crashes_impatient_admins_and_wrong_clocks_stay_within_the_rate_limits() {
        assert_eq!(
            orders(0..2_400, None, |crashed, _| crashed),
            [1, 16, 46, 106, 226, 466, 946, 1_666, 2_386]
        );
        let retried = |retry_at| {
            move |order: Renewal, now| order.fail("no", retry_at, now).enable(Site::default(), now)
        };
        assert_eq!(orders(0..62, None, retried(None)), [1, 2, 3, 4, 61]);
        assert_eq!(orders(0..181, None, retried(Some(UnixMillis(3 * HOUR)))), [1, 180]);
        let a_week_next_year = 365 * 1_440..372 * 1_440;
        assert_eq!(
            orders(a_week_next_year, Some(&issued()), |order, now| order.succeed(&issued(), now)).len(),
            4
        );
    }

    #[test]
    fn one_node_orders_at_a_time_and_a_wrong_clock_blocks_no_other() {
        let now = UnixMillis(MINUTE);
        let running = enabled().begin(1, None, now).unwrap();
        assert_eq!(running.clone().begin(1, None, now).as_ref(), Some(&running));
        assert_eq!(running.enable(Site::default(), now).begin(2, None, UnixMillis(2 * MINUTE)), None);
        assert!(enabled().begin(1, None, UnixMillis(365 * DAY)).unwrap().is_due(None, now));
    }

    #[test]
    fn renewal_begins_a_month_before_the_expiry_and_health_warns_a_day_later() {
        let (issued, day) = (issued(), |day| UnixMillis(day * DAY));
        assert!(!enabled().is_due(Some(&issued), day(59)));
        let failed = enabled().begin(1, Some(&issued), day(60)).unwrap().fail("port closed", None, day(60));
        assert_eq!(failed.warning(Some(&issued), day(61)), None);
        assert!(failed.warning(Some(&issued), day(62)).unwrap().contains("not renewed: port closed"));
        assert_eq!(Renewal { is_enabled: false, ..failed }.warning(Some(&issued), day(62)), None);
    }
}
