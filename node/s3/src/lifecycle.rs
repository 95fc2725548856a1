//! A bucket's lifecycle rules, between their XML and the record that the sweep evaluates.
//!
//! Elements that the sweep would not carry out, such as transitions, are refused by the table of operations.

use std::collections::BTreeSet;
use std::mem;

use kepler_http::headers::http_date;
use kepler_records::history::lifecycle::{
    Expiration, Filter, Lifecycle, MAX_RULES, Noncurrent, Rule, RuleForm,
};
use kepler_types::time::UnixMillis;
use kepler_types::version::Content;
use s3s::dto::{
    AbortIncompleteMultipartUpload, BucketLifecycleConfiguration, ExpirationStatus,
    GetBucketLifecycleConfigurationOutput, LifecycleExpiration, LifecycleRule, LifecycleRuleAndOperator,
    LifecycleRuleFilter, NoncurrentVersionExpiration, PutBucketLifecycleConfigurationOutput, Tag,
    TransitionDefaultMinimumObjectSize as MinimumSize,
};
use s3s::{S3Result, s3_error};

use crate::access::Asker;
use crate::error::{read_error, write_error};
use crate::tags::TagSet;
use crate::{buckets, names};

// The limits of AWS.
const MAX_ID_CHARS: usize = 255;
const MAX_KEPT_VERSIONS: u32 = 100;

/// It has no effect, but Terraform waits until it reads back the value that it has set.
const MINIMUM_SIZE: &str = "x-amz-transition-default-minimum-object-size";

const DAY_MILLIS: u64 = 86_400_000;

/// The `x-amz-expiration` of a current object, if a rule expires it. The header is only a notice, so rules that cannot be read
/// fail no request; health reports them.
pub async fn expiry(
    asker: &Asker,
    bucket: &str,
    key: &str,
    content: &Content,
    tags: &TagSet,
    created_at: UnixMillis,
) -> Option<String> {
    let rules = asker.unchecked().local_lifecycle(&names::folder(bucket).ok()?).await.ok();
    let rules = rules.filter(|rules| rules.is_active())?;
    let (_, key) = names::split_slashes(key);
    let (due, id) = rules.expiry(key, content, Some(&tags.to_json()), created_at)?;
    Some(format!("expiry-date=\"{}\", rule-id=\"{}\"", http_date(due), names::url("", id)))
}

pub async fn get(asker: &Asker, bucket: &str) -> S3Result<GetBucketLifecycleConfigurationOutput> {
    buckets::demand(asker, bucket).await?;
    let Lifecycle { rules, varies_by_storage_class } =
        asker.services.lifecycle(&names::folder(bucket)?).await.map_err(read_error)?;
    if rules.is_empty() {
        return Err(s3_error!(NoSuchLifecycleConfiguration, "The bucket has no lifecycle rules."));
    }
    Ok(GetBucketLifecycleConfigurationOutput {
        rules: Some(rules.into_iter().map(to_xml).collect()),
        transition_default_minimum_object_size: Some(minimum_size(varies_by_storage_class)),
    })
}

pub async fn set(
    asker: &Asker,
    bucket: &str,
    xml: Option<BucketLifecycleConfiguration>,
) -> S3Result<PutBucketLifecycleConfigurationOutput> {
    let varies_by_storage_class = match asker.header(MINIMUM_SIZE) {
        None | Some(MinimumSize::ALL_STORAGE_CLASSES_128K) => false,
        Some(MinimumSize::VARIES_BY_STORAGE_CLASS) => true,
        Some(_) => {
            return Err(s3_error!(
                InvalidArgument,
                "{MINIMUM_SIZE} is all_storage_classes_128K or varies_by_storage_class."
            ));
        }
    };
    replace(
        asker,
        bucket,
        Lifecycle { rules: parse(xml.unwrap_or_default().rules)?, varies_by_storage_class },
    )
    .await?;
    Ok(PutBucketLifecycleConfigurationOutput {
        transition_default_minimum_object_size: Some(minimum_size(varies_by_storage_class)),
    })
}

pub async fn delete(asker: &Asker, bucket: &str) -> S3Result<()> {
    replace(asker, bucket, Lifecycle::default()).await
}

async fn replace(asker: &Asker, bucket: &str, lifecycle: Lifecycle) -> S3Result<()> {
    buckets::demand(asker, bucket).await?;
    asker.services.set_lifecycle(&names::folder(bucket)?, lifecycle).await.map_err(write_error)
}

fn minimum_size(varies_by_storage_class: bool) -> MinimumSize {
    MinimumSize::from_static(match varies_by_storage_class {
        true => MinimumSize::VARIES_BY_STORAGE_CLASS,
        false => MinimumSize::ALL_STORAGE_CLASSES_128K,
    })
}

fn parse(xml: Vec<LifecycleRule>) -> S3Result<Vec<Rule>> {
    if !(1..=MAX_RULES).contains(&xml.len()) {
        return Err(s3_error!(MalformedXML, "A lifecycle configuration has 1 to {MAX_RULES} rules."));
    }
    let mut rules: Vec<Rule> = xml.into_iter().map(rule).collect::<S3Result<_>>()?;
    let mut ids = BTreeSet::new();
    if let Some(rule) = rules.iter().find(|rule| !rule.id.is_empty() && !ids.insert(rule.id.clone())) {
        return Err(s3_error!(InvalidArgument, "Two rules have the ID {}.", rule.id));
    }
    let unused = (1..).map(|number| format!("rule-{number}")).filter(|id| !ids.contains(id));
    for (rule, id) in rules.iter_mut().filter(|rule| rule.id.is_empty()).zip(unused) {
        rule.id = id;
    }
    Ok(rules)
}

fn positive(element: &str, number: i32) -> S3Result<u32> {
    let number = u32::try_from(number).ok().filter(|number| *number > 0);
    number.ok_or_else(|| s3_error!(InvalidArgument, "{element} must be a positive integer."))
}

fn rule(xml: LifecycleRule) -> S3Result<Rule> {
    let form = sent_form(&xml);
    let id = xml.id.unwrap_or_default();
    if id.chars().count() > MAX_ID_CHARS {
        return Err(s3_error!(InvalidArgument, "The ID of a rule has at most {MAX_ID_CHARS} characters."));
    }
    let enabled = match xml.status.as_str() {
        ExpirationStatus::ENABLED => true,
        ExpirationStatus::DISABLED => false,
        _ => return Err(s3_error!(MalformedXML, "The status of a rule is Enabled or Disabled.")),
    };
    let (expiration, expired_delete_markers) = expiration(xml.expiration.unwrap_or_default())?;
    let abort =
        xml.abort_incomplete_multipart_upload.map(|abort| abort.days_after_initiation.unwrap_or_default());
    let rule = Rule {
        id,
        enabled,
        filter: filter(xml.prefix, xml.filter.unwrap_or_default())?,
        expiration,
        expired_delete_markers,
        noncurrent: xml.noncurrent_version_expiration.map(noncurrent).transpose()?,
        abort_uploads_days: abort.map(|days| positive("DaysAfterInitiation", days)).transpose()?,
        form: Some(form),
    };
    let Filter { tags, larger_than, smaller_than, .. } = &rule.filter;
    let needs_object = !tags.is_empty() || larger_than.is_some() || smaller_than.is_some();
    let acts_without_object = rule.expired_delete_markers || rule.abort_uploads_days.is_some();
    if needs_object && acts_without_object {
        let why = "Delete markers and unfinished uploads cannot be filtered by tags or size.";
        return Err(s3_error!(InvalidRequest, "{why}"));
    }
    if rule.expiration.is_none() && rule.noncurrent.is_none() && !acts_without_object {
        return Err(s3_error!(InvalidRequest, "A rule needs at least one action."));
    }
    Ok(rule)
}

fn sent_form(xml: &LifecycleRule) -> RuleForm {
    let filter = xml.filter.as_ref();
    let and = filter.and_then(|filter| filter.and.as_ref());
    let expiration = xml.expiration.as_ref();
    RuleForm {
        has_rule_prefix: xml.prefix.is_some(),
        has_filter: filter.is_some(),
        has_and: and.is_some(),
        has_filter_prefix: filter.is_some_and(|filter| filter.prefix.is_some())
            || and.is_some_and(|and| and.prefix.is_some()),
        has_marker_flag: expiration
            .is_some_and(|expiration| expiration.expired_object_delete_marker.is_some()),
    }
}

/// When current versions expire, and whether expired delete markers are removed.
fn expiration(xml: LifecycleExpiration) -> S3Result<(Option<Expiration>, bool)> {
    match (xml.days, xml.date, xml.expired_object_delete_marker.unwrap_or_default()) {
        (None, None, markers) => Ok((None, markers)),
        (Some(days), None, false) => Ok((Some(Expiration::Days(positive("Days", days)?)), false)),
        (None, Some(date), false) => match names::millis(&date)? {
            date if date.0 % DAY_MILLIS == 0 => Ok((Some(Expiration::Date(date)), false)),
            _ => Err(s3_error!(InvalidArgument, "The date of an expiration must be at midnight UTC.")),
        },
        _ => {
            Err(s3_error!(MalformedXML, "An expiration has one of Days, Date and ExpiredObjectDeleteMarker."))
        }
    }
}

fn noncurrent(xml: NoncurrentVersionExpiration) -> S3Result<Noncurrent> {
    let keep_newer = xml.newer_noncurrent_versions.map(|count| positive("NewerNoncurrentVersions", count));
    let keep_newer = keep_newer.transpose()?;
    if keep_newer.is_some_and(|count| count > MAX_KEPT_VERSIONS) {
        return Err(s3_error!(InvalidArgument, "NewerNoncurrentVersions is at most {MAX_KEPT_VERSIONS}."));
    }
    // The MinIO client sends a count without days.
    let days = match (xml.noncurrent_days, keep_newer) {
        (None, Some(_)) => 0,
        (days, _) => positive("NoncurrentDays", days.unwrap_or_default())?,
    };
    Ok(Noncurrent { days, keep_newer })
}

/// `old_prefix` is the rule's own `Prefix`, which older clients send instead of a filter.
fn filter(old_prefix: Option<String>, xml: LifecycleRuleFilter) -> S3Result<Filter> {
    let and = xml.and.unwrap_or_default();
    let mut prefixes =
        [old_prefix, xml.prefix, and.prefix].into_iter().flatten().filter(|text| !text.is_empty());
    let prefix = prefixes.next().unwrap_or_default();
    let size = |outer: Option<i64>, inner: Option<i64>| match (outer, inner) {
        (Some(_), Some(_)) => Err(s3_error!(MalformedXML, "A filter gives a size limit twice.")),
        _ => (outer.or(inner).map(u64::try_from).transpose())
            .map_err(|_| s3_error!(InvalidArgument, "A size in a filter cannot be negative.")),
    };
    if prefixes.next().is_some() {
        return Err(s3_error!(MalformedXML, "A rule has one prefix."));
    }
    let larger_than = size(xml.object_size_greater_than, and.object_size_greater_than)?;
    let smaller_than = size(xml.object_size_less_than, and.object_size_less_than)?;
    if larger_than.zip(smaller_than).is_some_and(|(larger, smaller)| larger >= smaller) {
        return Err(s3_error!(InvalidArgument, "ObjectSizeGreaterThan must be below ObjectSizeLessThan."));
    }
    let tags: Vec<Tag> = xml.tag.into_iter().chain(and.tags.into_iter().flatten()).collect();
    TagSet::of_object(tags.clone())?;
    // A `TagSet` would lose their order.
    let tags = tags.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default()));
    Ok(Filter { prefix, tags: tags.collect(), larger_than, smaller_than })
}

fn to_xml(mut rule: Rule) -> LifecycleRule {
    let form = rule.form.unwrap_or_else(|| usual_form(&rule));
    let status = if rule.enabled { ExpirationStatus::ENABLED } else { ExpirationStatus::DISABLED };
    let mut expiration = LifecycleExpiration::default();
    match rule.expiration {
        Some(Expiration::Days(days)) => expiration.days = Some(days as i32),
        Some(Expiration::Date(date)) => expiration.date = Some(names::timestamp(date)),
        None => {}
    }
    if form.has_marker_flag {
        expiration.expired_object_delete_marker = Some(rule.expired_delete_markers);
    }
    let has_expiration = rule.expiration.is_some() || form.has_marker_flag;
    // Of two `Prefix` elements one is empty, and the filter gets the other.
    let rule_prefix = if form.has_filter_prefix { String::new() } else { mem::take(&mut rule.filter.prefix) };
    LifecycleRule {
        id: Some(rule.id),
        status: ExpirationStatus::from_static(status),
        prefix: form.has_rule_prefix.then_some(rule_prefix),
        filter: form.has_filter.then(|| filter_to_xml(rule.filter, form)),
        expiration: has_expiration.then_some(expiration),
        noncurrent_version_expiration: rule.noncurrent.map(|Noncurrent { days, keep_newer }| {
            NoncurrentVersionExpiration {
                noncurrent_days: (days > 0).then_some(days as i32),
                newer_noncurrent_versions: keep_newer.map(|count| count as i32),
            }
        }),
        abort_incomplete_multipart_upload: rule
            .abort_uploads_days
            .map(|days| AbortIncompleteMultipartUpload { days_after_initiation: Some(days as i32) }),
        noncurrent_version_transitions: None,
        transitions: None,
    }
}

/// The form for a rule that was stored without one. Several conditions go inside `And`, and a single one does not.
fn usual_form(rule: &Rule) -> RuleForm {
    let Filter { prefix, tags, larger_than, smaller_than } = &rule.filter;
    let others = tags.len() + larger_than.iter().count() + smaller_than.iter().count();
    let has_filter_prefix = !prefix.is_empty() || others == 0;
    RuleForm {
        has_rule_prefix: false,
        has_filter: true,
        has_and: others + usize::from(has_filter_prefix) > 1,
        has_filter_prefix,
        has_marker_flag: rule.expired_delete_markers,
    }
}

fn filter_to_xml(filter: Filter, form: RuleForm) -> LifecycleRuleFilter {
    let prefix = form.has_filter_prefix.then_some(filter.prefix);
    let mut tags: Vec<Tag> =
        filter.tags.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
    let object_size_greater_than = filter.larger_than.map(|size| size as i64);
    let object_size_less_than = filter.smaller_than.map(|size| size as i64);
    if !form.has_and {
        return LifecycleRuleFilter {
            and: None,
            object_size_greater_than,
            object_size_less_than,
            prefix,
            tag: tags.pop(),
        };
    }
    let and = LifecycleRuleAndOperator {
        object_size_greater_than,
        object_size_less_than,
        prefix,
        tags: Some(tags),
    };
    LifecycleRuleFilter { and: Some(and), ..LifecycleRuleFilter::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_of_an_earlier_release_has_and_only_around_several_conditions() {
        let returned = |prefix: &str, larger_than| {
            let filter = Filter { prefix: prefix.to_owned(), larger_than, ..Filter::default() };
            to_xml(Rule { filter, ..Rule::default() }).filter.unwrap()
        };
        assert_eq!(returned("", None).prefix.as_deref(), Some(""));
        assert_eq!(returned("logs/", None).prefix.as_deref(), Some("logs/"));
        assert_eq!(returned("", Some(5)).object_size_greater_than, Some(5));
        assert_eq!(returned("logs/", Some(5)).and.unwrap().prefix.as_deref(), Some("logs/"));
    }
}
