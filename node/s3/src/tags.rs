//! Tags of objects and buckets: one attribute of the file or of the bucket's folder marker. In a versioned bucket, the
//! record of a version overrides the tags that it was written with.

use std::collections::BTreeMap;

use kepler_records::history::lifecycle::TAGS_ATTRIBUTE;
use kepler_types::attributes::Attributes;
use s3s::dto::Tag;
use s3s::{S3Result, s3_error};

use crate::error::too_much;

// The limits of AWS.
const MAX_OBJECT_TAGS: usize = 10;
const MAX_BUCKET_TAGS: usize = 50;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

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

    /// The tags of a bucket, from a `Tagging` document.
    pub fn of_bucket(tags: Vec<Tag>) -> S3Result<Self> {
        Self::from_xml(tags, MAX_BUCKET_TAGS)
    }

    /// The tags of an object, from the `x-amz-tagging` header.
    pub fn from_header(text: Option<&str>) -> S3Result<Self> {
        Self::new(form_urlencoded::parse(text.unwrap_or_default().as_bytes()).into_owned(), MAX_OBJECT_TAGS)
    }

    pub fn read(attributes: &Attributes) -> Self {
        attributes.get(TAGS_ATTRIBUTE).map(Self::from_json).unwrap_or_default()
    }

    pub fn from_json(json: &[u8]) -> Self {
        Self(serde_json::from_slice(json).unwrap_or_default())
    }

    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(&self.0).expect("a map of strings is valid JSON")
    }

    /// Replaces the tags in `attributes`.
    pub fn write(&self, attributes: &mut Attributes) -> S3Result<()> {
        attributes.remove(TAGS_ATTRIBUTE);
        if self.0.is_empty() {
            return Ok(());
        }
        attributes.insert(TAGS_ATTRIBUTE, self.to_json()).map_err(too_much)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn into_xml(self) -> Vec<Tag> {
        self.0.into_iter().map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect()
    }
}
