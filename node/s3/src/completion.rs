//! CompleteMultipartUpload: checks the listed parts and the object's checksum, then publishes the object.
//!
//! No bytes move, unless a checksum is needed that a part was stored without. A repeated request, at any node, gets the same
//! answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_records::history::object_version::{Entry, Versioning, Write};
use kepler_service::{ChosenPart, Upload, UploadId, UploadPart, WriteError};
use kepler_types::sums::{PartSizes, Sums};
use md5::{Digest as _, Md5};
use s3s::dto::{CompleteMultipartUploadInput, CompleteMultipartUploadOutput, CompletedPart};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::Asker;
use crate::multipart::{ChecksumChoice, find, no_upload, number, tag};
use crate::names::etag;
use crate::sums::{ALGORITHMS, base64, checksum_type, with_sums};
use crate::tags::TagSet;
use crate::writing::WrittenObject;
use crate::{conditions, late_write, lifecycle, names, settings, sums};

/// The least bytes of every part but the last.
const MIN_PART: u64 = 5 << 20;

/// A slower completion is answered 200 and kept alive with spaces, as on AWS. It then reports failure in the body.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

fn bad_digest() -> S3Error {
    s3_error!(BadDigest, "The checksum does not match the parts.")
}

pub async fn complete(
    asker: &Arc<Asker>,
    input: CompleteMultipartUploadInput,
) -> S3Result<CompleteMultipartUploadOutput> {
    let (id, upload) = find(asker, &input.upload_id, &input.bucket, &input.key).await?;
    let listed = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
    let numbers = listed.iter().map(|part| number(part.part_number.unwrap_or_default()));
    let numbers: Vec<u32> = numbers.collect::<S3Result<_>>()?;
    if numbers.is_empty() {
        return Err(s3_error!(MalformedXML, "An upload needs at least one part."));
    }
    if !numbers.is_sorted_by(|one, next| one < next) {
        return Err(s3_error!(InvalidPartOrder, "The parts are not in ascending order."));
    }
    let announced = sums::in_headers(&asker.headers)?.map(|(algorithm, sum)| (algorithm, sum.to_owned()));
    let asked = announced.as_ref().map(|(algorithm, _)| *algorithm);
    let first = ChecksumChoice::of(&upload);
    let now = ChecksumChoice::parse(asked, asker.header("x-amz-checksum-type"))?;
    let chosen = ChecksumChoice {
        algorithm: now.algorithm.or(first.algorithm),
        is_full: now.is_full.or(first.is_full),
    };
    let settings = settings::recent(asker, &input.bucket).await?;
    let asker_after = Arc::clone(asker);
    let completion = Completion {
        asker: Arc::clone(asker),
        id,
        upload,
        listed: numbers.into_iter().zip(listed).collect(),
        chosen: chosen.check()?,
        announced: announced.map(|(_, sum)| sum),
        size: input.mpu_object_size,
    };
    let location = names::url(&asker.bucket_url, &input.key);
    let bucket = input.bucket;
    let key = input.key;
    let mut completing = async move {
        let WrittenObject { sums, version_id, expiration } =
            completion.run(&bucket, &key, settings.versioning).await?;
        late_write::keep_settings(&asker_after, &bucket, settings).await?;
        let output = CompleteMultipartUploadOutput {
            location: Some(location),
            bucket: Some(bucket),
            key: Some(key),
            checksum_type: checksum_type(&sums),
            e_tag: (!sums.etag.is_empty()).then(|| etag(sums.etag.clone())),
            version_id,
            expiration,
            ..CompleteMultipartUploadOutput::default()
        };
        Ok(with_sums!(output, &sums))
    }
    .boxed();
    match tokio::time::timeout(ANSWERED_WITHIN, &mut completing).await {
        Ok(done) => done,
        Err(_) => Ok(CompleteMultipartUploadOutput { future: Some(completing), ..Default::default() }),
    }
}

struct Completion {
    asker: Arc<Asker>,
    id: UploadId,
    upload: Upload,
    listed: Vec<(u32, CompletedPart)>,
    chosen: ChecksumChoice,
    /// The client's checksum of the object, by the chosen algorithm.
    announced: Option<String>,
    /// The size that the client expects.
    size: Option<i64>,
}

impl Completion {
    async fn run(self, bucket: &str, key: &str, versioning: Option<Versioning>) -> S3Result<WrittenObject> {
        let asker = &self.asker;
        let name = &self.upload.name;
        let tags = self.listed.iter().map(|(_, part)| part.e_tag.as_ref().map_or("", |tag| tag.value()));
        let mut sums = Sums { etag: whole_tag(tags), ..Sums::default() };
        // Parts may be listed by number alone. Once they are deleted, only their count can be compared.
        let mut knows_etag = self.listed.iter().all(|(_, part)| part.e_tag.is_some());
        let mut parts: Vec<ChosenPart> = self.listed.iter().map(|(number, _)| (*number, None)).collect();
        let mut precondition = Precondition::None;
        // A finished upload answers as before, whatever has become of the object.
        if !self.upload.complete {
            precondition = conditions::of_write(asker, name).await?;
            let stored = asker.services.parts(&self.id).await.map_err(no_upload)?;
            if !stored.complete {
                let mut found = self.find_parts(stored.parts).await?;
                (sums.etag, knows_etag) = (whole_tag(found.iter().map(tag)), true);
                sums.others = self.checksum(&mut found).await?.into_iter().collect();
                sums.parts = Some(PartSizes::new(&found.iter().map(|part| part.size).collect::<Vec<_>>()));
                parts = found.iter().map(|part| (part.number, Some(part.version))).collect();
            }
        }
        let done = asker.services.complete_upload(
            &self.id,
            parts,
            Some(sums.clone()),
            precondition,
            Durability::Quorum,
        );
        let receipt = done.await.map_err(|error| match error {
            // The part was replaced meanwhile.
            WriteError::NoSuchPart(_) => s3_error!(InvalidPart, "{error}"),
            error => no_upload(error),
        })?;
        // Another request may have completed the upload first.
        let written = asker.unchecked().open(name, Some(receipt.version)).await.ok();
        let written = written.and_then(|file| Write::live(&file.version).zip(file.version.content));
        let Some((written, content)) = written else {
            if !knows_etag {
                sums.etag.clear();
            }
            return Ok(WrittenObject {
                sums,
                version_id: receipt.version_id.map(|id| id.to_string()),
                expiration: None,
            });
        };
        let count = format!("-{}", self.listed.len());
        let ending = if knows_etag { &sums.etag } else { &count };
        let kept = Sums::read(&content).filter(|kept| kept.etag.ends_with(ending));
        let kept = kept.ok_or_else(|| {
            s3_error!(InvalidPart, "The upload was already completed with different parts.")
        })?;
        let sum = self.chosen.algorithm.and_then(|name| kept.others.get(name));
        if sum.zip(self.announced.as_ref()).is_some_and(|(sum, announced)| !is_same_sum(sum, announced)) {
            return Err(bad_digest());
        }
        let tags = TagSet::read(&content.attributes);
        let expiration = lifecycle::expiry(asker, bucket, key, &content, &tags, written.created_at).await;
        let version_id = versioning.map(|versioning| Entry::new(name, &versioning, written).id.to_string());
        Ok(WrittenObject { sums: kept, version_id, expiration })
    }

    /// The stored parts that the request lists, checked against what it says about them.
    async fn find_parts(&self, stored: Vec<UploadPart>) -> S3Result<Vec<UploadPart>> {
        let mut stored: BTreeMap<u32, UploadPart> =
            stored.into_iter().map(|part| (part.number, part)).collect();
        let mut found = Vec::with_capacity(self.listed.len());
        for (number, listed) in &self.listed {
            let invalid = |why| s3_error!(InvalidPart, "Part {number} {why}.");
            let mut part = stored.remove(number).ok_or_else(|| invalid("was not uploaded"))?;
            if listed.e_tag.as_ref().is_some_and(|listed| listed.value() != tag(&part)) {
                return Err(invalid("has another ETag"));
            }
            if part.size < MIN_PART && found.len() + 1 < self.listed.len() {
                return Err(s3_error!(EntityTooSmall, "Every part but the last needs at least 5 MiB."));
            }
            let announced = [
                &listed.checksum_crc32,
                &listed.checksum_crc32c,
                &listed.checksum_crc64nvme,
                &listed.checksum_sha1,
                &listed.checksum_sha256,
            ];
            for (algorithm, announced) in ALGORITHMS.into_iter().zip(announced) {
                let Some(announced) = announced.as_ref().filter(|sum| !sum.is_empty()) else { continue };
                if self.sum_of(&mut part, algorithm).await? != *announced {
                    return Err(invalid("has another checksum"));
                }
            }
            found.push(part);
        }
        let size: u64 = found.iter().map(|part| part.size).sum();
        if self.size.is_some_and(|expected| expected as u64 != size) {
            return Err(s3_error!(InvalidRequest, "The parts have {size} bytes in all."));
        }
        Ok(found)
    }

    /// The checksum of a part. If the part was stored without it, the part is read.
    async fn sum_of(&self, part: &mut UploadPart, algorithm: &'static str) -> S3Result<String> {
        let sums =
            part.sums.get_or_insert_with(|| Sums { etag: Sums::of_root(&part.cid), ..Sums::default() });
        if let Some(sum) = sums.others.get(algorithm).filter(|sum| !sums::is_composite(sum)) {
            return Ok(sum.clone());
        }
        let file = self.asker.unchecked().open(&self.id.part(part.number), Some(part.version)).await;
        let file = file
            .map_err(|error| s3_error!(ServiceUnavailable, "Part {} cannot be read: {error}", part.number))?;
        let sum = sums::of_stored(&file, part.size, algorithm).await?;
        sums.others.insert(algorithm.to_owned(), sum.clone());
        Ok(sum)
    }

    /// The object's checksum, by the chosen algorithm or else by one that all parts have.
    async fn checksum(&self, parts: &mut [UploadPart]) -> S3Result<Option<(String, String)>> {
        let has = |part: &UploadPart, name: &str| {
            part.sums.as_ref().is_some_and(|sums| sums.others.contains_key(name))
        };
        let common = || ALGORITHMS.into_iter().find(|name| parts.iter().all(|part| has(part, name)));
        let Some(algorithm) = self.chosen.algorithm.or_else(common) else { return Ok(None) };
        let mut sums = Vec::with_capacity(parts.len());
        for part in parts {
            let sum = base64_simd::STANDARD.decode_to_vec(self.sum_of(part, algorithm).await?);
            sums.push((part.size, sum.map_err(|_| bad_digest())?));
        }
        let full = full_sum(algorithm, &sums);
        let composite = Some(composite_sum(algorithm, &sums));
        // If the client has named no type, the default comes first, but its own checksum may be of either.
        let candidates = match self.chosen.is_full {
            Some(true) if full.is_some() => [full, None],
            Some(_) => [composite, None],
            None if algorithm == "crc64nvme" => [full, composite],
            None => [composite, full],
        };
        let fits = |sum: &String| self.announced.as_ref().is_none_or(|announced| is_same_sum(sum, announced));
        let sum = candidates.into_iter().flatten().find(fits).ok_or_else(bad_digest)?;
        Ok(Some((algorithm.to_owned(), sum)))
    }
}

/// minio-go leaves the number of parts off a composite checksum.
fn is_same_sum(ours: &str, announced: &str) -> bool {
    ours == announced || ours.split_once('-').is_some_and(|(sum, _)| sum == announced)
}

/// The object's ETag: the MD5 of the parts' MD5s. A request that lists their ETags gives it after the parts are gone.
fn whole_tag(tags: impl ExactSizeIterator<Item = impl AsRef<str>>) -> String {
    let count = tags.len();
    let mut md5 = Md5::new();
    for tag in tags {
        let tag = tag.as_ref();
        let digits = tag.split('-').next().unwrap_or_default();
        md5.update(hex::decode(digits).unwrap_or_else(|_| tag.as_bytes().to_vec()));
    }
    format!("{}-{count}", hex::encode(md5.finalize()))
}

/// The checksum of the parts' checksums.
fn composite_sum(algorithm: &'static str, parts: &[(u64, Vec<u8>)]) -> String {
    let joined: Vec<u8> = parts.iter().flat_map(|(_, sum)| sum).copied().collect();
    format!("{}-{}", sums::of_bytes(algorithm, &joined), parts.len())
}

/// The CRC of all bytes, from the sizes and CRCs of the parts.
fn full_sum(algorithm: &str, parts: &[(u64, Vec<u8>)]) -> Option<String> {
    let (crc, width) = match algorithm {
        "crc32" => (crc_fast::CrcAlgorithm::Crc32IsoHdlc, 4),
        "crc32c" => (crc_fast::CrcAlgorithm::Crc32Iscsi, 4),
        "crc64nvme" => (crc_fast::CrcAlgorithm::Crc64Nvme, 8),
        _ => return None,
    };
    let number = |bytes: &[u8]| bytes.iter().fold(0, |sum: u64, byte| sum << 8 | u64::from(*byte));
    let parts = parts.iter().map(|(size, sum)| (*size, number(sum)));
    let (_, sum) =
        parts.reduce(|(_, sum), (size, next)| (0, crc_fast::checksum_combine(crc, sum, next, size)))?;
    Some(base64(&sum.to_be_bytes()[8 - width..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sums_of_parts_combine_as_clients_expect() {
        // The MD5s of "hello" and "world".
        let tags = ["5d41402abc4b2a76b9719d911017c592", "7d793037a0760186574b0282f2f435e7"];
        assert_eq!(whole_tag(tags.into_iter()), "065947336a2f2a95ba8899f3675c3be6-2");
        for algorithm in ["crc32", "crc32c", "crc64nvme"] {
            let parts = [&b"hello "[..], b"world", b""].map(|bytes| {
                (
                    bytes.len() as u64,
                    base64_simd::STANDARD.decode_to_vec(sums::of_bytes(algorithm, bytes)).unwrap(),
                )
            });
            assert_eq!(full_sum(algorithm, &parts), Some(sums::of_bytes(algorithm, b"hello world")));
            assert!(composite_sum(algorithm, &parts).ends_with("=-3"));
        }
        assert!(
            is_same_sum("AA==-3", "AA==")
                && !is_same_sum("AA==-3", "AA==-2")
                && !is_same_sum("AA==", "AA==-3")
        );
    }
}
