//! The state of each device's two-way sync: which reports are stored, and when a stuck sync is a problem.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use kepler_api::{SyncInfo, SyncReport, SyncState};
use kepler_types::access::{CallerId, InvalidKeyId, UserName};
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use sha2::{Digest as _, Sha256};

/// How often a report that changes nothing but the times is stored.
const REFRESH_AFTER: Duration = Duration::from_secs(3_600);

/// A device that has been silent for this long is switched off.
const OFF_AFTER: Duration = Duration::from_secs(3 * 3_600);

/// A sync that has been silent for this long is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(90 * 86_400);

/// Tells the records of syncs apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncKey {
    /// The user, or the key itself if it has none.
    pub account: CallerId,
    /// The key that the sync uses.
    pub caller: CallerId,
    /// [`SyncReport::id`]
    pub id: String,
}

impl SyncKey {
    /// An id that reveals neither the user nor the key.
    pub fn public_id(&self) -> String {
        let digest = Sha256::digest(self.to_string());
        format!("{:016x}", u64::from_be_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes")))
    }
}

impl fmt::Display for SyncKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.account, self.caller, self.id)
    }
}

impl FromStr for SyncKey {
    type Err = InvalidKeyId;

    fn from_str(text: &str) -> Result<Self, InvalidKeyId> {
        let (account, rest) = text.split_once('/').ok_or(InvalidKeyId)?;
        let (caller, id) = rest.split_once('/').ok_or(InvalidKeyId)?;
        Ok(Self { account: account.parse()?, caller: caller.parse()?, id: id.to_owned() })
    }
}

/// What the cluster keeps of a sync's reports. All times are by the nodes' clocks.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SyncRecord {
    #[n(0)]
    device: String,
    #[n(1)]
    folder: String,
    #[n(2)]
    last_contact: UnixMillis,
    #[n(3)]
    last_sync: Option<UnixMillis>,
    #[n(4)]
    stuck_since: Option<UnixMillis>,
    /// Present while it is stuck. It may name files.
    #[n(5)]
    reason: Option<String>,
}

impl Record for SyncRecord {
    const PREFIX: &'static str = "sync/devices/";
    type Key = SyncKey;
}

impl Cbor for SyncRecord {}

impl SyncRecord {
    /// The record to write for a report that arrived at `at`; `None` if `stored` will do.
    pub fn after(stored: Option<&Self>, report: &SyncReport, at: UnixMillis) -> Option<Self> {
        let mut new = Self {
            device: report.device().to_owned(),
            folder: report.folder().to_owned(),
            last_contact: at,
            last_sync: stored.and_then(|stored| stored.last_sync),
            stuck_since: stored.and_then(|stored| stored.stuck_since),
            reason: stored.and_then(|stored| stored.reason.clone()),
        };
        match report.state() {
            // A stuck sync also works, whenever it tries again or is restarted.
            SyncState::Working => {}
            SyncState::Synced => {
                new.last_sync = Some(at);
                new.stuck_since = None;
                new.reason = None;
            }
            SyncState::Stuck(reason) => {
                new.stuck_since.get_or_insert(at);
                new.reason = Some(reason.clone());
            }
        }
        let Some(stored) = stored else { return Some(new) };
        // Another node has stored a later report. One that is far ahead came from a wrong clock.
        if at < stored.last_contact && distance(at, stored.last_contact) < REFRESH_AFTER {
            return None;
        }
        let has_changed = new.stuck_since != stored.stuck_since
            || new.device != stored.device
            || new.folder != stored.folder;
        // A reason may count files, and so change with every report.
        let is_due = distance(at, stored.last_contact) >= REFRESH_AFTER;
        let is_sync_due = new.last_sync != stored.last_sync
            && stored.last_sync.is_none_or(|last_sync| distance(at, last_sync) >= REFRESH_AFTER);
        (has_changed || is_due || is_sync_due).then_some(new)
    }

    /// When it last reported.
    pub const fn last_contact(&self) -> UnixMillis {
        self.last_contact
    }

    /// Whether the record can be deleted.
    pub fn has_expired(&self, now: UnixMillis) -> bool {
        elapsed(self.last_contact, now) >= FORGET_AFTER
    }

    /// Since when it has been stuck, if that is at least `patience` ago and the device is still switched on.
    pub fn overdue_since(&self, now: UnixMillis, patience: Duration) -> Option<UnixMillis> {
        let since = self.stuck_since?;
        // Counted up to the last contact, because the device may have been switched off since.
        (self.is_running(now) && elapsed(since, self.last_contact) >= patience).then_some(since)
    }

    /// The name of its device.
    pub fn device(&self) -> &str {
        &self.device
    }

    /// The record as the API shows it.
    pub fn into_info(self, key: SyncKey, user: Option<UserName>, now: UnixMillis) -> SyncInfo {
        SyncInfo {
            id: key.public_id(),
            key: key.caller,
            user,
            is_running: self.is_running(now),
            device: self.device,
            folder: self.folder,
            stuck_since: self.stuck_since,
            reason: self.reason,
            last_sync: self.last_sync,
            last_contact: self.last_contact,
        }
    }

    fn is_running(&self, now: UnixMillis) -> bool {
        elapsed(self.last_contact, now) < OFF_AFTER
    }
}

const fn elapsed(since: UnixMillis, now: UnixMillis) -> Duration {
    Duration::from_millis(now.0.saturating_sub(since.0))
}

const fn distance(one: UnixMillis, other: UnixMillis) -> Duration {
    Duration::from_millis(one.0.abs_diff(other.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    /// A record, and how often it was written.
    #[derive(Default)]
    struct Cluster {
        record: Option<SyncRecord>,
        writes: usize,
    }

    impl Cluster {
        fn report(&mut self, minutes: u64, state: SyncState) {
            let report = SyncReport::new("a", "laptop", "anna/", state).unwrap();
            if let Some(new) = SyncRecord::after(self.record.as_ref(), &report, minute(minutes)) {
                self.record = Some(new);
                self.writes += 1;
            }
        }

        fn overdue_since(&self, minutes: u64) -> Option<UnixMillis> {
            self.record.as_ref().unwrap().overdue_since(minute(minutes), DAY)
        }
    }

    const fn minute(number: u64) -> UnixMillis {
        UnixMillis(number * 60_000)
    }

    fn stuck(files: u64) -> SyncState {
        SyncState::Stuck(format!("{files} files have failed"))
    }

    #[test]
    fn a_busy_day_is_written_once_an_hour() {
        let mut cluster = Cluster::default();
        for minutes in 0..1_440 {
            cluster.report(minutes, SyncState::Synced);
            cluster.report(minutes, SyncState::Working);
        }
        assert_eq!(cluster.writes, 24);
        assert_eq!(cluster.record.unwrap().last_sync, Some(minute(1_380)));
    }

    #[test]
    fn a_sync_is_a_problem_after_a_day_of_being_stuck_until_it_has_synchronized() {
        let mut cluster = Cluster::default();
        cluster.report(0, SyncState::Synced);
        for minutes in 1..=1_441 {
            assert_eq!(cluster.overdue_since(minutes), None, "minute {minutes}");
            cluster.report(minutes, stuck(minutes));
            cluster.report(minutes, SyncState::Working);
        }
        assert_eq!(cluster.overdue_since(1_441), Some(minute(1)));
        assert_eq!(cluster.writes, 26);
        cluster.report(1_442, SyncState::Synced);
        assert_eq!(cluster.overdue_since(1_442), None);
    }

    #[test]
    fn a_device_that_is_switched_off_is_no_problem_and_is_forgotten() {
        let mut cluster = Cluster::default();
        cluster.report(0, stuck(1));
        cluster.report(1_400, stuck(1));
        assert_eq!(cluster.overdue_since(1_450), None);
        cluster.report(3_000, stuck(1));
        assert_eq!(cluster.overdue_since(3_179), Some(minute(0)));
        assert_eq!(cluster.overdue_since(3_180), None);
        let record = cluster.record.unwrap();
        assert!(!record.has_expired(minute(90 * 1_440)) && record.has_expired(minute(93 * 1_440)));
    }

    #[test]
    fn a_late_report_is_dropped_and_a_wrong_clock_blocks_nothing() {
        let mut cluster = Cluster::default();
        cluster.report(1_000, SyncState::Synced);
        cluster.report(999, stuck(1));
        assert_eq!(cluster.writes, 1);
        cluster.report(5, stuck(1));
        assert_eq!(cluster.record.unwrap().stuck_since, Some(minute(5)));
    }

    #[test]
    fn a_record_keeps_its_encoding() {
        let mut cluster = Cluster::default();
        cluster.report(0, SyncState::Synced);
        cluster.report(0, SyncState::Stuck("x".to_owned()));
        let encoded = hex::encode(minicbor::to_vec(cluster.record.unwrap()).unwrap());
        assert_eq!(encoded, "a600666c6170746f700165616e6e612f020003000400056178");
    }
}
