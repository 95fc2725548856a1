//! The operations that are implemented, and what each one accepts.
//!
//! Invariant: nothing that could change the meaning of a request is dropped silently. Each parameter, each `x-amz-*` header
//! and each header in [`CONDITIONAL`] is accepted by the operation, or listed here as harmless, or the request is refused.

use s3s::{S3Result, s3_error};
use warp::http::{HeaderMap, HeaderValue, Method};

use crate::hosts::Target;
use crate::query::Query;

/// Standard headers that change what a request does. A name that ends in `-` stands for all that begin with it.
const CONDITIONAL: &[&str] =
    &["x-amz-", "content-md5", "content-range", "if-match", "if-none-match", "if-unmodified-since"];

/// Headers that every request may have, because they belong to the signature or make no difference here.
const HARMLESS_HEADERS: &[&str] = &[
    // The signature and the body's framing.
    "x-amz-content-sha256",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-security-token",
    // Information about the client.
    "x-amz-api-version",
    "x-amz-cf-id",
    "x-amz-te",
    "x-amz-user-agent",
    // There is one owner, one storage class and no billing.
    "x-amz-expected-bucket-owner",
    "x-amz-object-ownership",
    "x-amz-request-payer",
    "x-amz-source-expected-bucket-owner",
    "x-amz-storage-class",
    // It applies wherever a retention would be in the way, and clients send it with other requests too.
    "x-amz-bypass-governance-retention",
    // These lift protections that do not exist.
    "x-amz-confirm-remove-self-bucket-access",
    "x-amz-mfa",
    // These ask for optional output.
    "x-amz-checksum-mode",
    "x-amz-optional-object-attributes",
    // Stored by the operations that create an object. Clients repeat them elsewhere, where AWS ignores them too.
    "x-amz-meta-",
];

/// Headers that turn an unsupported feature off.
const HARMLESS_VALUES: &[(&str, &str)] = &[
    ("x-amz-acl", "private"),
    ("x-amz-bucket-object-lock-enabled", "false"),
    ("x-amz-object-lock-legal-hold", "OFF"),
    ("x-amz-server-side-encryption-bucket-key-enabled", "false"),
];

/// `x-id` repeats the operation's name, and Apache Libcloud sends the API's only `Version`. The others are hints for MinIO
/// and Ceph, or ask them for optional output.
const HARMLESS_PARAMETERS: &[&str] = &["x-id", "Version", "metadata", "allow-unordered", "withUpdatedAt"];

/// Parameters that make a GET of an object another operation. Any other is ignored there: links carry cache busters.
const OBJECT_SUBRESOURCES: &[&str] = &["annotation", "legal-hold", "part", "retention", "torrent", "uploads"];

const CHECKSUMS: &[&str] = &[
    "content-md5",
    "x-amz-checksum-algorithm",
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
    "x-amz-checksum-type",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-trailer",
];
const ACL: &[&str] = &["x-amz-acl"];
const TAGS: &[&str] = &["x-amz-tagging"];
const LOCK: &[&str] =
    &["x-amz-object-lock-legal-hold", "x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date"];
const IF_TAG: &[&str] = &["if-match", "if-none-match"];
const IF_ANY: &[&str] = &["if-match", "if-none-match", "if-unmodified-since"];
const DIRECTIVES: &[&str] = &["x-amz-metadata-directive", "x-amz-tagging-directive"];
const COPY_SOURCE: &str = "x-amz-copy-source";
const SOURCE: &[&str] = &[
    COPY_SOURCE,
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
];
/// What was applied when a multipart upload began. Some clients repeat it in each later request.
const REPEATED: &[&str] =
    &["x-amz-acl", "x-amz-metadata-directive", "x-amz-tagging", "x-amz-tagging-directive"];

const VERSION: &[&str] = &["versionId"];
const READ: &[&str] = &[
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "versionId",
];

/// The headers that `s3s` parses. All others are read from the original request.
const PARSED_HEADERS: &[&str] = &[
    "range",
    "x-amz-max-parts",
    "x-amz-meta-",
    "x-amz-mp-object-size",
    "x-amz-object-attributes",
    "x-amz-part-number-marker",
];

/// The most bytes of a list of 10,000 parts, 1,000 keys or 1,000 lifecycle rules.
const MAX_LIST: usize = 4 << 20;
/// The most bytes of any other XML body.
const MAX_SETTING: usize = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub enum BodyKind {
    None,
    /// Bytes of an object, which are streamed.
    Data,
    /// XML of at most so many bytes, with these paths of elements below the root.
    Xml(usize, &'static [&'static str]),
    /// A bucket policy in JSON.
    Policy,
}

pub const TAGGING_XML: &[&str] = &["TagSet/Tag/Key", "TagSet/Tag/Value"];
const ACL_XML: &[&str] = &[
    "AccessControlList/Grant/Grantee/DisplayName",
    "AccessControlList/Grant/Grantee/ID",
    "AccessControlList/Grant/Grantee/URI",
    "AccessControlList/Grant/Permission",
    "Owner/DisplayName",
    "Owner/ID",
];
const CORS_XML: &[&str] = &[
    "CORSRule/AllowedHeader",
    "CORSRule/AllowedMethod",
    "CORSRule/AllowedOrigin",
    "CORSRule/ExposeHeader",
    "CORSRule/ID",
    "CORSRule/MaxAgeSeconds",
];
const DELETE_XML: &[&str] = &["Object/ETag", "Object/Key", "Object/VersionId", "Quiet"];
const VERSIONING_XML: &[&str] = &["MfaDelete", "Status"];
const OBJECT_LOCK_XML: &[&str] = &[
    "ObjectLockEnabled",
    "Rule/DefaultRetention/Days",
    "Rule/DefaultRetention/Mode",
    "Rule/DefaultRetention/Years",
];
const LIFECYCLE_XML: &[&str] = &[
    "Rule/AbortIncompleteMultipartUpload/DaysAfterInitiation",
    "Rule/Expiration/Date",
    "Rule/Expiration/Days",
    "Rule/Expiration/ExpiredObjectDeleteMarker",
    "Rule/Filter/And/ObjectSizeGreaterThan",
    "Rule/Filter/And/ObjectSizeLessThan",
    "Rule/Filter/And/Prefix",
    "Rule/Filter/And/Tag/Key",
    "Rule/Filter/And/Tag/Value",
    "Rule/Filter/ObjectSizeGreaterThan",
    "Rule/Filter/ObjectSizeLessThan",
    "Rule/Filter/Prefix",
    "Rule/Filter/Tag/Key",
    "Rule/Filter/Tag/Value",
    "Rule/ID",
    "Rule/NoncurrentVersionExpiration/NewerNoncurrentVersions",
    "Rule/NoncurrentVersionExpiration/NoncurrentDays",
    "Rule/Prefix",
    "Rule/Status",
];
const PARTS_XML: &[&str] = &[
    "Part/ChecksumCRC32",
    "Part/ChecksumCRC32C",
    "Part/ChecksumCRC64NVME",
    "Part/ChecksumSHA1",
    "Part/ChecksumSHA256",
    "Part/ETag",
    "Part/PartNumber",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Service,
    Bucket,
    Object,
}

#[derive(Debug)]
pub struct Operation {
    pub name: &'static str,
    method: &'static str,
    level: Level,
    /// Parameters that select it, as `name` or `name=value`, or [`COPY_SOURCE`].
    selectors: &'static [&'static str],
    parameters: &'static [&'static str],
    headers: &'static [&'static [&'static str]],
    pub body: BodyKind,
}

const fn op(
    name: &'static str,
    method: &'static str,
    level: Level,
    selectors: &'static [&'static str],
) -> Operation {
    Operation { name, method, level, selectors, parameters: &[], headers: &[], body: BodyKind::None }
}

/// The first that matches is chosen, so those without a selector come last.
#[rustfmt::skip]
pub static OPERATIONS: &[Operation] = {
    use BodyKind::{Data, Policy, Xml};
    use Level::{Bucket, Object, Service};
    &[
        op("ListBuckets", "GET", Service, &[]).parameters(&["bucket-region", "continuation-token", "max-buckets", "prefix"]),

        op("HeadBucket", "HEAD", Bucket, &[]),
        op("GetBucketAcl", "GET", Bucket, &["acl"]),
        op("GetBucketCors", "GET", Bucket, &["cors"]),
        op("GetBucketEncryption", "GET", Bucket, &["encryption"]),
        op("GetBucketLifecycleConfiguration", "GET", Bucket, &["lifecycle"]),
        op("GetBucketLocation", "GET", Bucket, &["location"]),
        op("GetBucketPolicy", "GET", Bucket, &["policy"]),
        op("GetBucketReplication", "GET", Bucket, &["replication"]),
        op("GetBucketTagging", "GET", Bucket, &["tagging"]),
        op("GetBucketVersioning", "GET", Bucket, &["versioning"]),
        op("GetBucketWebsite", "GET", Bucket, &["website"]),
        op("GetBucketAccelerateConfiguration", "GET", Bucket, &["accelerate"]),
        op("GetBucketLogging", "GET", Bucket, &["logging"]),
        op("GetBucketNotificationConfiguration", "GET", Bucket, &["notification"]),
        op("GetBucketOwnershipControls", "GET", Bucket, &["ownershipControls"]),
        op("GetBucketPolicyStatus", "GET", Bucket, &["policyStatus"]),
        op("GetBucketRequestPayment", "GET", Bucket, &["requestPayment"]),
        op("GetPublicAccessBlock", "GET", Bucket, &["publicAccessBlock"]),
        op("GetObjectLockConfiguration", "GET", Bucket, &["object-lock"]),
        op("ListMultipartUploads", "GET", Bucket, &["uploads"])
            .parameters(&["delimiter", "encoding-type", "key-marker", "max-uploads", "prefix", "upload-id-marker"]),
        op("ListObjectVersions", "GET", Bucket, &["versions"])
            .parameters(&["delimiter", "encoding-type", "key-marker", "max-keys", "prefix", "version-id-marker"]),
        op("ListObjectsV2", "GET", Bucket, &["list-type=2"])
            .parameters(&["continuation-token", "delimiter", "encoding-type", "fetch-owner", "max-keys", "prefix", "start-after"]),
        op("ListObjects", "GET", Bucket, &[])
            .parameters(&["delimiter", "encoding-type", "list-type", "marker", "max-keys", "prefix"]),
        op("PutBucketAcl", "PUT", Bucket, &["acl"]).headers(&[ACL, CHECKSUMS]).body(Xml(MAX_SETTING, ACL_XML)),
        op("PutBucketCors", "PUT", Bucket, &["cors"]).headers(&[CHECKSUMS]).body(Xml(MAX_SETTING, CORS_XML)),
        op("PutBucketPolicy", "PUT", Bucket, &["policy"]).headers(&[CHECKSUMS]).body(Policy),
        op("PutBucketTagging", "PUT", Bucket, &["tagging"]).headers(&[CHECKSUMS]).body(Xml(MAX_SETTING, TAGGING_XML)),
        op("PutBucketVersioning", "PUT", Bucket, &["versioning"]).headers(&[CHECKSUMS]).body(Xml(MAX_SETTING, VERSIONING_XML)),
        op("PutBucketLifecycleConfiguration", "PUT", Bucket, &["lifecycle"])
            .headers(&[CHECKSUMS, &["x-amz-transition-default-minimum-object-size"]]).body(Xml(MAX_LIST, LIFECYCLE_XML)),
        op("PutObjectLockConfiguration", "PUT", Bucket, &["object-lock"])
            .headers(&[CHECKSUMS, &["x-amz-bucket-object-lock-token"]]).body(Xml(MAX_SETTING, OBJECT_LOCK_XML)),
        op("CreateBucket", "PUT", Bucket, &[]).headers(&[ACL, CHECKSUMS, &["x-amz-bucket-object-lock-enabled"]])
            .body(Xml(MAX_SETTING, &["LocationConstraint"])),
        op("DeleteObjects", "POST", Bucket, &["delete"]).headers(&[CHECKSUMS]).body(Xml(MAX_LIST, DELETE_XML)),
        op("DeleteBucketCors", "DELETE", Bucket, &["cors"]),
        op("DeleteBucketLifecycle", "DELETE", Bucket, &["lifecycle"]),
        op("DeleteBucketPolicy", "DELETE", Bucket, &["policy"]),
        op("DeleteBucketTagging", "DELETE", Bucket, &["tagging"]),
        op("DeleteBucket", "DELETE", Bucket, &[]),

        op("HeadObject", "HEAD", Object, &[]).parameters(READ).headers(&[IF_ANY]),
        op("GetObjectAcl", "GET", Object, &["acl"]).parameters(VERSION),
        op("GetObjectAttributes", "GET", Object, &["attributes"]).parameters(VERSION)
            .headers(&[IF_ANY, &["x-amz-max-parts", "x-amz-object-attributes", "x-amz-part-number-marker"]]),
        op("GetObjectLegalHold", "GET", Object, &["legal-hold"]).parameters(VERSION),
        op("GetObjectRetention", "GET", Object, &["retention"]).parameters(VERSION),
        op("GetObjectTagging", "GET", Object, &["tagging"]).parameters(VERSION),
        op("ListParts", "GET", Object, &["uploadId"]).parameters(&["encoding-type", "max-parts", "part-number-marker"]),
        op("GetObject", "GET", Object, &[]).parameters(READ).headers(&[IF_ANY]),
        op("PutObjectAcl", "PUT", Object, &["acl"]).parameters(VERSION).headers(&[ACL, CHECKSUMS]).body(Xml(MAX_SETTING, ACL_XML)),
        op("PutObjectLegalHold", "PUT", Object, &["legal-hold"]).parameters(VERSION).headers(&[CHECKSUMS])
            .body(Xml(MAX_SETTING, &["Status"])),
        op("PutObjectRetention", "PUT", Object, &["retention"]).parameters(VERSION).headers(&[CHECKSUMS])
            .body(Xml(MAX_SETTING, &["Mode", "RetainUntilDate"])),
        op("PutObjectTagging", "PUT", Object, &["tagging"]).parameters(VERSION).headers(&[CHECKSUMS])
            .body(Xml(MAX_SETTING, TAGGING_XML)),
        op("UploadPartCopy", "PUT", Object, &["partNumber", "uploadId", COPY_SOURCE])
            .headers(&[SOURCE, REPEATED, &["x-amz-copy-source-range"]]),
        op("UploadPart", "PUT", Object, &["partNumber", "uploadId"]).headers(&[CHECKSUMS, REPEATED]).body(Data),
        op("CopyObject", "PUT", Object, &[COPY_SOURCE])
            .headers(&[SOURCE, ACL, TAGS, LOCK, DIRECTIVES, IF_TAG, &["x-amz-checksum-algorithm"]]),
        op("PutObject", "PUT", Object, &[]).headers(&[CHECKSUMS, ACL, TAGS, LOCK, DIRECTIVES, IF_TAG]).body(Data),
        op("CreateMultipartUpload", "POST", Object, &["uploads"])
            .headers(&[ACL, TAGS, LOCK, DIRECTIVES, &["x-amz-checksum-algorithm", "x-amz-checksum-type"]]),
        op("CompleteMultipartUpload", "POST", Object, &["uploadId"])
            .headers(&[CHECKSUMS, IF_TAG, REPEATED, &["x-amz-mp-object-size"]]).body(Xml(MAX_LIST, PARTS_XML)),
        op("DeleteObjectTagging", "DELETE", Object, &["tagging"]).parameters(VERSION),
        op("AbortMultipartUpload", "DELETE", Object, &["uploadId"]),
        op("DeleteObject", "DELETE", Object, &[]).parameters(VERSION).headers(&[&["if-match"]]),
    ]
};

/// The upload of a browser form, whose fields stand for headers.
pub static POST_OBJECT: Operation =
    op("PostObject", "POST", Level::Bucket, &[]).headers(&[CHECKSUMS, ACL, TAGS, LOCK]).body(BodyKind::Data);

/// Whether a list has a name, or a prefix of it that ends in `-`.
fn lists(list: &[&str], name: &str) -> bool {
    list.iter().any(|entry| if entry.ends_with('-') { name.starts_with(entry) } else { name == *entry })
}

impl Operation {
    const fn parameters(mut self, parameters: &'static [&'static str]) -> Self {
        self.parameters = parameters;
        self
    }

    const fn headers(mut self, headers: &'static [&'static [&'static str]]) -> Self {
        self.headers = headers;
        self
    }

    const fn body(mut self, body: BodyKind) -> Self {
        self.body = body;
        self
    }

    /// Finds the operation that a request asks for.
    ///
    /// # Errors
    /// It is not implemented, or the request has something that it would ignore.
    pub fn find(
        method: &Method,
        target: &Target,
        query: &Query,
        headers: &HeaderMap,
    ) -> S3Result<&'static Self> {
        let level = match (target.bucket.is_empty(), target.key.is_empty()) {
            (true, _) => Level::Service,
            (false, true) => Level::Bucket,
            (false, false) => Level::Object,
        };
        let has = |selector: &&str| match selector.split_once('=') {
            Some((name, value)) => query.get(name) == Some(value),
            None if *selector == COPY_SOURCE => headers.contains_key(COPY_SOURCE),
            None => query.get(selector).is_some(),
        };
        let operation = OPERATIONS
            .iter()
            .find(|op| op.level == level && op.method == method.as_str() && op.selectors.iter().all(has))
            .ok_or_else(|| s3_error!(NotImplemented, "This operation is not implemented."))?;
        operation.check_query(query)?;
        operation.check_headers(headers)?;
        Ok(operation)
    }

    fn has_parameter(&self, name: &str) -> bool {
        self.parameters.contains(&name) || self.selectors.iter().any(|s| s.split('=').next() == Some(name))
    }

    /// # Errors
    /// A parameter is not implemented or is repeated.
    pub fn check_query(&self, query: &Query) -> S3Result<()> {
        let reads_object = matches!(self.name, "GetObject" | "HeadObject");
        let mut seen = Vec::new();
        for name in query.names() {
            if !self.has_parameter(name) {
                if HARMLESS_PARAMETERS.contains(&name) || reads_object && !OBJECT_SUBRESOURCES.contains(&name)
                {
                    continue;
                }
                return Err(s3_error!(
                    NotImplemented,
                    "The operation or parameter ?{name} is not implemented."
                ));
            }
            // `s3s` leaves a repeated parameter out of a version 2 signature.
            if seen.contains(&name) {
                return Err(s3_error!(InvalidArgument, "The parameter {name} is given twice."));
            }
            seen.push(name);
        }
        Ok(())
    }

    /// # Errors
    /// A header is not implemented, is not UTF-8, or has two values.
    pub fn check_headers(&self, headers: &HeaderMap) -> S3Result<()> {
        for (name, value) in headers {
            let name = name.as_str();
            if value.is_empty() || !lists(CONDITIONAL, name) {
                continue;
            }
            let value = std::str::from_utf8(value.as_bytes())
                .map_err(|_| s3_error!(InvalidArgument, "The header {name} is not UTF-8."))?;
            let is_list = IF_TAG.contains(&name) || name == "x-amz-object-attributes";
            if !is_list && headers.get(name).is_some_and(|first| first != value) {
                return Err(s3_error!(InvalidArgument, "The header {name} is given twice."));
            }
            let is_accepted = self.headers.iter().any(|list| list.contains(&name))
                || lists(HARMLESS_HEADERS, name)
                || HARMLESS_VALUES.iter().any(|(known, off)| name == *known && value.eq_ignore_ascii_case(off))
                // A cache that revalidates gets the full answer.
                || name == "if-none-match" && matches!(self.method, "GET" | "HEAD");
            if !is_accepted {
                return Err(s3_error!(
                    NotImplemented,
                    "The header {name} is not implemented for {}.",
                    self.name
                ));
            }
        }
        Ok(())
    }

    /// The part of a query that `s3s` is to parse. It leads `s3s` to this same operation.
    pub fn query_to_parse(&self, query: &Query) -> String {
        let parsed =
            query.iter().filter(|(name, _)| self.has_parameter(name) && !name.starts_with("response-"));
        form_urlencoded::Serializer::new(String::new()).extend_pairs(parsed).finish()
    }
}

/// The headers that `s3s` is to parse.
pub fn headers_to_parse(headers: &HeaderMap) -> HeaderMap {
    let parsed = headers.iter().filter(|(name, _)| lists(PARSED_HEADERS, name.as_str()));
    let mut parsed: HeaderMap = parsed.map(|(name, value)| (name.clone(), value.clone())).collect();
    if headers.contains_key(COPY_SOURCE) {
        // It only selects the operation: `s3s` would misread `+`, and refuse some of our bucket names.
        parsed.insert(COPY_SOURCE, HeaderValue::from_static("bucket/key"));
    }
    parsed
}
