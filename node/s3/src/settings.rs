//! Reads the versioning and lock settings of a bucket, at three costs. None checks that the bucket exists.

use kepler_records::history::bucket::Bucket;
use s3s::S3Result;

use crate::access::Asker;
use crate::error::read_error;
use crate::names;

/// As this node has them, which costs no round trip.
pub async fn local(asker: &Asker, bucket: &str) -> S3Result<Bucket> {
    asker.unchecked().local_bucket_settings(&names::folder(bucket)?).await.map_err(read_error)
}

/// With every acknowledged change, which costs a round trip about once a second.
pub async fn recent(asker: &Asker, bucket: &str) -> S3Result<Bucket> {
    asker.unchecked().recent_bucket_settings(&names::folder(bucket)?).await.map_err(read_error)
}

/// The same without a cache, which costs a round trip each time.
pub async fn current(asker: &Asker, bucket: &str) -> S3Result<Bucket> {
    asker.unchecked().bucket_settings(&names::folder(bucket)?).await.map_err(read_error)
}
