//! Hands each operation that `s3s` has parsed to the module that implements it.

use std::sync::Arc;

use s3s::dto::*;
use s3s::{S3, S3Request, S3Response, S3Result, s3_error};
use warp::http::StatusCode;

use crate::access::Asker;
use crate::acl::Subject;
use crate::error::custom;
use crate::names::owner;
use crate::tags::TagSet;
use crate::{
    acl, bucket_creation, bucket_deletion, buckets, completion, cors, deleting, lifecycle, listing,
    multipart, names, object, object_lock, policy, reading, tagging, uploads, versioning, writing,
};

/// The region that is reported where one is asked for.
const REGION: &str = "us-east-1";

fn asker<T>(request: &S3Request<T>) -> S3Result<Arc<Asker>> {
    request.extensions.get::<Arc<Asker>>().cloned().ok_or_else(|| s3_error!(AccessDenied))
}

/// One method for each entry of [`OPERATIONS`](crate::operations::OPERATIONS).
pub struct Translator;

/// Writes the methods. `answered` gives an output, `done` has an empty one, and `absent` reports a setting that no bucket has.
macro_rules! calls {
    (
        $asker:ident, $input:ident;
        answered { $($name:ident($in:ident) -> $out:ident: $answer:expr;)* }
        done { $($action:ident($action_in:ident) -> $action_out:ident: $work:expr;)* }
        absent { $($setting:ident($setting_in:ident) -> $setting_out:ident: $code:ident;)* }
    ) => {
        #[async_trait::async_trait]
        impl S3 for Translator {
            async fn get_object(&self, request: S3Request<GetObjectInput>) -> S3Result<S3Response<GetObjectOutput>> {
                reading::get(&*asker(&request)?, request.input).await
            }
            async fn head_object(&self, request: S3Request<HeadObjectInput>) -> S3Result<S3Response<HeadObjectOutput>> {
                reading::head(&*asker(&request)?, request.input).await
            }
            async fn head_bucket(&self, request: S3Request<HeadBucketInput>) -> S3Result<S3Response<HeadBucketOutput>> {
                let output = HeadBucketOutput { bucket_region: Some(REGION.to_owned()), ..HeadBucketOutput::default() };
                buckets::confirm(&*asker(&request)?, &request.input.bucket, output).await
            }
            async fn get_bucket_location(
                &self,
                request: S3Request<GetBucketLocationInput>,
            ) -> S3Result<S3Response<GetBucketLocationOutput>> {
                buckets::confirm(&*asker(&request)?, &request.input.bucket, GetBucketLocationOutput::default()).await
            }
            async fn list_object_versions(
                &self,
                request: S3Request<ListObjectVersionsInput>,
            ) -> S3Result<S3Response<ListObjectVersionsOutput>> {
                listing::versions::list(&*asker(&request)?, request.input).await
            }
            $(async fn $name(&self, request: S3Request<$in>) -> S3Result<S3Response<$out>> {
                let ($asker, $input) = (&asker(&request)?, request.input);
                Ok(S3Response::new($answer))
            })*
            $(async fn $action(&self, request: S3Request<$action_in>) -> S3Result<S3Response<$action_out>> {
                let ($asker, $input) = (&asker(&request)?, request.input);
                $work;
                Ok(S3Response::new($action_out::default()))
            })*
            $(async fn $setting(&self, request: S3Request<$setting_in>) -> S3Result<S3Response<$setting_out>> {
                buckets::demand(&*asker(&request)?, &request.input.bucket).await?;
                Err(custom(stringify!($code), StatusCode::NOT_FOUND, "The bucket has no such configuration."))
            })*
        }
    };
}

calls! {
    asker, input;
    answered {
        list_buckets(ListBucketsInput) -> ListBucketsOutput: buckets::list(asker, input).await?;
        create_bucket(CreateBucketInput) -> CreateBucketOutput: {
            acl::check(asker, Subject::Bucket(&names::folder(&input.bucket)?), None).await?;
            bucket_creation::create(asker, &input.bucket).await?
        };
        get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput: {
            buckets::demand(asker, &input.bucket).await?;
            let grants = acl::grants(asker, Subject::Bucket(&names::folder(&input.bucket)?)).await?;
            GetBucketAclOutput { grants: Some(grants), owner: Some(owner()) }
        };
        get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput:
            GetBucketCorsOutput { cors_rules: Some(cors::get(asker, &input.bucket).await?) };
        get_bucket_policy(GetBucketPolicyInput) -> GetBucketPolicyOutput: {
            buckets::demand_synced(asker, &input.bucket).await?;
            GetBucketPolicyOutput { policy: Some(policy::get(asker, &input.bucket).await?) }
        };
        get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput: {
            buckets::demand_synced(asker, &input.bucket).await?;
            let is_public = !policy::public_grants(asker, &input.bucket).await?.is_empty();
            GetBucketPolicyStatusOutput { policy_status: Some(PolicyStatus { is_public: Some(is_public) }) }
        };
        get_bucket_request_payment(GetBucketRequestPaymentInput) -> GetBucketRequestPaymentOutput: {
            buckets::demand(asker, &input.bucket).await?;
            GetBucketRequestPaymentOutput { payer: Some(Payer::from_static(Payer::BUCKET_OWNER)) }
        };
        get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput:
            GetBucketTaggingOutput { tag_set: tagging::of_bucket(asker, &input.bucket).await? };
        get_object_acl(GetObjectAclInput) -> GetObjectAclOutput: {
            let file = object::open(asker, &input.bucket, &input.key).await?.file;
            let grants = acl::grants(asker, Subject::Object(&file.version.name)).await?;
            GetObjectAclOutput { grants: Some(grants), owner: Some(owner()), ..GetObjectAclOutput::default() }
        };
        get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput:
            reading::attributes(asker, input).await?;
        get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput: {
            let object = object::open(asker, &input.bucket, &input.key).await?;
            GetObjectTaggingOutput { version_id: object.version_id(), tag_set: object.tags.into_xml() }
        };
        put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput: {
            let tags = TagSet::of_object(input.tagging.tag_set)?;
            PutObjectTaggingOutput { version_id: tagging::set_on_object(asker, &input.bucket, &input.key, &tags).await? }
        };
        delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput: DeleteObjectTaggingOutput {
            version_id: tagging::set_on_object(asker, &input.bucket, &input.key, &TagSet::default()).await?,
        };
        get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput:
            versioning::get(asker, &input.bucket).await?;
        get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) -> GetBucketLifecycleConfigurationOutput:
            lifecycle::get(asker, &input.bucket).await?;
        put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput) -> PutBucketLifecycleConfigurationOutput:
            lifecycle::set(asker, &input.bucket, input.lifecycle_configuration).await?;
        get_object_lock_configuration(GetObjectLockConfigurationInput) -> GetObjectLockConfigurationOutput:
            GetObjectLockConfigurationOutput {
                object_lock_configuration: Some(object_lock::configuration(asker, &input.bucket).await?),
            };
        get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput:
            GetObjectRetentionOutput { retention: Some(object_lock::get_retention(asker, &input.bucket, &input.key).await?) };
        get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput:
            GetObjectLegalHoldOutput { legal_hold: Some(object_lock::get_legal_hold(asker, &input.bucket, &input.key).await?) };
        put_object(PutObjectInput) -> PutObjectOutput: writing::put(asker, input).await?;
        copy_object(CopyObjectInput) -> CopyObjectOutput: writing::copy(asker, input).await?;
        delete_object(DeleteObjectInput) -> DeleteObjectOutput: deleting::one(asker, input).await?;
        delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput: deleting::many(asker, input).await?;
        list_objects(ListObjectsInput) -> ListObjectsOutput: listing::first(asker, input).await?;
        list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output: listing::second(asker, input).await?;
        create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput:
            multipart::create(asker, input).await?;
        upload_part(UploadPartInput) -> UploadPartOutput: multipart::put(asker, input).await?;
        upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput: multipart::copy(asker, input).await?;
        complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput:
            completion::complete(asker, input).await?;
        list_parts(ListPartsInput) -> ListPartsOutput: uploads::parts(asker, input).await?;
        list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput: uploads::list(asker, input).await?;
    }
    done {
        get_bucket_accelerate_configuration(GetBucketAccelerateConfigurationInput) -> GetBucketAccelerateConfigurationOutput:
            buckets::demand(asker, &input.bucket).await?;
        get_bucket_logging(GetBucketLoggingInput) -> GetBucketLoggingOutput:
            buckets::demand(asker, &input.bucket).await?;
        get_bucket_notification_configuration(GetBucketNotificationConfigurationInput) -> GetBucketNotificationConfigurationOutput:
            buckets::demand(asker, &input.bucket).await?;
        delete_bucket(DeleteBucketInput) -> DeleteBucketOutput: bucket_deletion::delete(asker, &input.bucket).await?;
        put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput: {
            buckets::demand(asker, &input.bucket).await?;
            acl::check(asker, Subject::Bucket(&names::folder(&input.bucket)?), input.access_control_policy).await?
        };
        put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput:
            cors::set(asker, &input.bucket, Some(input.cors_configuration)).await?;
        delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput: cors::set(asker, &input.bucket, None).await?;
        put_bucket_policy(PutBucketPolicyInput) -> PutBucketPolicyOutput: {
            buckets::demand_synced(asker, &input.bucket).await?;
            policy::set(asker, &input.bucket, Some(&input.policy)).await?
        };
        delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput: {
            buckets::demand_synced(asker, &input.bucket).await?;
            policy::set(asker, &input.bucket, None).await?
        };
        put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput:
            tagging::set_on_bucket(asker, &input.bucket, input.tagging.tag_set).await?;
        delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput:
            tagging::set_on_bucket(asker, &input.bucket, Vec::new()).await?;
        put_object_acl(PutObjectAclInput) -> PutObjectAclOutput: {
            let file = object::open(asker, &input.bucket, &input.key).await?.file;
            acl::check(asker, Subject::Object(&file.version.name), input.access_control_policy).await?
        };
        put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput:
            versioning::set(asker, &input.bucket, input.versioning_configuration).await?;
        delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput:
            lifecycle::delete(asker, &input.bucket).await?;
        put_object_lock_configuration(PutObjectLockConfigurationInput) -> PutObjectLockConfigurationOutput:
            object_lock::configure(asker, &input.bucket, input.object_lock_configuration).await?;
        put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput:
            object_lock::set_retention(asker, &input.bucket, &input.key, input.retention).await?;
        put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput:
            object_lock::set_legal_hold(asker, &input.bucket, &input.key, input.legal_hold).await?;
        abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput: multipart::abort(asker, input).await?;
    }
    absent {
        get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput:
            ServerSideEncryptionConfigurationNotFoundError;
        get_bucket_ownership_controls(GetBucketOwnershipControlsInput) -> GetBucketOwnershipControlsOutput:
            OwnershipControlsNotFoundError;
        get_public_access_block(GetPublicAccessBlockInput) -> GetPublicAccessBlockOutput:
            NoSuchPublicAccessBlockConfiguration;
        get_bucket_replication(GetBucketReplicationInput) -> GetBucketReplicationOutput: ReplicationConfigurationNotFoundError;
        get_bucket_website(GetBucketWebsiteInput) -> GetBucketWebsiteOutput: NoSuchWebsiteConfiguration;
    }
}
