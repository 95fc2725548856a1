//! A write that is under way while its bucket is deleted.
//!
//! An upload looks at its bucket again after its last byte, and is refused if that is gone. A write that slips past this check
//! brings the bucket back, and must bring its versioning and object lock too. DeleteBucket resets them, revokes the cached
//! copies, and then looks for objects. A write commits, and then looks at the settings. So one of the two sees the other, and
//! restores them.

use futures::{StreamExt as _, stream};
use kepler_records::history::bucket::Bucket;
use kepler_records::procedure::CallError as _;
use kepler_service::{Body, BodyError, ContentPiece, ReadError, WriteError};
use s3s::{S3Error, S3Result, s3_error};
use tokio::sync::oneshot;

use crate::access::Asker;
use crate::error::write_error;
use crate::{buckets, names};

/// Makes a body wait before its end until the bucket, which had the settings `before`, is confirmed. Poll the future beside
/// the write: it yields the refusal, if there is one.
pub fn confirm_at_end(
    asker: &Asker,
    bucket: &str,
    before: Bucket,
    piece: ContentPiece,
) -> (ContentPiece, impl Future<Output = Option<S3Error>>) {
    let (end, ended) = oneshot::channel();
    let (confirm, confirmed) = oneshot::channel::<()>();
    let waiting = async move {
        let _ = end.send(());
        confirmed.await.err().map(|_| Err(BodyError::Broken("its bucket was not confirmed".to_owned())))
    };
    let wait =
        |body: Body| -> Body { Box::pin(body.chain(stream::once(waiting).filter_map(std::future::ready))) };
    let piece = match piece {
        ContentPiece::Bytes(body) => ContentPiece::Bytes(wait(body)),
        ContentPiece::Announced(length, body) => ContentPiece::Announced(length, wait(body)),
        stored => stored,
    };
    let confirming = async move {
        ended.await.ok()?;
        let since = |settings: Bucket| settings.versioning.map(|versioning| versioning.since);
        match buckets::demand_for_write(asker, bucket).await {
            Ok(now) if since(before).is_none() || since(now) == since(before) => {
                let _ = confirm.send(());
                None
            }
            Ok(_) => Some(s3_error!(NoSuchBucket, "The bucket was deleted during the upload.")),
            Err(error) => Some(error),
        }
    };
    (piece, confirming)
}

/// After a write: gives its bucket the settings `before` back, if it was deleted meanwhile and not created anew.
pub async fn keep_settings(asker: &Asker, bucket: &str, before: Bucket) -> S3Result<()> {
    if before.versioning.is_none() {
        return Ok(());
    }
    let services = asker.unchecked();
    let folder = names::folder(bucket)?;
    let keeping = async {
        if services.recent_bucket_settings(&folder).await?.versioning.is_some() {
            return Ok(());
        }
        match services.head(&folder).await {
            Ok(_) => Ok(()),
            Err(ReadError::NotFound(_)) => services.revive_bucket(&folder, before).await,
            Err(error) => Err(error.into()),
        }
    };
    keeping.await.map_err(|error: WriteError| {
        write_error(
            error.unfinished("the object was stored, but its bucket could not be confirmed".to_owned()),
        )
    })
}
