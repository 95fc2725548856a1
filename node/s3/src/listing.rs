//! ListObjects and ListObjectsV2: one page of names, in two formats.

pub mod versions;

use kepler_records::history::object_version;
use kepler_service::{ListQuery, LiveName};
use kepler_types::access::{CallerId, Right};
use kepler_types::sums::Sums;
use s3s::dto::{
    CommonPrefix, EncodingType, ListObjectsInput, ListObjectsOutput, ListObjectsV2Input, ListObjectsV2Output,
    Object, ObjectStorageClass,
};
use s3s::{S3Result, s3_error};

use crate::access::Asker;
use crate::names::{Encoding, date, etag, owner};
use crate::{buckets, names};

const MOST: i32 = 1000;

/// What all listings ask.
struct ListingRequest {
    bucket: String,
    prefix: String,
    delimiter: Option<String>,
    /// The last key that was seen.
    after: Option<String>,
    most: i32,
    encoding: Encoding,
}

/// A page of keys.
struct Page {
    objects: Vec<(String, LiveName)>,
    prefixes: Vec<String>,
    next: Option<String>,
}

impl ListingRequest {
    fn new(
        bucket: String,
        prefix: Option<String>,
        delimiter: Option<String>,
        after: Option<String>,
        most: Option<i32>,
        encoding: Option<&EncodingType>,
    ) -> S3Result<Self> {
        let most = most.unwrap_or(MOST);
        if most < 0 {
            return Err(s3_error!(InvalidArgument, "max-keys is not a number from 0 to 1000."));
        }
        Ok(Self {
            bucket,
            prefix: prefix.unwrap_or_default(),
            // restic sends an empty one and means none.
            delimiter: delimiter.filter(|delimiter| !delimiter.is_empty()),
            after: after.filter(|after| !after.is_empty()),
            most: most.min(MOST),
            encoding: Encoding::new(encoding),
        })
    }

    fn query(&self, folder: &str) -> ListQuery {
        let (slashes, prefix) = names::split_slashes(&self.prefix);
        let after = self.after.as_deref().unwrap_or_default();
        ListQuery {
            prefix: format!("{folder}{prefix}"),
            delimiter: self.delimiter.clone(),
            // The folder's own marker is no object in it.
            after: Some(format!("{folder}{}", after.strip_prefix(slashes).unwrap_or(after))),
            limit: self.most as usize,
        }
    }

    async fn page(&self, asker: &Asker) -> S3Result<Page> {
        let folder = names::folder(&self.bucket)?.to_string();
        let caller = &asker.caller;
        let may_list = caller.may_all(Right::Read, &folder) || !caller.reads_below(&folder).is_empty();
        if caller.id == CallerId::Anyone && caller.touches(&folder) && !may_list {
            return Err(s3_error!(AccessDenied, "Listing this bucket needs a signature."));
        }
        let mut page = Page { objects: Vec::new(), prefixes: Vec::new(), next: None };
        if self.most > 0 {
            let found = buckets::page(&asker.services, self.query(&folder)).await?;
            let key = |name: &str| name[folder.len()..].to_owned();
            page.objects =
                found.files.into_iter().map(|listed| (key(listed.head.name.as_str()), listed)).collect();
            page.prefixes = found.prefixes.iter().map(|prefix| key(prefix)).collect();
            page.next = found.next.map(|next| key(&next));
        }
        if page.objects.is_empty() && page.prefixes.is_empty() {
            buckets::demand(asker, &self.bucket).await?;
        }
        Ok(page)
    }

    /// A stored key as the answer has it. It gets the leading slashes of the prefix, so that it begins with that.
    fn write_key(&self, key: &str) -> String {
        let (slashes, _) = names::split_slashes(&self.prefix);
        self.encoding.write(&format!("{slashes}{key}"))
    }

    fn common(&self, page: &Page) -> Option<Vec<CommonPrefix>> {
        let prefix = |prefix: &String| CommonPrefix { prefix: Some(self.write_key(prefix)) };
        Some(page.prefixes.iter().map(prefix).collect())
    }

    fn objects(&self, page: Page, with_owner: bool) -> Option<Vec<Object>> {
        let object = |(key, LiveName { head, .. }): (String, LiveName)| {
            let created_at = object_version::created_at(&head);
            let content = head.content?;
            Some(Object {
                key: Some(self.write_key(&key)),
                size: Some(content.size as i64),
                e_tag: Some(etag(Sums::etag(&content))),
                last_modified: Some(date(created_at)),
                storage_class: Some(ObjectStorageClass::from_static(ObjectStorageClass::STANDARD)),
                owner: with_owner.then(owner),
                ..Object::default()
            })
        };
        Some(page.objects.into_iter().filter_map(object).collect())
    }
}

/// What a client passes on to get the next page.
fn token(key: &str) -> String {
    hex::encode(key)
}

pub async fn second(asker: &Asker, input: ListObjectsV2Input) -> S3Result<ListObjectsV2Output> {
    let ListObjectsV2Input {
        bucket,
        prefix,
        delimiter,
        continuation_token,
        start_after,
        max_keys,
        encoding_type,
        fetch_owner,
        ..
    } = input;
    let went_on = continuation_token.as_ref().map(|token| {
        let key = hex::decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        key.ok_or_else(|| s3_error!(InvalidArgument, "The continuation token is invalid."))
    });
    let after = went_on.transpose()?.or_else(|| start_after.clone());
    let asked = ListingRequest::new(bucket, prefix, delimiter, after, max_keys, encoding_type.as_ref())?;
    let page = asked.page(asker).await?;
    Ok(ListObjectsV2Output {
        name: Some(asked.bucket.clone()),
        prefix: Some(asked.encoding.write(&asked.prefix)),
        delimiter: asked.delimiter.as_deref().map(|delimiter| asked.encoding.write(delimiter)),
        start_after: start_after.map(|key| asked.encoding.write(&key)),
        continuation_token,
        encoding_type: asked.encoding.kind(),
        max_keys: Some(asked.most),
        key_count: Some((page.objects.len() + page.prefixes.len()) as i32),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.as_deref().map(token),
        common_prefixes: asked.common(&page),
        contents: asked.objects(page, fetch_owner == Some(true)),
        ..ListObjectsV2Output::default()
    })
}

pub async fn first(asker: &Asker, input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    let ListObjectsInput { bucket, prefix, delimiter, marker, max_keys, encoding_type, .. } = input;
    let asked =
        ListingRequest::new(bucket, prefix, delimiter, marker.clone(), max_keys, encoding_type.as_ref())?;
    let page = asked.page(asker).await?;
    Ok(ListObjectsOutput {
        name: Some(asked.bucket.clone()),
        prefix: Some(asked.encoding.write(&asked.prefix)),
        marker: Some(asked.encoding.write(&marker.unwrap_or_default())),
        delimiter: asked.delimiter.as_deref().map(|delimiter| asked.encoding.write(delimiter)),
        encoding_type: asked.encoding.kind(),
        max_keys: Some(asked.most),
        is_truncated: Some(page.next.is_some()),
        next_marker: page.next.as_deref().map(|next| asked.write_key(next)),
        common_prefixes: asked.common(&page),
        contents: asked.objects(page, true),
        ..ListObjectsOutput::default()
    })
}
