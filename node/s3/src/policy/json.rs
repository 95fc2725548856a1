//! Translates between the JSON of a bucket policy and what it does here: public reads, and a limit on retentions. A policy
//! that these cannot express is refused.

use kepler_records::history::bucket::MAX_RETENTION_DAYS;
use kepler_types::access::{Grant, Right};
use kepler_types::name::Name;
use s3s::{S3Error, S3Result, s3_error};
use serde_json::{Map, Value, json};

const ARN: &str = "arn:aws:s3:::";

/// The condition key by which AWS limits retentions.
const REMAINING_DAYS: &str = "s3:object-lock-remaining-retention-days";

/// What a bucket policy does.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// What everyone may read.
    pub grants: Vec<Grant>,
    pub max_retention_days: Option<u32>,
}

impl Policy {
    /// Whether both allow the same, however their grants are ordered or overlap.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        self.max_retention_days == other.max_retention_days
            && self.allows_all_of(other)
            && other.allows_all_of(self)
    }

    fn allows_all_of(&self, other: &Self) -> bool {
        other.grants.iter().all(|theirs| self.grants.iter().any(|ours| covers(ours, theirs)))
    }
}

fn malformed(cause: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedPolicy, "The policy is malformed: {cause}.")
}

fn unsupported(what: impl std::fmt::Display) -> S3Error {
    s3_error!(
        NotImplemented,
        "A bucket policy can only let everyone read files or folders, and limit retentions. Not implemented: {what}."
    )
}

/// A value that may be one item or a list of them.
fn items(value: Option<&Value>) -> &[Value] {
    match value {
        Some(Value::Array(items)) => items,
        Some(item) => std::slice::from_ref(item),
        None => &[],
    }
}

fn strings<'a>(value: Option<&'a Value>, name: &str) -> S3Result<Vec<&'a str>> {
    let strings: Option<Vec<&str>> = items(value).iter().map(Value::as_str).collect();
    strings
        .filter(|strings| !strings.is_empty())
        .ok_or_else(|| malformed(format_args!("{name} needs a string")))
}

/// An object that has only these members.
fn object<'a>(value: &'a Value, members: &[&str]) -> S3Result<&'a Map<String, Value>> {
    let object = value.as_object().ok_or_else(|| malformed("an object was expected"))?;
    object.keys().find(|key| !members.contains(&key.as_str())).map_or(Ok(object), |key| Err(unsupported(key)))
}

/// The folder that `name/*` stands for, or the file that `name` does. `name*`, which the MinIO client sends for either, stands
/// for both, but not for other names that begin so.
fn places(bucket: &str, pattern: &str) -> S3Result<Vec<String>> {
    let (on, is_prefix) = pattern.strip_suffix('*').map_or((pattern, false), |prefix| (prefix, true));
    let has_wildcard = on.contains(['*', '?']) || on.contains("${");
    let on = format!("{bucket}/{on}");
    if has_wildcard || on.ends_with('/') && !is_prefix || on.parse::<Name>().is_err() {
        return Err(unsupported(format_args!("the pattern {pattern}; write a folder as folder/*")));
    }
    Ok(if is_prefix && !on.ends_with('/') { vec![format!("{on}/"), on] } else { vec![on] })
}

/// The folders that a `ListBucket` statement with this condition lists.
fn listed(bucket: &str, condition: Option<&Value>) -> S3Result<Vec<String>> {
    let Some(condition) = condition else { return Ok(vec![format!("{bucket}/")]) };
    let mut folders = Vec::new();
    let operators = object(condition, &["StringEquals", "StringLike"])?;
    if operators.len() != 1 {
        return Err(unsupported("a condition without exactly one operator"));
    }
    for (operator, test) in operators {
        for prefix in strings(object(test, &["s3:prefix"])?.get("s3:prefix"), "s3:prefix")? {
            let prefix = prefix.strip_suffix('*').filter(|_| operator == "StringLike").unwrap_or(prefix);
            folders.extend(places(bucket, &format!("{prefix}*"))?.into_iter().filter(|on| on.ends_with('/')));
        }
    }
    Ok(folders)
}

/// Whether `grant` allows all that `other` does.
pub fn covers(grant: &Grant, other: &Grant) -> bool {
    (grant.right == Right::Read || other.right == Right::Get) && contains(&grant.on, &other.on)
}

fn contains(place: &str, other: &str) -> bool {
    place == other || place.ends_with('/') && other.starts_with(place)
}

/// The days of a statement that denies longer retentions in the whole bucket.
fn retention_limit(bucket: &str, statement: &Map<String, Value>) -> S3Result<u32> {
    let other = || {
        unsupported(format_args!(
            "a Deny, except of s3:PutObjectRetention on {bucket}/* by NumericGreaterThan {REMAINING_DAYS}"
        ))
    };
    let [action] = strings(statement.get("Action"), "Action")?[..] else { return Err(other()) };
    let resources = strings(statement.get("Resource"), "Resource")?;
    if !action.eq_ignore_ascii_case("s3:PutObjectRetention") || resources != [format!("{ARN}{bucket}/*")] {
        return Err(other());
    }
    let operators = object(statement.get("Condition").ok_or_else(other)?, &["NumericGreaterThan"])?;
    let test = object(operators.get("NumericGreaterThan").ok_or_else(other)?, &[REMAINING_DAYS])?;
    let [days] = items(test.get(REMAINING_DAYS)) else { return Err(other()) };
    let days = days.as_str().map_or_else(|| days.to_string(), str::to_owned).parse().ok();
    days.filter(|days| (1..=MAX_RETENTION_DAYS).contains(days)).ok_or_else(|| {
        malformed(format_args!("{REMAINING_DAYS} is a whole number from 1 to {MAX_RETENTION_DAYS}"))
    })
}

/// Reads a policy.
///
/// # Errors
/// It is malformed, names another bucket, or does anything but allow public reads and limit retentions.
pub fn parse(bucket: &str, policy: &str) -> S3Result<Policy> {
    let policy: Value = serde_json::from_str(policy).map_err(malformed)?;
    let statements = object(&policy, &["Id", "Statement", "Version"])?.get("Statement");
    let mut readable = Vec::new();
    let mut listable = Vec::new();
    let mut limits = Vec::new();
    for statement in items(Some(statements.ok_or_else(|| malformed("Statement is missing"))?)) {
        let statement =
            object(statement, &["Action", "Condition", "Effect", "Principal", "Resource", "Sid"])?;
        let everyone = [json!("*"), json!({ "AWS": "*" }), json!({ "AWS": ["*"] })];
        if !statement.get("Principal").is_some_and(|principal| everyone.contains(principal)) {
            return Err(unsupported("a Principal other than *"));
        }
        match statement.get("Effect").and_then(Value::as_str) {
            Some("Allow") => {}
            Some("Deny") => {
                limits.push(retention_limit(bucket, statement)?);
                continue;
            }
            _ => return Err(unsupported("an Effect other than Allow or Deny")),
        }
        let mut gets = false;
        let mut lists = false;
        for action in strings(statement.get("Action"), "Action")? {
            match action.to_ascii_lowercase().as_str() {
                "s3:getobject" => gets = true,
                "s3:listbucket" => lists = true,
                // Both come with any access to the bucket.
                "s3:getbucketlocation" | "s3:getobjectversion" => {}
                _ => return Err(unsupported(action)),
            }
        }
        let condition = statement.get("Condition").filter(|condition| **condition != json!({}));
        if gets && condition.is_some() {
            return Err(unsupported("a Condition on s3:GetObject"));
        }
        let mut names_bucket = false;
        for resource in strings(statement.get("Resource"), "Resource")? {
            let rest = resource.strip_prefix(ARN).and_then(|rest| rest.strip_prefix(bucket));
            match (rest, rest.and_then(|rest| rest.strip_prefix('/'))) {
                (Some(""), _) => names_bucket = true,
                (_, Some(pattern)) if gets => readable.extend(places(bucket, pattern)?),
                (_, Some(_)) => {}
                _ => return Err(malformed(format_args!("{resource} is not in this bucket"))),
            }
        }
        if lists && names_bucket {
            listable.extend(listed(bucket, condition)?);
        }
    }
    if let Some(folder) = listable.iter().find(|folder| !readable.iter().any(|place| contains(place, folder)))
    {
        return Err(unsupported(format_args!("listing {folder} without reading it")));
    }
    let listable = listable.into_iter().map(|on| Grant { right: Right::Read, on });
    let mut grants: Vec<Grant> = Vec::new();
    for grant in listable.chain(readable.into_iter().map(|on| Grant { right: Right::Get, on })) {
        if !grants.iter().any(|earlier| covers(earlier, &grant)) {
            grants.push(grant);
        }
    }
    Ok(Policy { grants, max_retention_days: limits.into_iter().min() })
}

/// Writes a policy whose grants are within the bucket, in the form that the MinIO client recognises.
pub fn format(bucket: &str, Policy { grants, max_retention_days }: &Policy) -> String {
    let allow = |actions: &[&str], resources: Vec<String>| json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": actions, "Resource": resources });
    let on_bucket = |actions: &[&str]| allow(actions, vec![format!("{ARN}{bucket}")]);
    // A file and a folder of one name are written as `name*`, or `mc anonymous set none` would not find what it has set.
    let has = |on: &str| grants.iter().any(|grant| grant.on == on);
    let stem = |on: &str| on.strip_suffix('/').filter(|file| has(file)).unwrap_or(on).to_owned();
    let listable = grants.iter().filter(|grant| grant.right == Right::Read && grant.on.ends_with('/'));
    let prefixes: Vec<String> =
        listable.map(|grant| stem(&grant.on)[bucket.len() + 1..].to_owned()).collect();
    let mut statements = Vec::new();
    if prefixes.iter().any(String::is_empty) {
        statements.push(on_bucket(&["s3:GetBucketLocation", "s3:ListBucket"]));
    } else if !prefixes.is_empty() {
        let mut list = on_bucket(&["s3:ListBucket"]);
        list["Condition"] = json!({ "StringEquals": { "s3:prefix": prefixes } });
        statements.extend([on_bucket(&["s3:GetBucketLocation"]), list]);
    }
    let pattern =
        |Grant { on, .. }: &Grant| format!("{ARN}{}{}", stem(on), if on.ends_with('/') { "*" } else { "" });
    if !grants.is_empty() {
        let distinct = grants.iter().filter(|grant| !has(&format!("{}/", grant.on)));
        statements.push(allow(&["s3:GetObject"], distinct.map(pattern).collect()));
    }
    if let Some(days) = max_retention_days {
        let mut deny = allow(&["s3:PutObjectRetention"], vec![format!("{ARN}{bucket}/*")]);
        deny["Effect"] = json!("Deny");
        deny["Condition"] = json!({ "NumericGreaterThan": { REMAINING_DAYS: days.to_string() } });
        statements.push(deny);
    }
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(right: Right, on: &str) -> Grant {
        Grant { right, on: on.to_owned() }
    }

    #[test]
    fn grants_survive_the_round_trip() {
        for grants in [
            vec![grant(Right::Read, "b/")],
            vec![grant(Right::Get, "b/")],
            vec![grant(Right::Read, "b/pub/"), grant(Right::Get, "b/pub")],
            vec![
                grant(Right::Read, "b/site/"),
                grant(Right::Get, "b/media/"),
                grant(Right::Get, "b/logo.png"),
            ],
        ] {
            for max_retention_days in [None, Some(30)] {
                let policy = Policy { grants: grants.clone(), max_retention_days };
                assert_eq!(parse("b", &format("b", &policy)).unwrap(), policy);
            }
        }
    }

    #[test]
    fn only_a_limit_on_all_retentions_of_the_bucket_can_be_denied() {
        let limit = format("b", &Policy { grants: Vec::new(), max_retention_days: Some(30) });
        assert_eq!(parse("b", &limit.replace("\"30\"", "30")).unwrap().max_retention_days, Some(30));
        for (part, other) in [
            ("30", "0"),
            ("30", "36526"),
            ("30", "1.5"),
            ("b/*", "b/logs/*"),
            ("GreaterThan", "LessThan"),
            ("Retention", ""),
        ] {
            assert!(parse("b", &limit.replace(part, other)).is_err(), "{other}");
        }
    }

    #[test]
    fn what_grants_cannot_express_is_refused() {
        let public = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*" });
        let policy = |statement: &Value| parse("b", &json!({ "Statement": statement }).to_string());
        assert_eq!(policy(&public).unwrap().grants, [grant(Right::Get, "b/")]);
        for (member, value) in [
            ("Effect", json!("Deny")),
            ("Principal", json!({ "AWS": "arn:aws:iam::1:root" })),
            ("Action", json!(["s3:GetObject", "s3:PutObject"])),
            ("Action", json!("s3:*")),
            ("NotResource", json!("arn:aws:s3:::b/secret/*")),
            ("Condition", json!({ "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } })),
            ("Resource", json!("arn:aws:s3:::bb/*")),
            ("Resource", json!("arn:aws:s3:::b/*.png")),
            ("Resource", json!("arn:aws:s3:::b/pub/")),
        ] {
            let mut statement = public.clone();
            statement[member] = value;
            assert!(policy(&statement).is_err(), "{statement}");
        }
        let list = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::b" });
        assert!(policy(&list).is_err() && parse("b", &"[".repeat(10_000)).is_err());
    }
}
