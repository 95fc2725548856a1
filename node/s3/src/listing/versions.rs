//! ListObjectVersions.

use kepler_records::history::object_version::{Entry, VersionId, Versioning, Write};
use kepler_service::{VersionPage, VersionQuery, VersionRow};
use kepler_types::name::Name;
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use s3s::dto::{
    CommonPrefix, DeleteMarkerEntry, ListObjectVersionsInput, ListObjectVersionsOutput, ObjectVersion,
    ObjectVersionStorageClass, Timestamp,
};
use s3s::xml::{SerializeContent as _, Serializer};
use s3s::{S3Error, S3Response, S3Result, s3_error};

use super::ListingRequest;
use crate::access::Asker;
use crate::answer::Document;
use crate::error::read_error;
use crate::names::{etag, owner};
use crate::{buckets, names, settings, versioning};

const XMLNS: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

pub async fn list(
    asker: &Asker,
    input: ListObjectVersionsInput,
) -> S3Result<S3Response<ListObjectVersionsOutput>> {
    let ListObjectVersionsInput {
        bucket,
        prefix,
        delimiter,
        key_marker,
        version_id_marker,
        max_keys,
        encoding_type,
        ..
    } = input;
    let asked =
        ListingRequest::new(bucket, prefix, delimiter, key_marker.clone(), max_keys, encoding_type.as_ref())?;
    let folder = names::folder(&asked.bucket)?;
    let versioning = settings::recent(asker, &asked.bucket).await?.versioning;
    let page = match versioning {
        Some(versioning) if asker.caller.sees_history() => {
            all_versions(asker, &asked, &folder, &versioning, version_id_marker.as_deref()).await?
        }
        _ => current_versions(asker, &asked, &folder, versioning).await?,
    };
    let key = |name: &str| asked.write_key(&name[folder.as_str().len()..]);
    let prefixes = page.rows.iter().filter_map(|row| match row {
        VersionRow::Prefix(prefix) => Some(CommonPrefix { prefix: Some(key(prefix)) }),
        VersionRow::Entry(..) => None,
    });
    let head = ListObjectVersionsOutput {
        name: Some(asked.bucket.clone()),
        prefix: Some(asked.encoding.write(&asked.prefix)),
        key_marker: Some(asked.encoding.write(&key_marker.unwrap_or_default())),
        version_id_marker: Some(version_id_marker.unwrap_or_default()),
        delimiter: asked.delimiter.as_deref().map(|delimiter| asked.encoding.write(delimiter)),
        encoding_type: asked.encoding.kind(),
        max_keys: Some(asked.most),
        is_truncated: Some(page.next.is_some()),
        next_key_marker: page.next.as_ref().map(|(name, _)| key(name)),
        next_version_id_marker: page.next.as_ref().and_then(|(_, id)| id.map(|id| id.to_string())),
        common_prefixes: Some(prefixes.collect()),
        ..ListObjectVersionsOutput::default()
    };
    // Clients sort versions by their dates, so versions within one second need milliseconds.
    let date = if versioning.is_some() { names::timestamp } else { names::date };
    let mut response = S3Response::new(ListObjectVersionsOutput::default());
    response.extensions.insert(document(&head, &page.rows, key, date).map_err(S3Error::internal_error)?);
    Ok(response)
}

async fn all_versions(
    asker: &Asker,
    asked: &ListingRequest,
    folder: &Name,
    versioning: &Versioning,
    id_marker: Option<&str>,
) -> S3Result<VersionPage> {
    let after_id = id_marker.filter(|id| !id.is_empty()).map(versioning::parse_id).transpose()?;
    if after_id.is_some() && asked.after.is_none() {
        return Err(s3_error!(InvalidArgument, "version-id-marker needs a key-marker."));
    }
    let query = VersionQuery { names: asked.query(folder.as_str()), after_id };
    let page = asker.services.list_versions(&query, versioning).await.map_err(read_error)?;
    if page.rows.is_empty() {
        buckets::demand(asker, &asked.bucket).await?;
    }
    Ok(page)
}

/// The heads alone: all that a bucket without versioning has, and all that the public may see.
async fn current_versions(
    asker: &Asker,
    asked: &ListingRequest,
    folder: &Name,
    versioning: Option<Versioning>,
) -> S3Result<VersionPage> {
    let page = asked.page(asker).await?;
    let entries = page.objects.into_iter().filter_map(|(_, listed)| {
        let mut entry =
            Entry::new(&listed.head.name, &versioning.unwrap_or_default(), Write::live(&listed.head)?);
        if versioning.is_none() {
            entry.id = VersionId::Null;
        }
        Some(VersionRow::Entry(listed.head.name, Box::new(entry)))
    });
    let prefixes = page.prefixes.into_iter().map(|prefix| VersionRow::Prefix(format!("{folder}{prefix}")));
    let next = page.next.map(|key| (format!("{folder}{key}"), Some(VersionId::Null)));
    Ok(VersionPage { rows: entries.chain(prefixes).collect(), next })
}

/// `s3s` would write all delete markers before all versions. Clients rely on one sequence, ordered by key and age.
fn document(
    head: &ListObjectVersionsOutput,
    rows: &[VersionRow],
    key: impl Fn(&str) -> String,
    date: fn(UnixMillis) -> Timestamp,
) -> Result<Document, s3s::xml::SerError> {
    let mut xml = Vec::new();
    let mut writer = Serializer::new(&mut xml);
    writer.decl()?;
    writer.element_with_ns("ListVersionsResult", XMLNS, |writer| {
        head.serialize_content(writer)?;
        for row in rows {
            let VersionRow::Entry(name, entry) = row else { continue };
            let key = Some(key(name.as_str()));
            let version_id = Some(entry.id.to_string());
            let is_latest = Some(entry.is_latest());
            let last_modified = Some(date(entry.created_at));
            let owner = Some(owner());
            let Some(content) = &entry.content else {
                writer.content(
                    "DeleteMarker",
                    &DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id },
                )?;
                continue;
            };
            let version = ObjectVersion {
                key,
                version_id,
                is_latest,
                last_modified,
                owner,
                size: Some(content.size as i64),
                e_tag: Some(etag(Sums::etag(content))),
                storage_class: Some(ObjectVersionStorageClass::from_static(
                    ObjectVersionStorageClass::STANDARD,
                )),
                ..ObjectVersion::default()
            };
            writer.content("Version", &version)?;
        }
        Ok(())
    })?;
    Ok(Document(xml))
}
