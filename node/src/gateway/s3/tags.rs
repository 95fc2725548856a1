//! Tags of objects and buckets: one attribute of the file or of the bucket's folder marker.

use std::collections::BTreeMap;

use kepler_protocol::access::Right;
use kepler_protocol::api::Durability;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::Precondition;
use s3s::dto::Tag;
use s3s::{S3Result, s3_error};

use super::access::Asker;
use super::error::{too_much, write_error};
use super::{buckets, names, reading};
use crate::service::{Description, Piece, Source, WriteError, WriteRequest};

/// Holds the tags as a JSON object. The prefix keeps it out of the user metadata.
const ATTRIBUTE: &str = "kepler.tags";

// The limits of AWS.
const MAX_OBJECT_TAGS: usize = 10;
const MAX_BUCKET_TAGS: usize = 50;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

/// How often tagging is tried while other clients change the object.
const ATTEMPTS: usize = 5;

/// Valid tags.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TagSet(BTreeMap<String, String>);

impl TagSet {
    fn new(tags: impl IntoIterator<Item = (String, String)>, max: usize) -> S3Result<Self> {
        let mut set = BTreeMap::new();
        for (key, value) in tags {
            if !(1..=MAX_KEY_CHARS).contains(&key.chars().count()) || value.chars().count() > MAX_VALUE_CHARS
            {
                let limits =
                    format!("1 to {MAX_KEY_CHARS} characters, and its value up to {MAX_VALUE_CHARS}");
                return Err(s3_error!(InvalidTag, "The key of a tag has {limits}."));
            }
            if set.contains_key(&key) {
                return Err(s3_error!(InvalidTag, "The tag {key} is given twice."));
            }
            if set.len() == max {
                return Err(s3_error!(InvalidTag, "At most {max} tags are allowed."));
            }
            set.insert(key, value);
        }
        Ok(Self(set))
    }

    fn from_xml(tags: Vec<Tag>, max: usize) -> S3Result<Self> {
        Self::new(
            tags.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default())),
            max,
        )
    }

    /// The tags of an object, from a `Tagging` document.
    pub fn of_object(tags: Vec<Tag>) -> S3Result<Self> {
        Self::from_xml(tags, MAX_OBJECT_TAGS)
    }

    /// The tags of an object, from the `x-amz-tagging` header.
    pub fn from_header(text: Option<&str>) -> S3Result<Self> {
        Self::new(form_urlencoded::parse(text.unwrap_or_default().as_bytes()).into_owned(), MAX_OBJECT_TAGS)
    }

    pub fn read(attributes: &Attributes) -> Self {
        Self(attributes.get(ATTRIBUTE).and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default())
    }

    /// Replaces the tags in `attributes`.
    pub fn write(&self, attributes: &mut Attributes) -> S3Result<()> {
        attributes.remove(ATTRIBUTE);
        if self.0.is_empty() {
            return Ok(());
        }
        let json = serde_json::to_vec(&self.0).expect("a map of strings is valid JSON");
        attributes.insert(ATTRIBUTE, json).map_err(too_much)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn into_xml(self) -> Vec<Tag> {
        self.0.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect()
    }
}

/// Replaces the tags of an object, by a new version that refers to the same chunks.
pub async fn set_on_object(asker: &Asker, bucket: &str, key: &str, tags: &TagSet) -> S3Result<()> {
    let name = names::object(bucket, key)?;
    // A key that may only add files would get a copy under another name.
    if !asker.caller.may(Right::Write, &name) {
        return Err(s3_error!(AccessDenied, "This key may not write {name}."));
    }
    for _ in 0..ATTEMPTS {
        let (file, content) = reading::open(asker, bucket, key).await?;
        if TagSet::read(&content.attributes) == *tags {
            return Ok(());
        }
        let mut description =
            Description { content_type: content.content_type, attributes: content.attributes };
        tags.write(&mut description.attributes)?;
        let request = WriteRequest {
            name: name.clone(),
            precondition: Precondition::Head(file.version.dot),
            pieces: vec![Piece::Whole(Source::Version(Box::new(file.version)))],
            description: Some(description),
            durability: Durability::Quorum,
            sums: None,
        };
        match asker.services.write(request).await {
            Err(WriteError::PreconditionFailed { .. }) => {}
            done => return done.map(drop).map_err(write_error),
        }
    }
    Err(s3_error!(OperationAborted, "The object kept changing while it was being tagged. Try again."))
}

pub async fn of_bucket(asker: &Asker, bucket: &str) -> S3Result<Vec<Tag>> {
    let tags = TagSet::read(&buckets::attributes(asker, bucket).await?).into_xml();
    if tags.is_empty() { Err(s3_error!(NoSuchTagSet, "The bucket has no tags.")) } else { Ok(tags) }
}

pub async fn set_on_bucket(asker: &Asker, bucket: &str, tags: Vec<Tag>) -> S3Result<()> {
    let tags = TagSet::from_xml(tags, MAX_BUCKET_TAGS)?;
    buckets::change(asker, bucket, |attributes| tags.write(attributes)).await
}
