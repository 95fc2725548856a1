//! ListParts and ListMultipartUploads.

use kepler_service::Upload;
use s3s::S3Result;
use s3s::dto::{
    CommonPrefix, ListMultipartUploadsInput, ListMultipartUploadsOutput, ListPartsInput, ListPartsOutput,
    MultipartUpload, Part,
};

use crate::access::Asker;
use crate::error::read_error;
use crate::multipart::{find, no_upload, tag, unknown_upload};
use crate::names::{Encoding, date, etag, owner};
use crate::sums::with_sums;
use crate::{buckets, names};

pub async fn parts(asker: &Asker, input: ListPartsInput) -> S3Result<ListPartsOutput> {
    let (id, _) = find(asker, &input.upload_id, &input.bucket, &input.key).await?;
    let upload = asker.services.parts(&id).await.map_err(no_upload)?;
    if upload.complete {
        return Err(unknown_upload());
    }
    let most = input.max_parts.unwrap_or(1000).clamp(0, 1000);
    let after = input.part_number_marker.unwrap_or_default();
    let mut rest = upload.parts.into_iter().filter(|part| part.number as i32 > after);
    let shown: Vec<Part> = rest
        .by_ref()
        .take(most as usize)
        .map(|part| {
            let output = Part {
                part_number: Some(part.number as i32),
                size: Some(part.size as i64),
                e_tag: Some(etag(tag(&part))),
                last_modified: Some(date(part.created_at)),
                ..Part::default()
            };
            with_sums!(output, &part.sums.unwrap_or_default())
        })
        .collect();
    Ok(ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        owner: Some(owner()),
        max_parts: Some(most),
        part_number_marker: input.part_number_marker,
        next_part_number_marker: shown.last().and_then(|part| part.part_number),
        is_truncated: Some(rest.next().is_some()),
        parts: Some(shown),
        ..ListPartsOutput::default()
    })
}

pub async fn list(asker: &Asker, input: ListMultipartUploadsInput) -> S3Result<ListMultipartUploadsOutput> {
    let ListMultipartUploadsInput { bucket, prefix, delimiter, key_marker, upload_id_marker, .. } = input;
    buckets::demand(asker, &bucket).await?;
    let folder = names::folder(&bucket)?.to_string();
    let encoding = Encoding::new(input.encoding_type.as_ref());
    let delimiter = delimiter.filter(|delimiter| !delimiter.is_empty());
    let known = asker.services.uploads().await.map_err(read_error)?;
    let wanted = prefix.clone().unwrap_or_default();
    let (slashes, _) = names::split_slashes(&wanted);
    let mut found: Vec<(String, Upload)> = known
        .into_iter()
        .filter_map(|upload| Some(([slashes, upload.name.as_str().strip_prefix(&folder)?].concat(), upload)))
        .filter(|(key, _)| key.starts_with(&wanted))
        .collect();
    found.sort_by(|(one, first), (other, second)| (one, &first.id).cmp(&(other, &second.id)));
    let most = input.max_uploads.unwrap_or(1000).clamp(0, 1000);
    let mut uploads = Vec::new();
    let mut prefixes = Vec::<String>::new();
    let mut last = None;
    let after = (key_marker.clone().unwrap_or_default(), upload_id_marker.clone());
    let is_after = |key: &str, id: &str| match &after.1 {
        Some(marker) => (key, id) > (&after.0, marker),
        None => after.0.is_empty() || key > after.0.as_str(),
    };
    let mut is_truncated = false;
    for (key, upload) in found.into_iter().filter(|(key, upload)| is_after(key, &upload.id.to_string())) {
        let folded = delimiter.as_ref().and_then(|delimiter| {
            let at = key[wanted.len()..].find(delimiter.as_str())?;
            Some(key[..wanted.len() + at + delimiter.len()].to_owned())
        });
        if folded.is_some() && folded == prefixes.last().cloned() {
            continue;
        }
        if uploads.len() + prefixes.len() == most as usize {
            is_truncated = true;
            break;
        }
        last = Some((key.clone(), upload.id.to_string()));
        match folded {
            Some(folded) => prefixes.push(folded),
            None => uploads.push(MultipartUpload {
                key: Some(encoding.write(&key)),
                upload_id: Some(upload.id.to_string()),
                initiated: Some(date(upload.created_at)),
                owner: Some(owner()),
                ..MultipartUpload::default()
            }),
        }
    }
    let (next_key, next_id) = last.filter(|_| is_truncated).unzip();
    let prefixes = prefixes.iter().map(|prefix| CommonPrefix { prefix: Some(encoding.write(prefix)) });
    Ok(ListMultipartUploadsOutput {
        bucket: Some(bucket),
        prefix: prefix.map(|prefix| encoding.write(&prefix)),
        delimiter: delimiter.map(|delimiter| encoding.write(&delimiter)),
        encoding_type: encoding.kind(),
        key_marker: key_marker.map(|key| encoding.write(&key)),
        upload_id_marker,
        next_key_marker: next_key.map(|key| encoding.write(&key)),
        next_upload_id_marker: next_id,
        max_uploads: Some(most),
        is_truncated: Some(is_truncated),
        uploads: Some(uploads),
        common_prefixes: Some(prefixes.collect()),
        ..ListMultipartUploadsOutput::default()
    })
}
