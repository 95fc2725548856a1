//! A repository in an S3 bucket. A request that is throttled or interrupted is repeated with backoff.

mod address;
mod answer;
pub mod probe;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use kepler_api::S3Credentials;
use kepler_backup::format::MAX_BYTES;
use kepler_backup::io::{CONFIG, Folder, ListedFile};
use kepler_types::backoff::Backoff;
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use reqwest::header::{CONTENT_LENGTH, RANGE};
use reqwest::{Body, RequestBuilder, StatusCode};
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Bucket, Credentials, S3Action as _};

pub use self::address::Address;
use self::answer::Answer;
use crate::http;
use crate::storage::{ColdStorageError, Meter, STALL, Storage};

/// How long a signed request is valid.
const VALID_FOR: Duration = Duration::from_secs(3_600);

/// The pause doubles with each retry, so these take about two minutes.
const RETRIES: u32 = 9;
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// The retries for a new target, whose admin is waiting.
const FIRST_RETRIES: u32 = 4;

/// The bytes of an upload that pass the bandwidth limit at a time.
const PIECE: usize = 64 << 10;

/// An attempt that has sent this many bytes is too costly to repeat freely.
const COSTLY_BYTES: usize = 256 << 10;

/// A costly attempt uses up this many retries, so a pack is sent four times at most.
const COSTLY_RETRIES: u32 = 3;

/// How often one attempt follows the server to another region or addressing.
const CORRECTIONS: usize = 3;

/// Builds a request that is safe to repeat.
type Request<'a> = &'a (dyn Fn(&Bucket) -> RequestBuilder + Sync);

pub struct S3 {
    client: reqwest::Client,
    address: Mutex<Address>,
    prefix: String,
    credentials: Credentials,
    may_create: bool,
    max_answer_bytes: usize,
    retries: u32,
    first_pause: Duration,
    meter: Meter,
}

impl S3 {
    pub fn new(
        address: Address,
        prefix: &str,
        credentials: S3Credentials,
        may_create: bool,
        meter: Meter,
    ) -> Result<Self> {
        let S3Credentials { key_id, secret, token, .. } = credentials;
        let credentials = match token {
            Some(token) => Credentials::new_with_token(key_id, secret, token),
            None => Credentials::new(key_id, secret),
        };
        Ok(Self {
            client: http::client()?,
            address: Mutex::new(address),
            prefix: prefix.to_owned(),
            credentials,
            may_create,
            max_answer_bytes: MAX_BYTES,
            retries: if may_create { FIRST_RETRIES } else { RETRIES },
            first_pause: FIRST_PAUSE,
            meter,
        })
    }

    /// Sends a request without a body.
    async fn send(&self, request: Request<'_>) -> Result<Answer> {
        self.send_counted(request, &AtomicUsize::new(0)).await
    }

    /// Sends a request whose body adds its bytes to `sent`. After a costly attempt, only a small request is repeated until
    /// the server answers again. So an outage wastes one pack, however long it lasts.
    async fn send_counted(&self, request: Request<'_>, sent: &AtomicUsize) -> Result<Answer> {
        let retries = self.retries;
        let mut used = 0;
        let mut result = self.attempt(request).await;
        let mut is_costly = false;
        while used < retries && self.should_repeat(&result) {
            if result.as_ref().is_ok_and(|answer| self.should_create(answer)) {
                self.create_bucket().await.context("create the missing bucket")?;
            }
            if sent.swap(0, Ordering::Relaxed) >= COSTLY_BYTES {
                is_costly = true;
                used = retries.min(used + COSTLY_RETRIES);
            } else {
                used += 1;
            }
            tokio::time::sleep(Backoff::uncapped(self.first_pause).delay(used - 1)).await;
            if !is_costly || self.is_answering().await {
                result = self.attempt(request).await;
            }
        }
        result
    }

    fn should_repeat(&self, result: &Result<Answer>) -> bool {
        let Ok(answer) = result else { return true };
        answer.is_passing() || self.should_create(answer)
    }

    fn should_create(&self, answer: &Answer) -> bool {
        self.may_create && answer.code() == "NoSuchBucket"
    }

    async fn is_answering(&self) -> bool {
        self.attempt(&|bucket| self.get_request(bucket, CONFIG))
            .await
            .is_ok_and(|answer| !answer.is_passing())
    }

    /// Sends a request, and again if the server asks for another region or addressing.
    async fn attempt(&self, request: Request<'_>) -> Result<Answer> {
        let mut address = self.address.lock().clone();
        for _ in 0..CORRECTIONS {
            let answer = self.exchange(request(&address.bucket)).await?;
            let Some(corrected) = address.corrected(&answer) else { return Ok(answer) };
            address = corrected;
            *self.address.lock() = address.clone();
        }
        self.exchange(request(&address.bucket)).await
    }

    /// AWS requires the region in the request's body. Servers with other names for their locations refuse it there.
    async fn create_bucket(&self) -> Result<()> {
        let request = |bucket: &Bucket, names_region: bool| {
            let action = bucket.create_bucket(&self.credentials);
            let body = if names_region { action.body() } else { String::new() };
            self.client.put(action.sign(VALID_FOR)).header(CONTENT_LENGTH, body.len()).body(body)
        };
        let mut answer = self.attempt(&|bucket| request(bucket, true)).await?;
        if answer.status == StatusCode::BAD_REQUEST {
            answer = self.attempt(&|bucket| request(bucket, false)).await?;
        }
        if answer.is_passing() || answer.code() == "BucketAlreadyOwnedByYou" {
            // The request that needs the bucket is repeated, and shows whether it exists.
            return Ok(());
        }
        answer.into_body(&self.credentials).map(drop)
    }

    fn get_request(&self, bucket: &Bucket, path: &str) -> RequestBuilder {
        self.client.get(bucket.get_object(Some(&self.credentials), &self.key(path)).sign(VALID_FOR))
    }

    async fn exchange(&self, request: RequestBuilder) -> Result<Answer> {
        let exchange = async {
            let mut response = request.send().await.map_err(http::cause)?;
            let mut body = Vec::new();
            while let Some(piece) = response.chunk().await.map_err(http::cause)? {
                ensure!(
                    body.len() + piece.len() <= self.max_answer_bytes,
                    "its answer is larger than {} MiB",
                    self.max_answer_bytes >> 20
                );
                body.extend_from_slice(&piece);
                self.meter.pass(piece.len()).await;
            }
            let region = response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
            Ok(Answer { status: response.status(), region: region.map(str::to_owned), body: body.into() })
        };
        self.meter
            .watch(STALL, exchange)
            .await
            .with_context(|| format!("no answer from {}", self.address.lock().bucket.base_url()))
    }

    fn key(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }
}

#[async_trait]
impl Storage for S3 {
    async fn list(&self, folder: Folder) -> Result<Vec<ListedFile>> {
        let mut files = Vec::new();
        let mut token: Option<String> = None;
        loop {
            let request = |bucket: &Bucket| {
                let mut action = bucket.list_objects_v2(Some(&self.credentials));
                action.with_prefix(self.key(folder.as_str()) + "/");
                if let Some(token) = &token {
                    action.with_continuation_token(token.clone());
                }
                self.client.get(action.sign(VALID_FOR))
            };
            let answer = self.send(&request).await?;
            let body = answer.clone().into_body(&self.credentials)?;
            let page = parse_listing(&String::from_utf8_lossy(&body)).with_context(|| {
                format!("the target's listing is not S3's ({})", answer.quote(&self.credentials))
            })?;
            files.extend(page.contents.into_iter().filter_map(|object| {
                let id = object.key.rsplit('/').next()?.parse().ok()?;
                let written_at = object.last_modified.and_then(|at| at.parse().ok());
                Some(ListedFile { id, size: object.size.unwrap_or(u64::MAX), written_at })
            }));
            let Some(next) = page.next_continuation_token else { return Ok(files) };
            ensure!(
                token.replace(next.clone()).as_ref() != Some(&next),
                "the target's listing does not advance"
            );
        }
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let request = |bucket: &Bucket| {
            let request = self.get_request(bucket, path);
            let Some(Range { start, end }) = range else { return request };
            request.header(RANGE, format!("bytes={start}-{}", end.saturating_sub(1)))
        };
        let answer = self.send(&request).await?;
        match answer.status {
            StatusCode::NOT_FOUND if answer.code() == "NoSuchKey" => Ok(None),
            StatusCode::RANGE_NOT_SATISFIABLE => Ok(Some(Bytes::new())),
            StatusCode::OK if range.is_some_and(|range| range.start > 0) => {
                bail!("the S3 server ignores ranges")
            }
            _ if answer.code() == "InvalidObjectState" => Err(anyhow::Error::msg(ColdStorageError)),
            _ => answer.into_body(&self.credentials).map(Some),
        }
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        // The server checks it, and a bucket with object lock requires it.
        let key = self.key(path);
        let hashed = bytes.clone();
        let md5 = base64_simd::STANDARD
            .encode_to_string(tokio::task::spawn_blocking(move || Md5::digest(hashed)).await?);
        let sent = Arc::new(AtomicUsize::new(0));
        let request = |bucket: &Bucket| {
            let mut action = bucket.put_object(Some(&self.credentials), &key);
            action.headers_mut().insert("content-md5", md5.as_str());
            let body = metered(bytes.clone(), self.meter.clone(), sent.clone());
            let request = self.client.put(action.sign(VALID_FOR)).header("content-md5", &md5);
            request.header(CONTENT_LENGTH, bytes.len()).body(body)
        };
        self.send_counted(&request, &sent)
            .await?
            .into_body(&self.credentials)
            .map(drop)
            .with_context(|| format!("write {path}"))
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let key = self.key(path);
        let request = |bucket: &Bucket| {
            self.client.delete(bucket.delete_object(Some(&self.credentials), &key).sign(VALID_FOR))
        };
        match self.send(&request).await? {
            answer if answer.code() == "NoSuchKey" => Ok(()),
            answer => answer.into_body(&self.credentials).map(drop).with_context(|| format!("delete {path}")),
        }
    }
}

/// A body that obeys the bandwidth limit, and adds its bytes to `sent`.
fn metered(bytes: Bytes, meter: Meter, sent: Arc<AtomicUsize>) -> Body {
    Body::wrap_stream(stream::iter((0..bytes.len()).step_by(PIECE)).then(move |start| {
        let piece = bytes.slice(start..bytes.len().min(start + PIECE));
        let meter = meter.clone();
        sent.fetch_add(piece.len(), Ordering::Relaxed);
        async move {
            meter.pass(piece.len()).await;
            Ok::<_, Infallible>(piece)
        }
    }))
}

/// Reads a listing in any XML namespace. The parser accepts only that of AWS, while Google has its own and some have none.
fn parse_listing(xml: &str) -> Option<ListObjectsV2Response> {
    const ROOT: &str = "<ListBucketResult";
    const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
    // The parser accepts a listing that was cut off before its end tag, which would make packs look missing.
    if xml.matches("ListBucketResult").count() < 2 {
        return None;
    }
    ListObjectsV2::parse_response(xml).ok().or_else(|| {
        let (attributes, content) = xml.split_once(ROOT)?.1.split_once('>')?;
        let others: Vec<&str> =
            attributes.split_whitespace().filter(|it| !it.starts_with("xmlns=")).collect();
        ListObjectsV2::parse_response(&format!("{ROOT} xmlns='{NAMESPACE}' {}>{content}", others.join(" ")))
            .ok()
    })
}
