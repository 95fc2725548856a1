//! Object lock: a bucket's configuration, the lock headers of a write, and the retention and legal hold of a version.

use kepler_base::clock::wall_clock;
use kepler_records::history::bucket::{DefaultRetention, LockSettings, Period};
use kepler_records::history::object_lock::Edit;
use kepler_records::history::object_version::{Mode, Protection, Retention};
use kepler_types::time::UnixMillis;
use s3s::dto::{
    self, ObjectLockConfiguration, ObjectLockEnabled, ObjectLockLegalHold, ObjectLockRetention,
    ObjectLockRule,
};
use s3s::{S3Error, S3Result, s3_error};
use warp::http::{HeaderMap, StatusCode};

use crate::access::Asker;
use crate::error::{custom, write_error};
use crate::versioning::VersionSelector;
use crate::{buckets, names, object, settings};

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";

/// The longest default retention, as on AWS.
const MAX_YEARS: u32 = 100;

fn parse_mode(text: &str) -> Option<Mode> {
    [Mode::Governance, Mode::Compliance].into_iter().find(|mode| mode_name(*mode) == text)
}

const fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Governance => "GOVERNANCE",
        Mode::Compliance => "COMPLIANCE",
    }
}

fn parse_hold(text: &str) -> Option<bool> {
    [true, false].into_iter().find(|is_on| hold_name(*is_on) == text)
}

const fn hold_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

fn malformed_mode() -> S3Error {
    s3_error!(MalformedXML, "The retention mode is GOVERNANCE or COMPLIANCE.")
}

fn retention(mode: Mode, until: UnixMillis) -> S3Result<Retention> {
    if until <= wall_clock() {
        return Err(s3_error!(InvalidArgument, "The retain-until date must be in the future."));
    }
    Ok(Retention { mode, until })
}

/// Whether a request asks to bypass governance retention.
pub fn bypasses(asker: &Asker) -> bool {
    asker.header("x-amz-bypass-governance-retention").is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Fails unless the bucket has object lock.
async fn demand_enabled(asker: &Asker, bucket: &str) -> S3Result<()> {
    // Object lock is never turned off, so only its absence needs a majority.
    let is_known = asker.caller.touches(names::folder(bucket)?.as_str())
        && settings::local(asker, bucket).await?.lock.is_some();
    if is_known || buckets::settings(asker, bucket).await?.lock.is_some() {
        return Ok(());
    }
    // Clients match these words.
    Err(s3_error!(InvalidRequest, "Bucket is missing ObjectLockConfiguration"))
}

/// The lock that the headers of a write ask for.
pub async fn requested(asker: &Asker, bucket: &str) -> S3Result<Protection> {
    let retention = match (asker.header(MODE), asker.header(UNTIL)) {
        (None, None) => None,
        (Some(mode), Some(until)) => {
            let mode = parse_mode(mode)
                .ok_or_else(|| s3_error!(InvalidArgument, "{MODE} is GOVERNANCE or COMPLIANCE."))?;
            let until = until.parse().map_err(|error| s3_error!(InvalidArgument, "{UNTIL}: {error}."))?;
            Some(retention(mode, until)?)
        }
        _ => return Err(s3_error!(InvalidArgument, "{MODE} and {UNTIL} must be given together.")),
    };
    let legal_hold =
        asker.header(LEGAL_HOLD).map_or(Some(false), |text| parse_hold(&text.to_ascii_uppercase()));
    let legal_hold = legal_hold.ok_or_else(|| s3_error!(InvalidArgument, "{LEGAL_HOLD} is ON or OFF."))?;
    let protection = Protection { retention, legal_hold };
    if protection != Protection::default() {
        demand_enabled(asker, bucket).await?;
    }
    // The writer checks this too, but for a multipart upload only after all parts were sent.
    if let Some(retention) = retention
        && let Some(lock) = settings::recent(asker, bucket).await?.lock
    {
        lock.check(retention, wall_clock()).map_err(|refused| write_error(refused.into()))?;
    }
    Ok(protection)
}

/// Adds the lock of a version to the headers of GET and HEAD.
pub fn describe(protection: Protection, headers: &mut HeaderMap) {
    if let Some(Retention { mode, until }) = protection.retention {
        names::set_header(headers, MODE, mode_name(mode));
        names::set_header(headers, UNTIL, until);
    }
    if protection.legal_hold {
        names::set_header(headers, LEGAL_HOLD, hold_name(true));
    }
}

pub async fn configuration(asker: &Asker, bucket: &str) -> S3Result<ObjectLockConfiguration> {
    let Some(LockSettings { default, .. }) = buckets::settings(asker, bucket).await?.lock else {
        return Err(s3_error!(ObjectLockConfigurationNotFoundError, "The bucket has no object lock."));
    };
    let rule = default.map(|DefaultRetention { mode, period }| {
        let (days, years) = match period {
            Period::Days(days) => (Some(days as i32), None),
            Period::Years(years) => (None, Some(years as i32)),
        };
        let mode = Some(mode_name(mode).to_owned().into());
        ObjectLockRule { default_retention: Some(dto::DefaultRetention { days, mode, years }) }
    });
    let object_lock_enabled = Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED));
    Ok(ObjectLockConfiguration { object_lock_enabled, rule })
}

pub async fn configure(
    asker: &Asker,
    bucket: &str,
    configuration: Option<ObjectLockConfiguration>,
) -> S3Result<()> {
    let ObjectLockConfiguration { object_lock_enabled, rule } = configuration.unwrap_or_default();
    if object_lock_enabled.is_none_or(|enabled| enabled.as_str() != ObjectLockEnabled::ENABLED) {
        return Err(s3_error!(
            MalformedXML,
            "ObjectLockEnabled must be Enabled: object lock cannot be turned off."
        ));
    }
    let default = rule.and_then(|rule| rule.default_retention).map(default_retention).transpose()?;
    buckets::change_settings(asker, bucket, move |settings| {
        settings.lock.get_or_insert_default().default = default
    })
    .await
}

fn default_retention(xml: dto::DefaultRetention) -> S3Result<DefaultRetention> {
    let mode = xml.mode.and_then(|mode| parse_mode(mode.as_str())).ok_or_else(malformed_mode)?;
    let within = |count: i32, most: u32| {
        u32::try_from(count).ok().filter(|count| (1..=most).contains(count)).ok_or_else(|| {
            let why = format!("A default retention lasts from one day to {MAX_YEARS} years.");
            custom("InvalidRetentionPeriod", StatusCode::BAD_REQUEST, why)
        })
    };
    let period = match (xml.days, xml.years) {
        (Some(days), None) => Period::Days(within(days, MAX_YEARS * 365)?),
        (None, Some(years)) => Period::Years(within(years, MAX_YEARS)?),
        _ => return Err(s3_error!(MalformedXML, "A default retention has either Days or Years.")),
    };
    Ok(DefaultRetention { mode, period })
}

async fn protection(asker: &Asker, bucket: &str, key: &str) -> S3Result<Protection> {
    demand_enabled(asker, bucket).await?;
    Ok(object::open(asker, bucket, key).await?.protection)
}

async fn edit(asker: &Asker, bucket: &str, key: &str, edit: Edit) -> S3Result<()> {
    demand_enabled(asker, bucket).await?;
    let wanted = VersionSelector::for_change(asker, bucket).await?;
    object::edit(asker, bucket, key, wanted, edit).await.map(drop)
}

pub async fn get_retention(asker: &Asker, bucket: &str, key: &str) -> S3Result<ObjectLockRetention> {
    let Some(Retention { mode, until }) = protection(asker, bucket, key).await?.retention else {
        return Err(s3_error!(NoSuchObjectLockConfiguration, "The version has no retention."));
    };
    let mode = Some(mode_name(mode).to_owned().into());
    Ok(ObjectLockRetention { mode, retain_until_date: Some(names::timestamp(until)) })
}

/// Sets a retention. An empty document removes it.
pub async fn set_retention(
    asker: &Asker,
    bucket: &str,
    key: &str,
    xml: Option<ObjectLockRetention>,
) -> S3Result<()> {
    let ObjectLockRetention { mode, retain_until_date } = xml.unwrap_or_default();
    let to = match (mode.filter(|mode| !mode.as_str().is_empty()), retain_until_date) {
        (None, None) => None,
        (Some(mode), Some(until)) => {
            Some(retention(parse_mode(mode.as_str()).ok_or_else(malformed_mode)?, names::millis(&until)?)?)
        }
        _ => {
            return Err(s3_error!(
                MalformedXML,
                "A retention has both a Mode and a RetainUntilDate, or neither."
            ));
        }
    };
    edit(asker, bucket, key, Edit::Retention { to, bypass: bypasses(asker) }).await
}

pub async fn get_legal_hold(asker: &Asker, bucket: &str, key: &str) -> S3Result<ObjectLockLegalHold> {
    let is_on = protection(asker, bucket, key).await?.legal_hold;
    Ok(ObjectLockLegalHold { status: Some(hold_name(is_on).to_owned().into()) })
}

pub async fn set_legal_hold(
    asker: &Asker,
    bucket: &str,
    key: &str,
    xml: Option<ObjectLockLegalHold>,
) -> S3Result<()> {
    let is_on = xml.and_then(|hold| parse_hold(hold.status?.as_str()));
    let is_on = is_on.ok_or_else(|| s3_error!(MalformedXML, "The status of a legal hold is ON or OFF."))?;
    edit(asker, bucket, key, Edit::LegalHold(is_on)).await
}
