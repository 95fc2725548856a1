//! S3's lifecycle rules. They are evaluated when the sweep runs, so a changed rule applies to existing objects.
//!
//! Expiration destroys nothing itself. It deletes a name or removes a version, and both leave ordinary history.

use std::collections::BTreeMap;

use kepler_types::name::Name;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot, Version};
use minicbor::{Decode, Encode};

use super::object_lock::{States, is_locked};
use super::object_version::{Chain, Entry, Protection};
use super::{DAY, floor, later};
use crate::procedure::Procedure;
use crate::records::update;

/// The most rules of a bucket, as in S3.
pub const MAX_RULES: usize = 1_000;

/// The attribute that holds the tags of an object, as a JSON object.
pub const TAGS_ATTRIBUTE: &str = "kepler.tags";

/// The rules of the bucket that is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Lifecycle {
    /// In the client's order, which has no meaning.
    #[n(0)]
    pub rules: Vec<Rule>,
    /// The client's choice of the least size for transitions. There are none, so it is only read back.
    #[n(1)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    pub varies_by_storage_class: bool,
}

impl Record for Lifecycle {
    const PREFIX: &'static str = "history/lifecycles/";
    type Key = Name;
}

impl Cbor for Lifecycle {}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Rule {
    /// The client's name for it.
    #[n(0)]
    pub id: String,
    /// Whether it is applied.
    #[n(1)]
    pub enabled: bool,
    #[n(2)]
    pub filter: Filter,
    /// When current versions are deleted.
    #[n(3)]
    pub expiration: Option<Expiration>,
    /// Whether a delete marker without any version below it is removed.
    #[n(4)]
    pub expired_delete_markers: bool,
    /// When noncurrent versions are removed.
    #[n(5)]
    pub noncurrent: Option<Noncurrent>,
    /// After how many days an unfinished upload is aborted.
    #[n(6)]
    pub abort_uploads_days: Option<u32>,
    /// How the client wrote it. `None` if an earlier release stored it.
    #[n(7)]
    pub form: Option<RuleForm>,
}

/// Which optional elements the XML of a rule had. They change nothing, but Terraform fails unless it reads them back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RuleForm {
    /// A `Prefix` outside the filter, as older clients send it.
    #[n(0)]
    pub has_rule_prefix: bool,
    /// A `Filter`, which may be empty.
    #[n(1)]
    pub has_filter: bool,
    /// An `And` in the filter, which may have a single condition.
    #[n(2)]
    pub has_and: bool,
    /// A `Prefix` in the filter, which may be empty.
    #[n(3)]
    pub has_filter_prefix: bool,
    /// An `ExpiredObjectDeleteMarker`, which may be false.
    #[n(4)]
    pub has_marker_flag: bool,
}

/// Selects objects. All its parts must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Filter {
    /// What their keys begin with.
    #[n(0)]
    pub prefix: String,
    /// Tags that they have.
    #[n(1)]
    pub tags: Vec<(String, String)>,
    /// A size in bytes that they exceed.
    #[n(2)]
    pub larger_than: Option<u64>,
    /// A size in bytes that they stay below.
    #[n(3)]
    pub smaller_than: Option<u64>,
}

/// When a current version expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Expiration {
    /// At the first midnight (UTC) after it has reached this age.
    #[n(0)]
    Days(#[n(0)] u32),
    /// From this time on.
    #[n(1)]
    Date(#[n(0)] UnixMillis),
}

/// When a noncurrent version expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Noncurrent {
    /// At the first midnight (UTC) after it has been noncurrent for this long.
    #[n(0)]
    pub days: u32,
    /// Unless it is among this many newest noncurrent versions.
    #[n(1)]
    pub keep_newer: Option<u32>,
}

/// What the rules do with one object, now or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Deletes the name if this is still its head.
    Delete(Dot),
    /// Removes the version with this identity, which was created with this lock.
    Remove(Dot, Protection),
}

impl Filter {
    /// `tags` replaces those in the attributes. A delete marker has neither tags nor a size.
    fn matches(&self, key: &str, content: Option<&Content>, tags: Option<&[u8]>) -> bool {
        let size = content.map_or(0, |content| content.size);
        let has_tags = || {
            let json = tags.or_else(|| content?.attributes.get(TAGS_ATTRIBUTE)).unwrap_or_default();
            let tags: BTreeMap<String, String> = serde_json::from_slice(json).unwrap_or_default();
            self.tags.iter().all(|(key, value)| tags.get(key) == Some(value))
        };
        key.starts_with(&self.prefix)
            && self.larger_than.is_none_or(|bound| size > bound)
            && self.smaller_than.is_none_or(|bound| size < bound)
            && (self.tags.is_empty() || has_tags())
    }
}

impl Lifecycle {
    pub const fn new(rules: Vec<Rule>) -> Self {
        Self { rules, varies_by_storage_class: false }
    }

    /// Whether a rule is enabled.
    pub fn is_active(&self) -> bool {
        self.rules.iter().any(|rule| rule.enabled)
    }

    /// When a current version with this key expires, and the id of the rule. `tags` replaces those in its attributes.
    pub fn expiry(
        &self,
        key: &str,
        content: &Content,
        tags: Option<&[u8]>,
        created_at: UnixMillis,
    ) -> Option<(UnixMillis, &str)> {
        self.earliest(key, Some(content), tags, |rule| {
            let due = match rule.expiration? {
                Expiration::Days(days) => midnight_after(created_at, days),
                Expiration::Date(date) => date,
            };
            Some((due, rule.id.as_str()))
        })
    }

    /// When an unfinished upload of this key is aborted.
    pub(super) fn aborts_at(&self, key: &str, began: UnixMillis) -> Option<UnixMillis> {
        self.earliest(key, None, None, |rule| Some(midnight_after(began, rule.abort_uploads_days?)))
    }

    /// What happens to the head of a name in a bucket without versioning, and when.
    pub(super) fn unversioned_action(&self, key: &str, head: &Version) -> Option<(UnixMillis, Action)> {
        let (due, _) = self.expiry(key, head.content.as_ref()?, None, head.created_at)?;
        Some((due, Action::Delete(head.dot)))
    }

    /// What happens to the versions of a name and when, the oldest version first.
    pub(super) fn actions(
        &self,
        key: &str,
        chain: &Chain,
        states: &States,
        now: UnixMillis,
    ) -> Vec<(UnixMillis, Action)> {
        let tags = |entry: &Entry| states.get(&entry.identity).and_then(|state| state.tags.as_deref());
        let Some((latest, noncurrent)) = chain.entries().split_first() else { return Vec::new() };
        // An implied marker ends with the version below it, and must not push a version out of the newest ones.
        let noncurrent: Vec<&Entry> = noncurrent.iter().filter(|entry| !entry.is_implied()).collect();
        let mut actions = Vec::new();
        let mut older_ones_stay = false;
        for (newer, entry) in noncurrent.iter().enumerate().rev() {
            let protection = states.get(&entry.identity).map_or(entry.protection, |state| state.protection);
            let due = self.earliest(key, entry.content.as_ref(), tags(entry), |rule| {
                let rule = rule
                    .noncurrent
                    .filter(|rule| rule.keep_newer.is_none_or(|kept| newer >= kept as usize))?;
                Some(midnight_after(entry.noncurrent_since?, rule.days))
            });
            // An implied marker ends with the version below it, which would make an older version current.
            let carries_marker = newer == 0 && older_ones_stay && chain.implied_marker().is_some();
            let due = due.filter(|_| !protection.legal_hold && !carries_marker);
            let due = due.map(|due| protection.retention.map_or(due, |retention| due.max(retention.until)));
            older_ones_stay |= due.is_none_or(|due| due > now) || is_locked(&protection, now, false);
            actions.extend(due.map(|due| (due, Action::Remove(entry.identity, entry.protection))));
        }
        if let Some(content) = &latest.content {
            let due = self.expiry(key, content, tags(latest), latest.created_at);
            actions.extend(due.map(|(due, _)| (due, Action::Delete(latest.dot))));
        } else if noncurrent.is_empty() {
            let due = self.earliest(key, None, None, |rule| match rule.expiration {
                _ if rule.expired_delete_markers => Some(UnixMillis(0)),
                Some(Expiration::Days(days)) => Some(midnight_after(latest.created_at, days)),
                _ => None,
            });
            actions.extend(due.map(|due| (due, Action::Remove(latest.identity, latest.protection))));
        }
        actions
    }

    /// The earliest time that an enabled rule gives for an object.
    fn earliest<'a, T: Ord>(
        &'a self,
        key: &str,
        content: Option<&Content>,
        tags: Option<&[u8]>,
        due: impl Fn(&'a Rule) -> Option<T>,
    ) -> Option<T> {
        self.rules
            .iter()
            .filter(|rule| rule.enabled && rule.filter.matches(key, content, tags))
            .filter_map(due)
            .min()
    }
}

/// The first midnight after `days` have passed since `time`.
fn midnight_after(time: UnixMillis, days: u32) -> UnixMillis {
    later(floor(later(time, DAY * days), DAY), DAY)
}

pub fn set(bucket: Name, lifecycle: Lifecycle) -> Procedure<()> {
    Procedure::new(async move |calls| update(&calls, &bucket, |_| Ok(Some(lifecycle.clone()))).await)
}
