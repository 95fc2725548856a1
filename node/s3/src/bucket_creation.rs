//! CreateBucket, which takes several steps.

use kepler_base::clock::wall_clock;
use kepler_catalog::command::Precondition;
use kepler_records::history::bucket::Bucket as Settings;
use kepler_records::history::object_version::Versioning;
use kepler_records::procedure::CallError as _;
use kepler_service::WriteError;
use kepler_types::access::Right;
use kepler_types::attributes::Attributes;
use s3s::dto::CreateBucketOutput;
use s3s::{S3Result, s3_error};

use crate::access::Asker;
use crate::error::write_error;
use crate::{buckets, names, policy, settings};

/// Creates a bucket. As in AWS's default region, it is no error if it exists.
pub async fn create(asker: &Asker, bucket: &str) -> S3Result<CreateBucketOutput> {
    let folder = names::folder(bucket)?;
    let wants_lock =
        match asker.header("x-amz-bucket-object-lock-enabled").map(str::to_ascii_lowercase).as_deref() {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => {
                return Err(s3_error!(InvalidArgument, "x-amz-bucket-object-lock-enabled is true or false."));
            }
        };
    let exists = buckets::exists(asker, bucket).await?;
    if !exists && asker.caller.may(Right::Write, &folder) {
        // An earlier bucket may have been deleted through another interface.
        policy::end(asker, &folder).await?;
    }
    if wants_lock && !exists {
        // The settings come first, so that the bucket never exists without its lock.
        let versioning = Versioning { since: wall_clock(), is_suspended: false };
        let enable = move |settings: &mut Settings| {
            settings.versioning.get_or_insert(versioning);
            settings.lock.get_or_insert_default();
        };
        asker.services.change_bucket_settings(&folder, enable).await.map_err(write_error)?;
    } else if wants_lock && settings::current(asker, bucket).await?.lock.is_none() {
        return Err(s3_error!(BucketAlreadyOwnedByYou, "The bucket already exists, without object lock."));
    }
    if !exists {
        match asker.services.make_folder(folder.clone(), Attributes::default(), Precondition::Absent).await {
            Ok(_) | Err(WriteError::PreconditionFailed { .. }) => asker.shared.seen.forget(&folder),
            Err(error) if wants_lock => {
                let left = "the bucket exists with object lock, but has no creation date".to_owned();
                return Err(write_error(error.unfinished(left)));
            }
            Err(error) => return Err(write_error(error)),
        }
    }
    Ok(CreateBucketOutput { location: Some(names::url("/", bucket)) })
}
