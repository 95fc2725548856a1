//! The S3 settings of a bucket that decide what is kept: versioning and object lock.

use kepler_types::name::Name;
use kepler_types::quota::folders_of;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

use super::object_version::{Mode, Retention, Versioning};
use super::refusal::HistoryRefusal;
use super::{DAY, later};
use crate::procedure::Procedure;
use crate::records::update;

/// The settings of the top-level folder that is its key. The record outlives the bucket, with default values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Bucket {
    /// `None` if versioning was never enabled.
    #[n(0)]
    pub versioning: Option<Versioning>,
    /// `None` unless object lock is enabled.
    #[n(1)]
    pub lock: Option<LockSettings>,
    /// Whether a client has set MFA delete to disabled. It is never enabled, so this is only read back.
    #[n(2)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    pub is_mfa_delete_set: bool,
}

impl Record for Bucket {
    const PREFIX: &'static str = "history/buckets/";
    type Key = Name;
}

impl Cbor for Bucket {}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LockSettings {
    /// The retention of new versions that name none.
    #[n(0)]
    pub default: Option<DefaultRetention>,
    /// The longest retention that a version can get, if it is less than [`MAX_RETENTION_DAYS`].
    #[n(1)]
    pub max_days: Option<u32>,
}

/// The longest retention: 100 years, as on AWS.
pub const MAX_RETENTION_DAYS: u32 = 36_525;

impl LockSettings {
    /// Checks a retention that is set at `now`. Only whole days count, so the client's clock may be somewhat ahead.
    ///
    /// # Errors
    /// It is too long.
    pub fn check(&self, retention: Retention, now: UnixMillis) -> Result<(), HistoryRefusal> {
        let days = self.max_days.unwrap_or(u32::MAX).min(MAX_RETENTION_DAYS);
        if retention.until < later(now, DAY * (days + 1)) {
            Ok(())
        } else {
            Err(HistoryRefusal::RetentionTooLong(days))
        }
    }
}

/// A retention that begins when a version is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct DefaultRetention {
    #[n(0)]
    pub mode: Mode,
    #[n(1)]
    pub period: Period,
}

/// The length of a [`DefaultRetention`], in the unit that the client gave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Period {
    /// Days.
    #[n(0)]
    Days(#[n(0)] u32),
    /// Years of 365.25 days, so that one is never shorter than a calendar year by more than a day.
    #[n(1)]
    Years(#[n(0)] u32),
}

impl DefaultRetention {
    /// The retention of a version that is written at `now`.
    pub fn from(self, now: UnixMillis) -> Retention {
        let length = match self.period {
            Period::Days(days) => DAY * days,
            Period::Years(years) => DAY * 1_461 / 4 * years,
        };
        Retention { mode: self.mode, until: later(now, length) }
    }
}

pub fn bucket_of(name: &str) -> Option<Name> {
    folders_of(name).next()?.parse().ok()
}

/// Changes the settings of a bucket. Object lock stays enabled once it is, and so does the versioning that it needs.
pub fn change(bucket: Name, edit: impl Fn(&mut Bucket) + Send + Sync + 'static) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let change = |before: Option<Bucket>| {
            let before = before.unwrap_or_default();
            let mut after = before;
            edit(&mut after);
            let is_versioned = after.versioning.is_some_and(|versioning| !versioning.is_suspended);
            if (before.lock.is_some() || after.lock.is_some()) && !(after.lock.is_some() && is_versioned) {
                return Err(HistoryRefusal::LockNeedsVersioning(bucket.clone()).into());
            }
            if let Some(lock @ LockSettings { default: Some(default), .. }) = after.lock {
                lock.check(default.from(UnixMillis(0)), UnixMillis(0))?;
            }
            // Existing versions depend on the time at which versioning began.
            if let Some(Versioning { since, .. }) = before.versioning {
                after.versioning = Some(Versioning { since, is_suspended: !is_versioned });
            }
            Ok(Some(after))
        };
        update(&calls, &bucket, change).await
    })
}
