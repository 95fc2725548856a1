//! Walks the fields of the `s3s` input types, and feeds our own parsers generated input.

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use s3s::dto::*;
use s3s::xml::{Deserialize as _, Deserializer};
use warp::http::HeaderMap;

use crate::operations::{BodyKind, OPERATIONS, Operation};
use crate::query::Query;
use crate::tags::TagSet;
use crate::{conditions, document, form, names, policy};

/// The names of types and their fields. It does not compile unless every field is listed.
macro_rules! fields {
    ($($type:ident { $($field:ident)* })*) => {
        vec![$({
            let _is_complete = |$type { $($field: _),* }: $type| ();
            (stringify!($type), &[$(stringify!($field)),*][..])
        }),*]
    };
}

/// Fields that every operation refuses, by the beginning of their names. All others are implemented or harmless.
const REFUSED: [&str; 11] = [
    "bucket_key_enabled",
    "copy_source_sse",
    "grant_",
    "if_match_initiated_time",
    "if_match_last_modified_time",
    "if_match_size",
    "server_side_encryption",
    "sse_",
    "ssekms_",
    "website_redirect_location",
    "write_offset_bytes",
];

/// Fields that are the path or the body.
const ELSEWHERE: &str = "access_control_policy body bucket cors_configuration create_bucket_configuration delete key \
    legal_hold lifecycle_configuration multipart_upload object_lock_configuration policy retention versioning_configuration";

/// Where a field is in a request: a header, or a parameter after `?`.
fn wire_name(operation: &str, field: &str) -> String {
    let name = field.replace('_', "-");
    let is_listing = operation.starts_with("List");
    match field {
        "part_number" => "?partNumber".to_owned(),
        "upload_id" => "?uploadId".to_owned(),
        "version_id" => "?versionId".to_owned(),
        "token" => "x-amz-bucket-object-lock-token".to_owned(),
        "metadata" => "x-amz-meta-a".to_owned(),
        "mpu_object_size" => "x-amz-mp-object-size".to_owned(),
        "expected_source_bucket_owner" => "x-amz-source-expected-bucket-owner".to_owned(),
        "bucket_key_enabled" => "x-amz-server-side-encryption-bucket-key-enabled".to_owned(),
        "object_lock_enabled_for_bucket" => "x-amz-bucket-object-lock-enabled".to_owned(),
        "object_lock_legal_hold_status" => "x-amz-object-lock-legal-hold".to_owned(),
        "ssekms_key_id" => "x-amz-server-side-encryption-aws-kms-key-id".to_owned(),
        "ssekms_encryption_context" => "x-amz-server-side-encryption-context".to_owned(),
        "cache_control" | "expires" | "range" | "if_match" | "if_none_match" => name,
        _ if field.starts_with("content_") || field.starts_with("if_") && field.ends_with("_since") => name,
        _ if field.contains("sse_") => format!("x-amz-{}", name.replace("sse-", "server-side-encryption-")),
        "expected_bucket_owner" | "request_payer" | "optional_object_attributes" => format!("x-amz-{name}"),
        _ if is_listing || field.starts_with("response_") => format!("?{name}"),
        _ => format!("x-amz-{name}"),
    }
}

fn operation(name: &str) -> &'static Operation {
    OPERATIONS.iter().find(|operation| operation.name == name).unwrap()
}

#[test]
fn every_input_field_is_accepted_or_refused_on_purpose() {
    let inputs = fields! {
        ListBucketsInput { bucket_region continuation_token max_buckets prefix }
        HeadBucketInput { bucket expected_bucket_owner }
        GetBucketAclInput { bucket expected_bucket_owner }
        GetBucketCorsInput { bucket expected_bucket_owner }
        GetBucketEncryptionInput { bucket expected_bucket_owner }
        GetBucketLifecycleConfigurationInput { bucket expected_bucket_owner }
        GetBucketLocationInput { bucket expected_bucket_owner }
        GetBucketPolicyInput { bucket expected_bucket_owner }
        GetBucketReplicationInput { bucket expected_bucket_owner }
        GetBucketTaggingInput { bucket expected_bucket_owner }
        GetBucketVersioningInput { bucket expected_bucket_owner }
        GetBucketWebsiteInput { bucket expected_bucket_owner }
        GetBucketAccelerateConfigurationInput { bucket expected_bucket_owner request_payer }
        GetBucketLoggingInput { bucket expected_bucket_owner }
        GetBucketNotificationConfigurationInput { bucket expected_bucket_owner }
        GetBucketOwnershipControlsInput { bucket expected_bucket_owner }
        GetBucketPolicyStatusInput { bucket expected_bucket_owner }
        GetBucketRequestPaymentInput { bucket expected_bucket_owner }
        GetPublicAccessBlockInput { bucket expected_bucket_owner }
        GetObjectLockConfigurationInput { bucket expected_bucket_owner }
        ListMultipartUploadsInput { bucket delimiter encoding_type expected_bucket_owner key_marker max_uploads
            prefix request_payer upload_id_marker }
        ListObjectVersionsInput { bucket delimiter encoding_type expected_bucket_owner key_marker max_keys
            optional_object_attributes prefix request_payer version_id_marker }
        ListObjectsV2Input { bucket continuation_token delimiter encoding_type expected_bucket_owner fetch_owner
            max_keys optional_object_attributes prefix request_payer start_after }
        ListObjectsInput { bucket delimiter encoding_type expected_bucket_owner marker max_keys
            optional_object_attributes prefix request_payer }
        PutBucketAclInput { acl access_control_policy bucket checksum_algorithm content_md5 expected_bucket_owner
            grant_full_control grant_read grant_read_acp grant_write grant_write_acp }
        PutBucketCorsInput { bucket cors_configuration checksum_algorithm content_md5 expected_bucket_owner }
        PutBucketPolicyInput { bucket checksum_algorithm confirm_remove_self_bucket_access content_md5
            expected_bucket_owner policy }
        PutBucketTaggingInput { bucket checksum_algorithm content_md5 expected_bucket_owner tagging }
        PutBucketVersioningInput { bucket checksum_algorithm content_md5 expected_bucket_owner mfa
            versioning_configuration }
        PutBucketLifecycleConfigurationInput { bucket checksum_algorithm expected_bucket_owner lifecycle_configuration
            transition_default_minimum_object_size }
        PutObjectLockConfigurationInput { bucket checksum_algorithm content_md5 expected_bucket_owner
            object_lock_configuration request_payer token }
        DeleteBucketLifecycleInput { bucket expected_bucket_owner }
        GetObjectLegalHoldInput { bucket expected_bucket_owner key request_payer version_id }
        GetObjectRetentionInput { bucket expected_bucket_owner key request_payer version_id }
        PutObjectLegalHoldInput { bucket checksum_algorithm content_md5 expected_bucket_owner key legal_hold
            request_payer version_id }
        PutObjectRetentionInput { bucket bypass_governance_retention checksum_algorithm content_md5
            expected_bucket_owner key request_payer retention version_id }
        CreateBucketInput { acl bucket create_bucket_configuration grant_full_control grant_read grant_read_acp
            grant_write grant_write_acp object_lock_enabled_for_bucket object_ownership }
        DeleteObjectsInput { bucket bypass_governance_retention checksum_algorithm delete expected_bucket_owner mfa
            request_payer }
        DeleteBucketCorsInput { bucket expected_bucket_owner }
        DeleteBucketPolicyInput { bucket expected_bucket_owner }
        DeleteBucketTaggingInput { bucket expected_bucket_owner }
        DeleteBucketInput { bucket expected_bucket_owner }
        HeadObjectInput { bucket checksum_mode expected_bucket_owner if_match if_modified_since if_none_match
            if_unmodified_since key part_number range request_payer response_cache_control
            response_content_disposition response_content_encoding response_content_language response_content_type
            response_expires sse_customer_algorithm sse_customer_key sse_customer_key_md5 version_id }
        GetObjectAclInput { bucket expected_bucket_owner key request_payer version_id }
        GetObjectAttributesInput { bucket expected_bucket_owner key max_parts object_attributes part_number_marker
            request_payer sse_customer_algorithm sse_customer_key sse_customer_key_md5 version_id }
        GetObjectTaggingInput { bucket expected_bucket_owner key request_payer version_id }
        ListPartsInput { bucket expected_bucket_owner key max_parts part_number_marker request_payer
            sse_customer_algorithm sse_customer_key sse_customer_key_md5 upload_id }
        GetObjectInput { bucket checksum_mode expected_bucket_owner if_match if_modified_since if_none_match
            if_unmodified_since key part_number range request_payer response_cache_control
            response_content_disposition response_content_encoding response_content_language response_content_type
            response_expires sse_customer_algorithm sse_customer_key sse_customer_key_md5 version_id }
        PutObjectAclInput { acl access_control_policy bucket checksum_algorithm content_md5 expected_bucket_owner
            grant_full_control grant_read grant_read_acp grant_write grant_write_acp key request_payer version_id }
        PutObjectTaggingInput { bucket checksum_algorithm content_md5 expected_bucket_owner key request_payer
            tagging version_id }
        UploadPartCopyInput { bucket copy_source copy_source_if_match copy_source_if_modified_since
            copy_source_if_none_match copy_source_if_unmodified_since copy_source_range
            copy_source_sse_customer_algorithm copy_source_sse_customer_key copy_source_sse_customer_key_md5
            expected_bucket_owner expected_source_bucket_owner key part_number request_payer sse_customer_algorithm
            sse_customer_key sse_customer_key_md5 upload_id }
        UploadPartInput { body bucket checksum_algorithm checksum_crc32 checksum_crc32c checksum_crc64nvme
            checksum_sha1 checksum_sha256 content_length content_md5 expected_bucket_owner key part_number
            request_payer sse_customer_algorithm sse_customer_key sse_customer_key_md5 upload_id }
        CopyObjectInput { acl bucket bucket_key_enabled cache_control checksum_algorithm content_disposition
            content_encoding content_language content_type copy_source copy_source_if_match
            copy_source_if_modified_since copy_source_if_none_match copy_source_if_unmodified_since
            copy_source_sse_customer_algorithm copy_source_sse_customer_key copy_source_sse_customer_key_md5
            expected_bucket_owner expected_source_bucket_owner expires grant_full_control grant_read grant_read_acp
            grant_write_acp key metadata metadata_directive object_lock_legal_hold_status object_lock_mode
            object_lock_retain_until_date request_payer sse_customer_algorithm sse_customer_key sse_customer_key_md5
            ssekms_encryption_context ssekms_key_id server_side_encryption storage_class tagging tagging_directive
            website_redirect_location }
        PutObjectInput { acl body bucket bucket_key_enabled cache_control checksum_algorithm checksum_crc32
            checksum_crc32c checksum_crc64nvme checksum_sha1 checksum_sha256 content_disposition content_encoding
            content_language content_length content_md5 content_type expected_bucket_owner expires
            grant_full_control grant_read grant_read_acp grant_write_acp if_match if_none_match key metadata
            object_lock_legal_hold_status object_lock_mode object_lock_retain_until_date request_payer
            sse_customer_algorithm sse_customer_key sse_customer_key_md5 ssekms_encryption_context ssekms_key_id
            server_side_encryption storage_class tagging website_redirect_location write_offset_bytes }
        CreateMultipartUploadInput { acl bucket bucket_key_enabled cache_control checksum_algorithm checksum_type
            content_disposition content_encoding content_language content_type expected_bucket_owner expires
            grant_full_control grant_read grant_read_acp grant_write_acp key metadata object_lock_legal_hold_status
            object_lock_mode object_lock_retain_until_date request_payer sse_customer_algorithm sse_customer_key
            sse_customer_key_md5 ssekms_encryption_context ssekms_key_id server_side_encryption storage_class
            tagging website_redirect_location }
        CompleteMultipartUploadInput { bucket checksum_crc32 checksum_crc32c checksum_crc64nvme checksum_sha1
            checksum_sha256 checksum_type expected_bucket_owner if_match if_none_match key mpu_object_size
            multipart_upload request_payer sse_customer_algorithm sse_customer_key sse_customer_key_md5 upload_id }
        DeleteObjectTaggingInput { bucket expected_bucket_owner key version_id }
        AbortMultipartUploadInput { bucket expected_bucket_owner if_match_initiated_time key request_payer upload_id
            }
        DeleteObjectInput { bucket bypass_governance_retention expected_bucket_owner if_match
            if_match_last_modified_time if_match_size key mfa request_payer version_id }
    };
    assert_eq!(inputs.len(), OPERATIONS.len(), "an operation is missing above");
    for (input, fields) in inputs {
        let operation = operation(input.trim_end_matches("Input"));
        let is_in_body = |field: &str| field == "tagging" && operation.name.ends_with("Tagging");
        let in_head = fields
            .iter()
            .filter(|field| !ELSEWHERE.split(' ').any(|other| other == **field) && !is_in_body(field));
        for field in in_head.chain(&["grant_that_aws_adds_later"]) {
            let name = wire_name(operation.name, field);
            let accepted = match name.strip_prefix('?') {
                Some(name) => operation.check_query(&Query::parse(Some(&format!("{name}=null")))),
                None => operation.check_headers(&HeaderMap::from_iter([(name.parse().unwrap(), 1.into())])),
            };
            let is_refused = REFUSED.iter().any(|refused| field.starts_with(refused));
            assert_eq!(accepted.is_err(), is_refused, "{name} of {input}");
        }
    }
}

#[test]
fn every_xml_field_is_accepted_or_refused_on_purpose() {
    let transitions = ["noncurrent_version_transitions", "transitions"];
    let refused =
        [&["bucket", "email_address", "last_modified_time", "location", "size"][..], &transitions].concat();
    let documents = [
        ("CreateBucket", "", fields! { CreateBucketConfiguration { bucket location location_constraint } }),
        ("DeleteObjects", "", fields! { Delete { objects quiet } }),
        (
            "DeleteObjects",
            "Object/",
            fields! { ObjectIdentifier { e_tag key last_modified_time size version_id } },
        ),
        (
            "CompleteMultipartUpload",
            "Part/",
            fields! { CompletedPart { checksum_crc32 checksum_crc32c checksum_crc64nvme checksum_sha1 checksum_sha256 e_tag part_number } },
        ),
        (
            "PutBucketCors",
            "CORSRule/",
            fields! { CORSRule { allowed_headers allowed_methods allowed_origins expose_headers id max_age_seconds } },
        ),
        ("PutBucketVersioning", "", fields! { VersioningConfiguration { mfa_delete status } }),
        (
            "PutObjectLockConfiguration",
            "Rule/DefaultRetention/",
            fields! { DefaultRetention { days mode years } },
        ),
        ("PutObjectRetention", "", fields! { ObjectLockRetention { mode retain_until_date } }),
        (
            "PutBucketLifecycleConfiguration",
            "Rule/",
            fields! { LifecycleRule { abort_incomplete_multipart_upload expiration filter id noncurrent_version_expiration noncurrent_version_transitions prefix status transitions } },
        ),
        (
            "PutBucketLifecycleConfiguration",
            "Rule/Expiration/",
            fields! { LifecycleExpiration { date days expired_object_delete_marker } },
        ),
        (
            "PutBucketLifecycleConfiguration",
            "Rule/Filter/",
            fields! { LifecycleRuleFilter { and object_size_greater_than object_size_less_than prefix tag } },
        ),
        ("PutObjectTagging", "TagSet/Tag/", fields! { Tag { key value } }),
        ("PutObjectAcl", "Owner/", fields! { Owner { display_name id } }),
        ("PutObjectAcl", "AccessControlList/Grant/", fields! { Grant { grantee permission } }),
        (
            "PutObjectAcl",
            "AccessControlList/Grant/Grantee/",
            fields! { Grantee { display_name email_address id type_ uri } },
        ),
    ];
    for (name, parent, types) in documents {
        let BodyKind::Xml(_, paths) = operation(name).body else { panic!("{name} takes no XML") };
        let children = paths.iter().filter_map(|path| path.strip_prefix(parent)?.split('/').next());
        let children: Vec<String> = children.map(str::to_ascii_lowercase).collect();
        // The type of a grantee is an attribute, and the name of a list is that of its elements with an `s`.
        for field in types[0].1.iter().filter(|field| **field != "type_") {
            let element = field.replace('_', "");
            let is_accepted =
                children.iter().any(|child| *child == element || format!("{child}s") == element);
            assert_eq!(is_accepted, !refused.contains(field), "{parent}{field} of {name}");
        }
    }
}

/// Up to four insertions, deletions and repetitions of bytes.
fn mutate(rng: &mut fastrand::Rng, example: &str) -> Vec<u8> {
    let mut bytes = example.as_bytes().to_vec();
    for _ in 0..rng.usize(1..=4) {
        let start = rng.usize(..=bytes.len());
        let end = rng.usize(start..=bytes.len().min(start + 12));
        let replacement = match rng.u8(..4) {
            0 => Vec::new(),
            1 => bytes[start..end].repeat(3),
            2 => vec![rng.u8(..)],
            _ => vec![rng.choice(*b"<>&;\"'/*%+=,:{}[]-\r\n").unwrap()],
        };
        bytes.splice(start..end, replacement);
    }
    bytes
}

fn seeds(count: u64) -> std::ops::Range<u64> {
    0..if std::env::var("FULL").is_ok_and(|full| full == "1") { count * 100 } else { count }
}

#[test]
fn a_key_survives_any_mix_of_xml_spellings() {
    let BodyKind::Xml(_, paths) = operation("DeleteObjects").body else { panic!("it takes XML") };
    for seed in seeds(500) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let key: String =
            (0..8).map(|_| rng.choice(['a', ' ', '<', '&', ']', '>', '"', 'é', '😀']).unwrap()).collect();
        let spell = |character: char| match rng.u8(..3) {
            0 => format!("<![CDATA[{character}]]>"),
            1 => format!("&#{};<!-- -->", u32::from(character)),
            _ => quick_xml::escape::escape(character.to_string()).into_owned(),
        };
        let xml = format!(
            "<Delete><Object><Key>{}</Key></Object></Delete>",
            key.chars().map(spell).collect::<String>()
        );
        let normal = document::normalize(xml.as_bytes(), paths).unwrap();
        let parsed = Delete::deserialize(&mut Deserializer::new(normal.as_bytes())).unwrap();
        assert_eq!(parsed.objects[0].key, key, "seed {seed}");
        let damaged = mutate(&mut rng, &xml);
        if let Ok(normal) = document::normalize(&damaged, paths) {
            assert!(normal.len() <= 6 * damaged.len(), "seed {seed}");
            assert!(document::normalize(normal.as_bytes(), paths).is_ok(), "seed {seed}");
        }
    }
}

#[test]
fn damaged_policies_and_headers_are_refused_or_stay_in_bounds() {
    let statement =
        r#"{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::b/a/*"}"#;
    let example = format!(r#"{{"Statement":[{statement}]}}"#);
    for seed in seeds(3_000) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut damaged = |example: &str| String::from_utf8_lossy(&mutate(&mut rng, example)).into_owned();
        for grant in policy::parse("b", &damaged(&example)).unwrap_or_default().grants {
            assert!(
                grant.on.starts_with("b/") && grant.right == kepler_types::access::Right::Get,
                "seed {seed}"
            );
        }
        if let Ok((bucket, key, _)) = names::copy_source(&damaged("/b/a+b%2Bc?versionId=null")) {
            assert!(!bucket.is_empty() && !bucket.contains('/') && !key.is_empty(), "seed {seed}");
        }
        assert!(TagSet::from_header(Some(&damaged("a=1&b=%C3%A9"))).map_or(0, |tags| tags.count()) <= 10);
        let (mut query, mut headers) =
            (Query::parse(Some(&damaged("x-amz-acl=a&if-match=%22"))), HeaderMap::new());
        if query.extract_headers(&mut headers).is_ok() {
            assert!(query.names().all(|name| !name.starts_with("x-amz-")), "seed {seed}");
        }
        if let Ok(tags) = damaged(r#""a", W/"b""#).parse() {
            let headers = HeaderMap::from_iter([(warp::http::header::IF_MATCH, tags)]);
            let holds = conditions::is_modified(&headers, "", "0123456789", Default::default()).is_ok();
            assert!(
                !holds
                    || headers["if-match"].as_bytes().iter().all(|b| b" \t,".contains(b))
                    || headers["if-match"].as_bytes().contains(&b'*')
            );
        }
    }
}

fn field(name: &str, value: &str) -> String {
    format!("--cut\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
}

/// The key and the file of a form that arrives in pieces of this size.
async fn read_form(form: &[u8], piece: usize) -> Result<(Option<String>, Vec<u8>), String> {
    let pieces: Vec<_> = form.chunks(piece).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    let read = form::read("multipart/form-data; boundary=cut", Box::pin(stream::iter(pieces))).await;
    let (fields, file) = read.map_err(|error| error.code().as_str().to_owned())?;
    let file: Vec<Bytes> = file.try_collect().await.map_err(|error| error.to_string())?;
    Ok((fields.get("key").map(str::to_owned), file.concat()))
}

#[tokio::test]
async fn a_form_gives_its_whole_file_or_an_error() {
    for seed in seeds(200) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let file: String =
            (0..rng.usize(..30)).map(|_| rng.choice(["\r\n", "--", "cu", "x"]).unwrap()).collect();
        let whole = format!("{}{}--cut--\r\n", field("Key", "a"), field("file", &file));
        let (piece, expected) = (rng.usize(1..200), Ok((Some("a".to_owned()), file.into_bytes())));
        assert_eq!(read_form(whole.as_bytes(), piece).await, expected, "seed {seed}");
        let truncated = &whole.as_bytes()[..rng.usize(..whole.len() - "--\r\n".len())];
        assert!(read_form(truncated, piece).await.is_err(), "seed {seed}");
        let damaged = mutate(&mut rng, &whole);
        assert!(read_form(&damaged, piece).await.map_or(0, |(_, file)| file.len()) <= damaged.len());
    }
}

#[tokio::test]
async fn the_fields_of_a_form_are_limited_but_its_file_is_not() {
    let many = |count| (0..count).map(|number| field(&format!("f{number}"), "")).collect::<String>();
    let long = |bytes| field("a", &"x".repeat(bytes));
    for (head, fits) in [
        (many(100), true),
        (many(101), false),
        (long(65_000), true),
        (long(66_000), false),
        (long(900_000), false),
    ] {
        let form = format!("{head}{}--cut--\r\n", field("file", &"y".repeat(300_000)));
        let expected = if fits { Ok(300_000) } else { Err("MaxPostPreDataLengthExceededError".to_owned()) };
        assert_eq!(read_form(form.as_bytes(), 100_000).await.map(|(_, file)| file.len()), expected);
    }
}
