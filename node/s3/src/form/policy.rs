//! Verifies the signature of a form's policy, and the form against that policy.

use std::time::SystemTime;

use aws_lc_rs::hmac;
use kepler_service::is_same;
use s3s::auth::Credentials;
use s3s::dto::Timestamp;
use s3s::post_policy::{PostPolicy, PostPolicyCondition};
use s3s::{S3Result, s3_error};

use super::fields::Fields;
use crate::access::{Doorkeeper, OPEN_SECRETS};
use crate::signature::version2;
use crate::signing::signing_key;

/// Fields that the policy need not mention.
const EXEMPT: [&str; 6] = ["awsaccesskeyid", "bucket", "policy", "signature", "submit", "x-amz-signature"];

fn required<'a>(fields: &'a Fields, name: &str) -> S3Result<&'a str> {
    fields
        .get(name)
        .ok_or_else(|| s3_error!(AccessDenied, "A form must be signed, and has no field named {name}."))
}

/// Returns the credentials that signed the policy, with version 4 or 2.
pub async fn authenticate(doorkeeper: &Doorkeeper, fields: &Fields) -> S3Result<Credentials> {
    let policy = required(fields, "policy")?;
    let (access_key, scope, signature) = match fields.get("x-amz-signature") {
        Some(signature) => {
            let credential = required(fields, "x-amz-credential")?.split_once('/');
            let (access_key, scope) = credential
                .filter(|(_, scope)| scope.ends_with("/s3/aws4_request") && scope.split('/').count() == 4)
                .ok_or_else(|| s3_error!(InvalidArgument, "The field x-amz-credential is malformed."))?;
            (access_key, Some(scope), signature)
        }
        None => (required(fields, "awsaccesskeyid")?, None, required(fields, "signature")?),
    };
    for open_secret in OPEN_SECRETS {
        let secret = doorkeeper.secret(access_key, open_secret).await?;
        let expected = match scope {
            Some(scope) => hex::encode(hmac::sign(&signing_key(&secret, scope), policy.as_bytes())),
            None => version2::sign(&secret, policy.as_bytes()),
        };
        if is_same(&expected, signature) {
            return Ok(Credentials { access_key: access_key.to_owned(), secret_key: secret.into() });
        }
    }
    Err(s3_error!(SignatureDoesNotMatch, "The signature does not match the form's policy."))
}

/// Checks the fields against the policy. Returns the least and the most bytes that it allows the file.
pub fn check(bucket: &str, fields: &Fields) -> S3Result<(u64, u64)> {
    let policy = PostPolicy::from_base64(required(fields, "policy")?)
        .map_err(|error| s3_error!(InvalidPolicyDocument, "The form's policy is malformed: {error}."))?;
    if policy.expiration <= Timestamp::from(SystemTime::now()) {
        return Err(s3_error!(AccessDenied, "The form's policy has expired."));
    }
    let value = |field: &str| if field == "bucket" { bucket } else { fields.get(field).unwrap_or_default() };
    let mut sizes = (0, u64::MAX);
    let mut mentioned = Vec::new();
    for condition in &policy.conditions {
        let (field, holds) = match condition {
            PostPolicyCondition::Eq { field, value: wanted } => (field, value(field) == wanted),
            // Browsers take the last of several types.
            PostPolicyCondition::StartsWith { field, prefix } if field == "content-type" => {
                (field, value(field).split(',').all(|one| one.trim_start().starts_with(prefix)))
            }
            PostPolicyCondition::StartsWith { field, prefix } => (field, value(field).starts_with(prefix)),
            PostPolicyCondition::ContentLengthRange { min, max } => {
                sizes = (sizes.0.max(*min), sizes.1.min(*max));
                continue;
            }
        };
        if !holds {
            return Err(s3_error!(AccessDenied, "The form's policy does not allow this value of {field}."));
        }
        mentioned.push(field.as_str());
    }
    let names = fields.iter().map(|(name, _)| name);
    let mut needed =
        names.filter(|name| !EXEMPT.contains(name) && !name.starts_with("x-ignore-")).chain(["bucket"]);
    match needed.find(|name| !mentioned.contains(name)) {
        Some(name) => Err(s3_error!(AccessDenied, "The form's policy has no condition for {name}.")),
        None => Ok(sizes),
    }
}
