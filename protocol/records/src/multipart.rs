//! Multipart uploads: their records, and how one ends exactly once.
//!
//! | system name | holds |
//! | --- | --- |
//! | `uploads/ID/` | the [`UploadRecord`]: the file's name and description, and its receipt once it is complete |
//! | `uploads/ID/open` | the [`OpenUpload`] marker, until the upload is completed or aborted |
//! | `uploads/ID/00001` | part 1, as an ordinary file |
//!
//! [`complete`] writes the file as a move of the marker, and [`abort`] deletes the marker conditionally. Both need the same
//! reservation, so of any number of them one succeeds. A completion that got no answer is like any such write:
//! its file can surface later, also after an abort.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use kepler_api::{Durability, MAX_PARTS, Receipt};
use kepler_catalog::command::Precondition;
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::record::{
    EncodedRecord, Encoding, MalformedRecord, Record, StoredRecord, TooLarge, to_cbor,
};
use kepler_types::sums::Sums;
use kepler_types::version::{Dot, Moved, Version, head};
use kepler_types::{attributes, record, sums};

use crate::procedure::{Call, Calls, Composition, ErrorKind, Failure, Procedure, Stop};
use crate::records::{delete_if_unchanged, get};

/// The attribute of a file that names the upload which made it.
pub const UPLOAD_ATTRIBUTE: &str = "kepler.upload";

/// How long a completion is retried while others hold the marker's reservation.
const RETRY_FOR: Duration = Duration::from_secs(5);

/// A part by its number. With a version, a later upload of the same part does not count.
pub type ChosenPart = (u32, Option<Dot>);

/// Identifies an upload; printed as 32 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UploadId(pub u128);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid upload id: expected the 32 hex digits that POST /v1/uploads returned")]
pub struct InvalidUploadId;

impl UploadId {
    /// The name of its [`UploadRecord`], which is also the prefix of its other names.
    pub fn name(self) -> Name {
        record::name_of::<UploadRecord>(&self).expect("hex digits make a name")
    }

    /// The name of a part.
    pub fn part(self, number: u32) -> Name {
        Name::stored(&format!("{}{number:05}", self.name())).expect("digits make a name")
    }

    /// The name of its [`OpenUpload`] marker.
    pub fn marker(self) -> Name {
        record::name_of::<OpenUpload>(&self).expect("hex digits make a name")
    }

    fn unknown(self) -> Failure {
        Failure::NoSuchUpload(self.to_string())
    }
}

impl FromStr for UploadId {
    type Err = InvalidUploadId;

    fn from_str(text: &str) -> Result<Self, InvalidUploadId> {
        let id = u128::from_str_radix(text, 16).ok().map(Self);
        id.filter(|id| id.to_string() == text).ok_or(InvalidUploadId)
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRecord {
    pub name: Name,
    pub content_type: Option<String>,
    pub attributes: Attributes,
    /// The size of the leaves of all parts, whichever nodes receive them.
    pub chunk_size: usize,
    /// Its announced size, if that exceeds the whole store. Each node then limits the room that its parts take.
    pub oversize: Option<u64>,
    /// Whether no size was announced. Its parts must then leave room for other saves.
    pub is_open_ended: bool,
    /// The answer to its completion, for a client that asks again.
    pub receipt: Option<Receipt>,
}

impl Record for UploadRecord {
    const PREFIX: &'static str = "uploads/";
    const SUFFIX: &'static str = "/";
    type Key = UploadId;
}

impl Encoding for UploadRecord {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded =
            EncodedRecord { content_type: self.content_type.clone(), ..EncodedRecord::default() };
        encoded.set("name", self.name.as_str())?;
        encoded.set("attributes", to_cbor(&self.attributes))?;
        encoded.set("chunk-size", self.chunk_size.to_string())?;
        if let Some(bytes) = self.oversize {
            encoded.set("oversize", bytes.to_string())?;
        }
        if self.is_open_ended {
            encoded.set("open-ended", "1")?;
        }
        if let Some(receipt) = &self.receipt {
            encoded.set("receipt", serde_json::to_vec(receipt).expect("a receipt is text and numbers"))?;
        }
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        let receipt = encoded.attributes.get("receipt").map(serde_json::from_slice).transpose();
        Ok(Self {
            name: encoded.parse("name")?,
            content_type: encoded.content_type.clone(),
            attributes: minicbor::decode(encoded.get("attributes")?)?,
            chunk_size: encoded.parse("chunk-size")?,
            oversize: encoded.attributes.get("oversize").map(|_| encoded.parse("oversize")).transpose()?,
            is_open_ended: encoded.attributes.get("open-ended").is_some(),
            receipt: receipt.map_err(|error| MalformedRecord(error.to_string()))?,
        })
    }
}

/// Exists while an upload can be completed or aborted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenUpload;

impl Record for OpenUpload {
    const PREFIX: &'static str = "uploads/";
    const SUFFIX: &'static str = "/open";
    type Key = UploadId;
}

record::marker_encoding!(OpenUpload);

#[derive(Clone, Debug)]
pub struct CompleteRequest {
    /// The parts of the file, in order.
    pub parts: Vec<ChosenPart>,
    /// The checksums that are stored with the file.
    pub sums: Option<Sums>,
    pub precondition: Precondition,
    pub durability: Durability,
}

/// How a completion succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletedUpload {
    pub receipt: Receipt,
    /// Whether an earlier completion wrote the file.
    pub is_repeated: bool,
}

/// Makes a file of an upload's parts. A repeated completion finds the file of the first. [`clean_up`] deletes the parts.
pub fn complete(id: UploadId, request: CompleteRequest) -> Procedure<CompletedUpload> {
    Procedure::new(async move |calls| {
        let deadline = calls.now() + RETRY_FOR;
        loop {
            let upload = get::<UploadRecord>(&calls, &id).await?.ok_or_else(|| id.unknown())?.value;
            if let Some(receipt) = upload.receipt {
                return Ok(CompletedUpload { receipt, is_repeated: true });
            }
            let markers = calls.perform(Call::Read(id.marker())).await?.into_versions();
            let (written, is_repeated) = match head(&markers) {
                Some(marker) => (Call::Compose(Box::new(composition(id, upload, &request, marker)?)), false),
                None => {
                    let file = find_file(&calls, id, &upload, &markers).await?.ok_or_else(|| id.unknown())?;
                    (Call::Receipt(Box::new(file), request.durability), true)
                }
            };
            let receipt = match calls.perform(written).await {
                // Another completion or an abort has taken the marker, or holds its reservation.
                Err(Stop::Call(ErrorKind::NotFound)) => continue,
                Err(Stop::Call(ErrorKind::Unavailable)) if calls.now() < deadline => continue,
                written => written?.into_receipt(),
            };
            // The file exists. If its receipt cannot be saved now, the cleanup does that.
            let _ = save_receipt(&calls, id, &receipt).await;
            return Ok(CompletedUpload { receipt, is_repeated });
        }
    })
}

/// Ends an upload without a file, and deletes its record. [`clean_up`] deletes the parts.
pub fn abort(id: UploadId) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let markers = calls.perform(Call::Read(id.marker())).await?.into_versions();
        let marker = head(&markers).ok_or_else(|| id.unknown())?.dot;
        if !delete_if_unchanged::<OpenUpload>(&calls, &id, marker).await? {
            return Err(id.unknown().into());
        }
        calls.leave(Some(format!("the upload {id} was aborted, but its parts are deleted only later")));
        calls.conditionally(Call::delete(id.name())).await.map(drop)
    })
}

/// Finishes whatever the completion or the abort of an upload has left undone, and returns the parts that can be deleted. An
/// open upload is left alone, unless it `is_expired`.
///
/// A client learns an upload's id only after a majority has its marker. So parts without a marker belong to an upload that has
/// ended, however late they surface.
pub fn clean_up(id: UploadId, is_expired: bool) -> Procedure<Vec<Name>> {
    Procedure::new(async move |calls| {
        let parts = parts(&calls, id).await?;
        let upload = get::<UploadRecord>(&calls, &id).await?;
        let markers = calls.perform(Call::Read(id.marker())).await?.into_versions();
        if let Some(marker) = head(&markers)
            && !(is_expired && delete_if_unchanged::<OpenUpload>(&calls, &id, marker.dot).await?)
        {
            return Ok(Vec::new());
        }
        let Some(StoredRecord { value: upload, .. }) = upload else { return Ok(parts) };
        let mut is_forgotten = is_expired;
        if upload.receipt.is_none() && !is_expired {
            match find_file(&calls, id, &upload, &markers).await? {
                // S3 checks a repeated completion against the parts, unless there is a receipt.
                Some(file) => {
                    let receipt = calls.perform(Call::Receipt(Box::new(file), Durability::Quorum)).await?;
                    save_receipt(&calls, id, &receipt.into_receipt()).await?;
                }
                // Without parts it may be a new upload whose marker is about to be written. If the marker was moved, the file
                // may yet appear.
                None => is_forgotten = !parts.is_empty() && (markers.is_empty() || is_aborted(&markers)),
            }
        }
        if is_forgotten {
            calls.conditionally(Call::delete(id.name())).await?;
        }
        Ok(parts)
    })
}

/// The parts of an upload in the local catalog.
async fn parts(calls: &Calls, id: UploadId) -> Result<Vec<Name>, Stop> {
    let mut parts = Vec::new();
    let mut after = Some(id.name().to_string());
    while after.is_some() {
        let list = Call::List { prefix: id.name().to_string(), after, limit: MAX_PARTS as usize };
        let (heads, next) = calls.perform(list).await?.into_page();
        parts.extend(heads.into_iter().map(|head| head.name).filter(|name| *name != id.marker()));
        after = next;
    }
    Ok(parts)
}

/// The file that a completion has written, among the survivors of its name or else among the replaced versions. `markers` are
/// the tombstones of the upload's marker.
async fn find_file(
    calls: &Calls,
    id: UploadId,
    upload: &UploadRecord,
    markers: &[Version],
) -> Result<Option<Version>, Stop> {
    // An abort counts over a completion that got no answer, although the file of that may have surfaced.
    if is_aborted(markers) {
        return Ok(None);
    }
    let id = id.to_string();
    let is_made = |version: &&Version| {
        version.content.as_ref().and_then(|content| content.attributes.get(UPLOAD_ATTRIBUTE))
            == Some(id.as_bytes())
    };
    for read in [Call::Read(upload.name.clone()), Call::ReadReplaced(upload.name.clone())] {
        if let Some(file) = head(calls.perform(read).await?.into_versions().iter().filter(is_made)) {
            return Ok(Some(file.clone()));
        }
    }
    Ok(None)
}

/// Whether these tombstones of an upload's marker include that of an abort.
fn is_aborted(markers: &[Version]) -> bool {
    markers.iter().any(|tombstone| tombstone.moved.is_none())
}

/// Saves the answer for a repeated completion. One write is enough, because a receipt that is lost is found again.
async fn save_receipt(calls: &Calls, id: UploadId, receipt: &Receipt) -> Result<(), Stop> {
    let stored = get::<UploadRecord>(calls, &id).await?.filter(|stored| stored.value.receipt.is_none());
    let Some(StoredRecord { value, version, .. }) = stored else { return Ok(()) };
    let upload = UploadRecord { receipt: Some(receipt.clone()), ..value };
    // A record with many attributes has no room for it.
    let Ok(put) = Call::put(&id, &upload, Precondition::Head(version)) else { return Ok(()) };
    calls.conditionally(put).await.map(drop)
}

fn composition(
    id: UploadId,
    upload: UploadRecord,
    request: &CompleteRequest,
    marker: &Version,
) -> Result<Composition, TooLarge> {
    let UploadRecord { name, content_type, mut attributes, chunk_size, .. } = upload;
    attributes.remove(sums::UPLOAD_CHECKSUM);
    attributes.insert(UPLOAD_ATTRIBUTE, id.to_string()).map_err(|_| TooLarge(attributes::MAX_BYTES))?;
    let CompleteRequest { parts, sums, precondition, durability } = request.clone();
    let parts = parts.into_iter().map(|(number, version)| (id.part(number), version)).collect();
    let moved = Moved::new(marker.name.clone(), marker.dot);
    let moved = Some(moved).filter(|_| !Bug::CompletionLeavesMarker.is_planted());
    Ok(Composition {
        name,
        parts,
        content_type,
        attributes,
        sums,
        chunk_size,
        precondition,
        durability,
        moved,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_id_has_one_spelling() {
        let text = "00000000000000000000000000000abc";
        assert_eq!(text.parse(), Ok(UploadId(0xabc)));
        assert_eq!(UploadId(0xabc).part(7).as_str(), format!("\u{1}uploads/{text}/00007"));
        for bad in ["", "abc", &text.to_uppercase(), &text.replacen('0', "+", 1), &format!("0{text}")] {
            assert_eq!(bad.parse::<UploadId>(), Err(InvalidUploadId), "{bad}");
        }
    }

    #[test]
    fn an_upload_is_stored_in_the_fields_that_earlier_releases_read() {
        let (name, content_type) = ("a/b".parse().unwrap(), Some("text/plain".to_owned()));
        let upload = UploadRecord {
            name,
            content_type,
            attributes: Attributes::default(),
            chunk_size: 4,
            oversize: None,
            is_open_ended: false,
            receipt: None,
        };
        let encoded = upload.encode().unwrap();
        let expected: [(&str, &[u8]); 3] = [("attributes", &[0xa0]), ("chunk-size", b"4"), ("name", b"a/b")];
        assert!(encoded.attributes.iter().eq(expected), "{encoded:?}");
        assert_eq!(UploadRecord::decode(&encoded), Ok(upload.clone()));
        let oversized = UploadRecord { oversize: Some(9), ..upload };
        assert_eq!(UploadRecord::decode(&oversized.encode().unwrap()), Ok(oversized));
    }
}
