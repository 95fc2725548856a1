//! Tries a bucket before a backup to it is added.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use kepler_api::S3Credentials;
use kepler_backup::io::{CONFIG, Folder};
use kepler_backup::target::Target;
use reqwest::StatusCode;
use reqwest::header::RANGE;

use super::{Address, S3};
use crate::storage::{Meter, Storage as _, probe_id};

/// Few, because a person is waiting and the usual cause is a mistyped address.
const RETRIES: u32 = 2;

/// A repository's `config` has about 150 bytes.
pub(super) const MAX_CONFIG_BYTES: usize = 4 << 10;

/// Enough for a page of a listing. It also bounds the answer of a server that ignores ranges.
pub(super) const MAX_ANSWER_BYTES: usize = 1 << 20;

const FOREIGN_CONFIG: &str =
    "the target has a file `config` that belongs to no repository: choose another folder in the bucket";

/// What is at an S3 target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketContents {
    /// The bucket does not exist, so nothing could be written.
    NoBucket,
    /// No repository is at the prefix.
    Empty,
    Repository,
}

/// Reads, lists, writes and deletes as a backup does. A missing bucket is created only if `may_create`.
///
/// `while_stored` gets the test object's name, `BUCKET/KEY`, before that is deleted.
pub async fn try_bucket<F: Future<Output = Result<()>>>(
    target: &Target,
    credentials: S3Credentials,
    may_create: bool,
    while_stored: impl FnOnce(String) -> F,
) -> Result<BucketContents> {
    let Target::S3 { endpoint, bucket, prefix, is_virtual_host } = target else {
        bail!("{target} is not a bucket")
    };
    let address = Address::new(endpoint, bucket, credentials.region.as_deref(), *is_virtual_host)?;
    let mut s3 = S3::new(address, prefix, credentials, may_create, Meter::default())?;
    // A new bucket may take a moment to appear.
    if !may_create {
        s3.retries = RETRIES;
    }
    s3.max_answer_bytes = MAX_ANSWER_BYTES;
    let range = format!("bytes=0-{MAX_CONFIG_BYTES}");
    let config = s3.send(&|bucket| s3.get_request(bucket, CONFIG).header(RANGE, &range)).await?;
    let contents = if config.code() == "NoSuchBucket" && !may_create {
        return Ok(BucketContents::NoBucket);
    } else if config.code() == "NoSuchKey" {
        BucketContents::Empty
    } else {
        ensure!(config.status != StatusCode::RANGE_NOT_SATISFIABLE, FOREIGN_CONFIG);
        let is_partial = config.status == StatusCode::PARTIAL_CONTENT;
        let body = config.into_body(&s3.credentials)?;
        // A whole answer may be the page of a web server, which the listing reports better.
        ensure!(!is_partial || body.len() <= MAX_CONFIG_BYTES, FOREIGN_CONFIG);
        BucketContents::Repository
    };
    s3.list(Folder::Keys).await.context("list the bucket")?;
    // Append-only credentials may delete locks, and every client ignores an empty one.
    let lock = Folder::Locks.path(probe_id()?);
    s3.put(&lock, Bytes::new()).await?;
    let inspected = while_stored(format!("{bucket}/{}", s3.key(&lock))).await;
    s3.delete(&lock)
        .await
        .context("every run deletes its lock, so no rule of the bucket may protect the folder locks/")?;
    inspected.map(|()| contents)
}
