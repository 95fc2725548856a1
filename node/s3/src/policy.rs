//! Bucket policies that allow public reads. A policy becomes a public key, and its limit on retentions a setting of object
//! lock. Its text grants nothing, and is returned only while it describes those, so S3 and `kepler key` always agree.

mod json;

use kepler_api::{KeyInfo, NewKey};
use kepler_types::access::{Grant, KeyKind, Right};
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use s3s::{S3Result, s3_error};

use self::json::Policy;
pub use self::json::parse;
use crate::access::Asker;
use crate::error::{read_error, too_much, write_error};
use crate::{buckets, names, settings};

/// The name of the keys that policies create.
const KEY_NAME: &str = "S3 bucket policy";

/// The attribute of the bucket's folder marker that holds the text of its policy.
const TEXT: &str = "policy";

/// The longest text that is kept. It shares the marker's attributes with the CORS rules and tags.
const MAX_TEXT_BYTES: usize = 4 << 10;

/// The part of a grant that lets its holder read in `folder`.
fn reads_in(folder: &Name, grant: &Grant) -> Option<Grant> {
    let on = match grant.on.as_str() {
        "" => folder.to_string(),
        on if on.starts_with(folder.as_str()) => on.to_owned(),
        _ => return None,
    };
    matches!(grant.right, Right::Read | Right::Get).then_some(Grant { right: grant.right, on })
}

/// Whether a key does nothing but publish files of `folder`.
fn is_confined_to(folder: &Name, key: &KeyInfo) -> bool {
    key.grants.iter().all(|grant| reads_in(folder, grant).as_ref() == Some(grant))
}

/// The public keys in force. The caller has just made a listing, so this node knows those made through others.
async fn public_keys(asker: &Asker) -> S3Result<Vec<KeyInfo>> {
    let mut keys = Vec::new();
    let mut after = None;
    loop {
        let page = asker.unchecked().keys(after).await.map_err(read_error)?;
        for key in page.keys.into_iter().filter(|key| key.kind == KeyKind::Public) {
            if asker.unchecked().is_in_force(&key.id).await.map_err(read_error)? {
                keys.push(key);
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(keys);
        }
    }
}

/// What `ANONYMOUS=read` grants.
fn granted_by_setting(asker: &Asker) -> Vec<Grant> {
    asker.shared.control.anyone().map(|anyone| anyone.grants).unwrap_or_default()
}

/// What everybody may read in a bucket.
pub async fn public_grants(asker: &Asker, bucket: &str) -> S3Result<Vec<Grant>> {
    let folder = names::folder(bucket)?;
    if !asker.caller.may_all(Right::Read, folder.as_str()) {
        return Err(s3_error!(
            AccessDenied,
            "Reading a bucket's policy needs read access to the whole bucket."
        ));
    }
    let keys = public_keys(asker).await?;
    let all = granted_by_setting(asker).into_iter().chain(keys.into_iter().flat_map(|key| key.grants));
    Ok(all.filter_map(|grant| reads_in(&folder, &grant)).collect())
}

/// The policy that describes what is public in a bucket.
pub async fn get(asker: &Asker, bucket: &str) -> S3Result<String> {
    let grants = public_grants(asker, bucket).await?;
    let max_retention_days = settings::current(asker, bucket).await?.lock.and_then(|lock| lock.max_days);
    let policy = Policy { grants, max_retention_days };
    if policy == Policy::default() {
        return Err(s3_error!(NoSuchBucketPolicy, "Nothing in this bucket is public."));
    }
    let attributes = buckets::attributes(asker, bucket).await?;
    if let Some(text) = attributes.get(TEXT).and_then(|text| str::from_utf8(text).ok())
        && parse(bucket, text).is_ok_and(|sent| sent.is_equivalent(&policy))
    {
        return Ok(text.to_owned());
    }
    Ok(json::format(bucket, &policy))
}

/// Replaces or removes the policy of a bucket.
pub async fn set(asker: &Asker, bucket: &str, text: Option<&str>) -> S3Result<()> {
    let policy = text.map(|text| parse(bucket, text)).transpose()?;
    apply(asker, bucket, policy.unwrap_or_default()).await?;
    // The policy is in force, and must be even if the bucket is full. Without its text, `get` writes an equivalent one.
    if let Err(error) = keep_text(asker, bucket, text.filter(|text| text.len() <= MAX_TEXT_BYTES)).await {
        tracing::warn!(bucket, %error, "the text of a bucket policy was not stored");
    }
    Ok(())
}

async fn keep_text(asker: &Asker, bucket: &str, text: Option<&str>) -> S3Result<()> {
    if buckets::attributes(asker, bucket).await?.get(TEXT) == text.map(str::as_bytes) {
        return Ok(());
    }
    let edit = |attributes: &mut Attributes| {
        attributes.remove(TEXT);
        text.map_or(Ok(()), |text| attributes.insert(TEXT, text).map_err(too_much))
    };
    buckets::change(asker, bucket, edit).await
}

/// Makes `grants` the only public read access to a bucket, and sets or removes its limit on retentions.
async fn apply(asker: &Asker, bucket: &str, Policy { grants, max_retention_days }: Policy) -> S3Result<()> {
    let folder = names::folder(bucket)?;
    if !asker.caller.may_all(Right::Admin, folder.as_str()) {
        return Err(s3_error!(AccessDenied, "Changing a bucket's policy needs admin access to the bucket."));
    }
    let (replaced, others): (Vec<_>, Vec<_>) =
        public_keys(asker).await?.into_iter().partition(|key| is_confined_to(&folder, key));
    let others = others.into_iter().map(|key| (format!("The public key {}", key.id), key.grants));
    for (source, granted) in others.chain([("ANONYMOUS=read".to_owned(), granted_by_setting(asker))]) {
        let mut public = granted.iter().filter_map(|grant| reads_in(&folder, grant));
        if let Some(Grant { on, .. }) =
            public.find(|one| !grants.iter().any(|wanted| json::covers(wanted, one)))
        {
            return Err(s3_error!(
                InvalidRequest,
                "{source} would keep {on} public, and applies beyond this policy. Remove it first."
            ));
        }
    }
    asker.services.limit_retention(&folder, max_retention_days).await.map_err(write_error)?;
    // The new key comes first, so that what stays public is never unavailable.
    if !grants.is_empty() {
        let key = NewKey { name: KEY_NAME.to_owned(), kind: KeyKind::Public, grants, ..NewKey::default() };
        asker.services.create_key(key).await.map_err(write_error)?;
    }
    for key in replaced {
        asker.services.revoke_key(&key.id).await.map_err(write_error)?;
    }
    Ok(())
}

/// Ends the policy of a bucket that is gone or being deleted, so that a new bucket of the same name starts private.
pub async fn end(asker: &Asker, folder: &Name) -> S3Result<()> {
    for key in public_keys(asker).await? {
        if key.name == KEY_NAME && is_confined_to(folder, &key) {
            asker.unchecked().revoke_key(&key.id).await.map_err(write_error)?;
        }
    }
    Ok(())
}
