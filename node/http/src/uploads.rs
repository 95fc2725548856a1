//! Handlers for multipart uploads.

use kepler_api as api;
use kepler_api::endpoint::{AbortUpload, CompleteUpload, CreateUpload, GetUpload, ListUploads, UploadPart};
use kepler_service::{ContentPiece, Upload, UploadId, is_part};

use crate::answer::WithHeaders;
use crate::error::Failure;
use crate::files::receipt_response;
use crate::headers::is_media_type;
use crate::zeros::ZeroRuns;
use crate::{Call, conditions};

pub(crate) async fn list(call: Call, _: ListUploads) -> Result<api::Uploads, Failure> {
    let uploads = call.services.uploads().await?;
    Ok(api::Uploads { uploads: uploads.into_iter().map(upload_json).collect() })
}

pub(crate) async fn create(call: Call, _: CreateUpload, new: api::NewUpload) -> Result<api::Upload, Failure> {
    if new.content_type.as_deref().is_some_and(|text| !is_media_type(text)) {
        return Err(Failure::bad_parameter("content_type is not a valid media type"));
    }
    Ok(upload_json(call.services.begin_upload(new).await?))
}

pub(crate) async fn get(call: Call, params: GetUpload) -> Result<api::Upload, Failure> {
    Ok(upload_json(call.services.parts(&upload_id(&params.id)?).await?))
}

pub(crate) async fn put_part(call: Call, params: UploadPart) -> Result<api::UploadPart, Failure> {
    let id = upload_id(&params.id)?;
    if !is_part(params.part) {
        return Err(Failure::bad_parameter("a part number must be from 1 to 10000"));
    }
    let zeros = ZeroRuns::parse(params.zeros.as_deref(), call.body.announced)?;
    let slot = call.shared.upload_slot()?;
    let piece = ContentPiece::of_body(zeros.filled_length, zeros.fill(call.body.into_body(Some(slot))));
    Ok(part_json(call.services.put_part(&id, params.part, piece, None).await?))
}

pub(crate) async fn complete(
    call: Call,
    params: CompleteUpload,
    request: api::CompleteRequest,
) -> Result<WithHeaders<api::Receipt>, Failure> {
    let id = upload_id(&params.id)?;
    if !is_part(request.parts) {
        return Err(Failure::bad_parameter("an upload must have 1 to 10000 parts"));
    }
    let name = call.services.parts(&id).await?.name;
    let precondition = conditions::of_write(&call.services, &call.headers, &name).await?;
    let parts = (1..=request.parts).map(|number| (number, None)).collect();
    let receipt = call.services.complete_upload(&id, parts, None, precondition, params.durability).await?;
    Ok(receipt_response(receipt))
}

pub(crate) async fn abort(call: Call, params: AbortUpload) -> Result<(), Failure> {
    call.services.abort_upload(&upload_id(&params.id)?).await?;
    Ok(())
}

fn upload_id(text: &str) -> Result<UploadId, Failure> {
    text.parse().map_err(|error| Failure::not_found(format!("{error}")))
}

fn upload_json(upload: Upload) -> api::Upload {
    let Upload { id, name, content_type, attributes, created_at, part_bytes, parts, complete } = upload;
    let parts = parts.into_iter().map(part_json).collect();
    api::Upload {
        id: id.to_string(),
        name,
        content_type,
        attributes,
        created_at,
        part_bytes,
        parts,
        complete,
    }
}

fn part_json(part: kepler_service::UploadPart) -> api::UploadPart {
    let kepler_service::UploadPart { number, size, cid, version, created_at, sums } = part;
    api::UploadPart { number, size, cid, version: version.to_string(), created_at, sums }
}
