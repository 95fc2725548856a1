//! DeleteBucket, which takes several steps.
//!
//! What a new bucket of the same name must not inherit goes first: lifecycle rules, uploads and the policy. Versioning and object lock
//! go last, so a deletion that fails leaves the bucket its protection.

use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_service::WriteError;
use kepler_types::access::Right;
use kepler_types::name::Name;
use s3s::{S3Result, s3_error};

use crate::access::Asker;
use crate::error::{read_error, write_error};
use crate::{buckets, names, policy};

/// What a deletion leaves that fails after its checks.
const LEFT: &str =
    "The bucket may still exist, without its lifecycle rules, uploads, policy, tags and CORS rules.";

pub async fn delete(asker: &Asker, bucket: &str) -> S3Result<()> {
    let folder = names::folder(bucket)?;
    buckets::demand(asker, bucket).await?;
    if !asker.caller.may(Right::Write, &folder) {
        let why = asker.services.refusal("delete the bucket");
        return Err(s3_error!(AccessDenied, "{why}"));
    }
    if buckets::begin(asker.unchecked(), &folder, 2).await?.iter().any(|listed| listed.head.name != folder) {
        return Err(s3_error!(BucketNotEmpty, "The bucket is not empty. Delete its objects first."));
    }
    asker.services.prepare_bucket_deletion(&folder).await.map_err(write_error)?;
    remove(asker, &folder).await.map_err(|mut error| {
        error.set_message(format!("{LEFT} Cause: {}", error.message().unwrap_or_default()));
        error
    })
}

async fn remove(asker: &Asker, folder: &Name) -> S3Result<()> {
    abort_uploads(asker, folder).await?;
    policy::end(asker, folder).await?;
    asker.shared.seen.forget(folder);
    match asker.services.delete(folder, None, Precondition::None, Durability::Quorum).await {
        // A bucket that only its versioning keeps in existence has no marker.
        Ok(()) | Err(WriteError::NotFound(_)) => {}
        Err(error) => return Err(write_error(error)),
    }
    asker.services.forget_bucket(folder).await.map_err(write_error)
}

/// S3 cannot list the uploads of a deleted bucket. Those that the caller may not list are aborted too.
async fn abort_uploads(asker: &Asker, folder: &Name) -> S3Result<()> {
    let uploads = asker.unchecked().uploads().await.map_err(read_error)?;
    for upload in uploads.iter().filter(|upload| upload.name.as_str().starts_with(folder.as_str())) {
        match asker.unchecked().abort_upload(&upload.id).await {
            Ok(()) | Err(WriteError::NotFound(_)) => {}
            Err(error) => return Err(write_error(error)),
        }
    }
    Ok(())
}
