//! Tries a bucket before a backup to it is added.

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use kepler_api::S3Credentials;
use kepler_backup::io::{CONFIG, Folder};
use kepler_backup::target::Target;

use super::{Address, S3};
use crate::storage::{Meter, Storage as _, probe_id};

/// Few, because a person is waiting and the usual cause is a mistyped address.
const RETRIES: u32 = 2;

/// What is at an S3 target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketContents {
    /// The bucket does not exist, so nothing could be written.
    NoBucket,
    /// No repository is at the prefix.
    Empty,
    Repository,
}

/// Reads, lists, writes and deletes as a backup does. It creates no bucket.
///
/// `while_stored` gets the test object's name, `BUCKET/KEY`, before that is deleted.
pub async fn try_bucket<F: Future<Output = Result<()>>>(
    target: &Target,
    credentials: S3Credentials,
    while_stored: impl FnOnce(String) -> F,
) -> Result<BucketContents> {
    let Target::S3 { endpoint, bucket, prefix, is_virtual_host } = target else {
        bail!("{target} is not a bucket")
    };
    let address = Address::new(endpoint, bucket, credentials.region.as_deref(), *is_virtual_host)?;
    let s3 = S3 { retries: RETRIES, ..S3::new(address, prefix, credentials, false, Meter::default())? };
    let config = s3.send(&|bucket| s3.get_request(bucket, CONFIG)).await?;
    let contents = if config.code() == "NoSuchBucket" {
        return Ok(BucketContents::NoBucket);
    } else if config.code() == "NoSuchKey" {
        BucketContents::Empty
    } else {
        config.into_body(&s3.credentials)?;
        BucketContents::Repository
    };
    s3.list(Folder::Keys).await.context("list the bucket")?;
    // Append-only credentials may delete locks, and every client ignores an empty one.
    let lock = Folder::Locks.path(probe_id()?);
    s3.put(&lock, Bytes::new()).await?;
    let inspected = while_stored(format!("{bucket}/{}", s3.key(&lock))).await;
    s3.delete(&lock).await?;
    inspected.map(|()| contents)
}
