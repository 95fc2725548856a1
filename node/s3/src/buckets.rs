//! Buckets: the folders at the top.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_catalog::command::{Consistency, Precondition};
use kepler_http::files::KEPLER_CONSISTENCY;
use kepler_records::history::bucket::Bucket as Settings;
use kepler_service::{Freshness, GuardedServices, ListQuery, LiveName, Page, ReadError, WriteError};
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use s3s::dto::{Bucket, ListBucketsInput, ListBucketsOutput};
use s3s::{S3Error, S3Response, S3Result, s3_error};
use warp::http::HeaderValue;

use crate::access::Asker;
use crate::error::{read_error, write_error};
use crate::names::{date, owner};
use crate::{names, settings};

/// Buckets whose creation dates are looked up concurrently.
const AT_ONCE: usize = 64;

/// How often a change of settings is tried.
const ATTEMPTS: usize = 5;

/// The most buckets of an answer.
const MOST: usize = 1000;

/// The first names in a folder. Its marker, if it has one, comes first.
pub async fn begin(services: &GuardedServices, folder: &Name, limit: usize) -> S3Result<Vec<LiveName>> {
    let query = ListQuery { prefix: folder.to_string(), delimiter: None, after: None, limit };
    Ok(page(services, query).await?.files)
}

/// How long a listing waits for a majority before it is refused.
const SURE_WITHIN: Duration = Duration::from_secs(2);

/// A page with everything that any node has acknowledged. S3 cannot mark a listing as incomplete, and clients delete what
/// seems to be gone, so a page that may lack something is refused.
pub async fn page(services: &GuardedServices, query: ListQuery) -> S3Result<Page> {
    let began = Instant::now();
    loop {
        let (page, consistency) = services.list(query.clone()).await.map_err(read_error)?;
        if consistency == Consistency::Majority {
            return Ok(page);
        }
        if began.elapsed() > SURE_WITHIN {
            return Err(s3_error!(ServiceUnavailable, "Too few nodes are reachable to answer reliably."));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn missing() -> S3Error {
    s3_error!(NoSuchBucket, "The bucket does not exist.")
}

/// Whether a bucket has a live name or may have versions. Another interface can delete its marker and leave the versions.
async fn has_contents(asker: &Asker, bucket: &str) -> S3Result<bool> {
    Ok(!begin(asker.unchecked(), &names::folder(bucket)?, 1).await?.is_empty()
        || settings::local(asker, bucket).await?.versioning.is_some())
}

/// Whether this node knows a name in a bucket. Only an absence needs a complete listing, which busy members may not give
/// in time.
async fn has_known_name(asker: &Asker, folder: &Name) -> S3Result<bool> {
    let query = ListQuery { prefix: folder.to_string(), delimiter: None, after: None, limit: 1 };
    Ok(!asker.unchecked().list(query).await.map_err(read_error)?.0.files.is_empty())
}

/// Whether a bucket exists and the caller has any permission in it.
pub async fn exists(asker: &Asker, bucket: &str) -> S3Result<bool> {
    let folder = names::folder(bucket)?;
    if !asker.caller.touches(folder.as_str()) {
        return Ok(false);
    }
    let is_there = match asker.unchecked().look_up(&folder, asker.freshness).await {
        Ok(_) => true,
        Err(ReadError::NotFound(_)) => {
            has_known_name(asker, &folder).await? || has_contents(asker, bucket).await?
        }
        Err(error) => return Err(read_error(error)),
    };
    if is_there {
        asker.shared.seen.add(folder);
    }
    Ok(is_there)
}

/// Answers with `output` if the bucket exists. Clients ask this before they read an object, so without a majority it goes
/// by this node's catalog, as that read will.
pub async fn confirm<T>(asker: &Asker, bucket: &str, output: T) -> S3Result<S3Response<T>> {
    let folder = names::folder(bucket)?;
    if !asker.caller.touches(folder.as_str()) {
        return Err(missing());
    }
    let consistency = match asker.unchecked().look_up(&folder, Freshness::Local).await {
        Ok((_, consistency)) => consistency,
        Err(ReadError::NotFound(_)) => {
            demand(asker, bucket).await?;
            Consistency::Majority
        }
        Err(error @ ReadError::NoQuorum { .. }) => {
            if !has_known_name(asker, &folder).await? {
                return Err(read_error(error));
            }
            Consistency::Local
        }
        Err(error) => return Err(read_error(error)),
    };
    let mut response = S3Response::new(output);
    if consistency == Consistency::Local {
        response.headers.insert(KEPLER_CONSISTENCY, HeaderValue::from_static(consistency.as_str()));
    }
    Ok(response)
}

/// Like [`demand`], but relies on a recent answer. Returns the bucket's settings.
pub async fn demand_for_write(asker: &Asker, bucket: &str) -> S3Result<Settings> {
    let folder = names::folder(bucket)?;
    let settings = settings::recent(asker, bucket);
    if asker.caller.touches(folder.as_str()) && asker.shared.seen.has(&folder) {
        return settings.await;
    }
    Ok(futures::try_join!(demand(asker, bucket), settings)?.1)
}

/// Fails unless the bucket exists for the caller.
pub async fn demand(asker: &Asker, bucket: &str) -> S3Result<()> {
    if exists(asker, bucket).await? { Ok(()) } else { Err(missing()) }
}

/// Like [`demand`]. Afterwards this node also knows every key that another one has acknowledged.
pub async fn demand_synced(asker: &Asker, bucket: &str) -> S3Result<()> {
    let folder = names::folder(bucket)?;
    let exists = asker.caller.touches(folder.as_str()) && has_contents(asker, bucket).await?;
    if exists { Ok(()) } else { Err(missing()) }
}

/// The attributes of a bucket's marker, and the precondition for replacing them.
async fn marker(asker: &Asker, folder: &Name) -> S3Result<(Attributes, Precondition)> {
    match asker.unchecked().look_up(folder, asker.freshness).await {
        Ok((head, _)) => Ok((
            head.content.map(|content| content.attributes).unwrap_or_default(),
            Precondition::Head(head.dot),
        )),
        Err(ReadError::NotFound(_)) => Ok((Attributes::default(), Precondition::Absent)),
        Err(error) => Err(read_error(error)),
    }
}

/// The settings of a bucket.
pub async fn attributes(asker: &Asker, bucket: &str) -> S3Result<Attributes> {
    demand(asker, bucket).await?;
    Ok(marker(asker, &names::folder(bucket)?).await?.0)
}

/// Changes the settings of a bucket. Tools set several at once, so a lost race is retried.
pub async fn change(
    asker: &Asker,
    bucket: &str,
    edit: impl Fn(&mut Attributes) -> S3Result<()>,
) -> S3Result<()> {
    demand(asker, bucket).await?;
    let folder = names::folder(bucket)?;
    for _ in 0..ATTEMPTS {
        let (mut attributes, precondition) = marker(asker, &folder).await?;
        edit(&mut attributes)?;
        match asker.services.make_folder(folder.clone(), attributes, precondition).await {
            Err(WriteError::PreconditionFailed { .. }) => {}
            done => return done.map(drop).map_err(write_error),
        }
    }
    Err(s3_error!(OperationAborted, "Other requests kept changing the bucket's settings. Try again."))
}

/// The versioning and lock settings of a bucket, with every acknowledged change.
pub async fn settings(asker: &Asker, bucket: &str) -> S3Result<Settings> {
    Ok(futures::try_join!(demand(asker, bucket), settings::current(asker, bucket))?.1)
}

/// Changes the versioning and lock settings of a bucket.
pub async fn change_settings(
    asker: &Asker,
    bucket: &str,
    edit: impl Fn(&mut Settings) + Send + Sync + 'static,
) -> S3Result<()> {
    demand(asker, bucket).await?;
    asker.services.change_bucket_settings(&names::folder(bucket)?, edit).await.map_err(write_error)
}

pub async fn list(asker: &Asker, input: ListBucketsInput) -> S3Result<ListBucketsOutput> {
    let ListBucketsInput { continuation_token, max_buckets, prefix, .. } = input;
    let limit = max_buckets.map_or(MOST, |most| usize::try_from(most).unwrap_or(1).clamp(1, MOST));
    let query = ListQuery {
        prefix: prefix.clone().unwrap_or_default(),
        delimiter: Some("/".to_owned()),
        after: continuation_token.map(|token| format!("{token}/")),
        limit,
    };
    let Page { prefixes: mut folders, mut next, .. } = page(&asker.services, query.clone()).await?;
    let is_on_page = |folder: &String| {
        folder.starts_with(&query.prefix)
            && query.after.as_ref().is_none_or(|after| folder > after)
            && next.as_ref().is_none_or(|next| folder <= next)
    };
    let versioned = asker.services.versioned_buckets().await.map_err(read_error)?;
    folders.extend(versioned.iter().map(Name::to_string).filter(is_on_page));
    folders.sort();
    folders.dedup();
    if folders.len() > limit {
        folders.truncate(limit);
        next = folders.last().cloned();
    }
    let looking = folders.into_iter().map(async |folder| {
        let name: Name = folder.parse().map_err(|_| s3_error!(InternalError))?;
        let first = begin(&asker.services, &name, 1).await?;
        Ok::<_, S3Error>(Bucket {
            name: Some(folder.trim_end_matches('/').to_owned()),
            // The AWS CLI fails without one.
            creation_date: Some(date(first.first().map(|listed| listed.head.created_at).unwrap_or_default())),
            ..Bucket::default()
        })
    });
    let buckets = stream::iter(looking).buffered(AT_ONCE).try_collect().await?;
    let next = next.map(|next| next.trim_end_matches('/').to_owned());
    Ok(ListBucketsOutput { buckets: Some(buckets), owner: Some(owner()), continuation_token: next, prefix })
}
