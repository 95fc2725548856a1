//! A repository in an S3 bucket. A request that is throttled or interrupted is repeated with backoff.

mod answer;

use std::convert::Infallible;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream;
use kepler_api::S3Credentials;
use kepler_backup::format::MAX_BYTES;
use kepler_backup::io::{Folder, Listed};
use md5::{Digest as _, Md5};
use reqwest::header::{CONTENT_LENGTH, RANGE};
use reqwest::{Body, RequestBuilder, StatusCode, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};

use self::answer::Answer;
use crate::http;
use crate::storage::{Meter, STALL, Storage};

/// How long a signed request is valid.
const VALID_FOR: Duration = Duration::from_secs(3_600);

/// The pause doubles with each retry, so these take about two minutes.
const RETRIES: u32 = 9;
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// The retries for a new target, whose admin is waiting.
const FIRST_RETRIES: u32 = 4;

/// The bytes of an upload that pass the bandwidth limit at a time.
const PIECE: usize = 64 << 10;

pub struct S3 {
    client: reqwest::Client,
    bucket: Bucket,
    prefix: String,
    credentials: Credentials,
    may_create: bool,
    meter: Meter,
}

impl S3 {
    pub fn new(
        endpoint: &Url,
        bucket: &str,
        prefix: &str,
        credentials: Option<S3Credentials>,
        may_create: bool,
        meter: Meter,
    ) -> Result<Self> {
        let S3Credentials { key_id, secret, token, region } =
            credentials.context("an S3 target needs credentials")?;
        let region = region.unwrap_or_else(|| region_of(endpoint.host_str().unwrap_or_default()).to_owned());
        let credentials = match token {
            Some(token) => Credentials::new_with_token(key_id, secret, token),
            None => Credentials::new(key_id, secret),
        };
        let bucket = Bucket::new(endpoint.clone(), UrlStyle::Path, bucket.to_owned(), region)?;
        Ok(Self {
            client: http::client()?,
            bucket,
            prefix: prefix.to_owned(),
            credentials,
            may_create,
            meter,
        })
    }

    /// Sends a request that is safe to repeat.
    async fn send(&self, request: &(dyn Fn() -> RequestBuilder + Sync)) -> Result<Answer> {
        for retry in 0..if self.may_create { FIRST_RETRIES } else { RETRIES } {
            match self.exchange(request()).await {
                Ok(answer) if self.may_create && answer.code() == "NoSuchBucket" => {
                    let create =
                        self.client.put(self.bucket.create_bucket(&self.credentials).sign(VALID_FOR));
                    self.exchange(create.header(CONTENT_LENGTH, 0))
                        .await?
                        .into_body(&self.credentials)
                        .context("create the missing bucket")?;
                }
                Ok(answer) if !answer.is_passing() => return Ok(answer),
                _ => tokio::time::sleep(FIRST_PAUSE * (1 << retry)).await,
            }
        }
        self.exchange(request()).await
    }

    async fn exchange(&self, request: RequestBuilder) -> Result<Answer> {
        let exchange = async {
            let (mut response, mut body) = (request.send().await.map_err(http::cause)?, Vec::new());
            while let Some(piece) = response.chunk().await.map_err(http::cause)? {
                ensure!(
                    body.len() + piece.len() <= MAX_BYTES,
                    "its answer is larger than {} MiB",
                    MAX_BYTES >> 20
                );
                body.extend_from_slice(&piece);
                self.meter.pass(piece.len()).await;
            }
            Ok(Answer { status: response.status(), body: body.into() })
        };
        self.meter
            .watch(STALL, exchange)
            .await
            .with_context(|| format!("no answer from {}", self.bucket.base_url()))
    }

    fn key(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }
}

#[async_trait]
impl Storage for S3 {
    async fn list(&self, folder: Folder) -> Result<Vec<Listed>> {
        let (mut action, mut files, mut token) =
            (self.bucket.list_objects_v2(Some(&self.credentials)), Vec::new(), None);
        action.with_prefix(self.key(folder.as_str()) + "/");
        loop {
            let answer = self.send(&|| self.client.get(action.sign(VALID_FOR))).await?;
            let body = answer.clone().into_body(&self.credentials)?;
            let page =
                ListObjectsV2::parse_response(&String::from_utf8_lossy(&body)).ok().with_context(|| {
                    format!("the target's listing is not S3's ({})", answer.quote(&self.credentials))
                })?;
            files.extend(page.contents.into_iter().filter_map(|object| {
                let (id, written_at) = (
                    object.key.rsplit('/').next()?.parse().ok()?,
                    object.last_modified.and_then(|at| at.parse().ok()),
                );
                Some(Listed { id, size: object.size.unwrap_or(u64::MAX), written_at })
            }));
            let Some(next) = page.next_continuation_token else { return Ok(files) };
            ensure!(
                token.replace(next.clone()).as_ref() != Some(&next),
                "the target's listing does not advance"
            );
            action.with_continuation_token(next);
        }
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let key = self.key(path);
        let request = || {
            let request =
                self.client.get(self.bucket.get_object(Some(&self.credentials), &key).sign(VALID_FOR));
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
            _ => answer.into_body(&self.credentials).map(Some),
        }
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        // The server checks it, and a bucket with object lock requires it.
        let (key, hashed) = (self.key(path), bytes.clone());
        let md5 = base64_simd::STANDARD
            .encode_to_string(tokio::task::spawn_blocking(move || Md5::digest(hashed)).await?);
        let mut action = self.bucket.put_object(Some(&self.credentials), &key);
        action.headers_mut().insert("content-md5", md5.as_str());
        let request = || {
            let pieces =
                stream::unfold((bytes.clone(), self.meter.clone()), |(mut rest, meter)| async move {
                    let piece = rest.split_to(rest.len().min(PIECE));
                    meter.pass(piece.len()).await;
                    (!piece.is_empty()).then_some((Ok::<_, Infallible>(piece), (rest, meter)))
                });
            let request = self.client.put(action.sign(VALID_FOR)).header("content-md5", &md5);
            request.header(CONTENT_LENGTH, bytes.len()).body(Body::wrap_stream(pieces))
        };
        self.send(&request)
            .await?
            .into_body(&self.credentials)
            .map(drop)
            .with_context(|| format!("write {path}"))
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let key = self.key(path);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        match self.send(&|| self.client.delete(action.sign(VALID_FOR))).await? {
            answer if answer.code() == "NoSuchKey" => Ok(()),
            answer => answer.into_body(&self.credentials).map(drop).with_context(|| format!("delete {path}")),
        }
    }
}

/// The region in a host name like `s3.eu-central-1.amazonaws.com`.
fn region_of(host: &str) -> &str {
    match host.split('.').collect::<Vec<_>>()[..] {
        ["s3", region, _, _, ..] if region.contains('-') => region,
        _ => "us-east-1",
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// A new target on loopback, and the socket at which its requests arrive.
    async fn target() -> (S3, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let credentials = S3Credentials { key_id: "a".into(), secret: "b".into(), token: None, region: None };
        (S3::new(&url, "bucket", "", Some(credentials), true, Meter::default()).unwrap(), listener)
    }

    /// Answers one request with `length` zeros.
    async fn answer(listener: &TcpListener, status: u16, length: usize) {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let mut stream = lines.into_inner();
        let head = format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        tokio::io::copy(&mut tokio::io::repeat(0).take(length as u64), &mut stream).await.unwrap();
    }

    #[tokio::test]
    async fn a_server_that_keeps_throttling_is_given_up() {
        let (s3, listener) = target().await;
        let throttle = async move {
            for _ in 0..FIRST_RETRIES {
                answer(&listener, 503, 0).await;
            }
            answer(&listener, 429, 0).await;
        };
        tokio::spawn(throttle);
        let error = s3.get("config", None).await.unwrap_err().to_string();
        assert!(error.ends_with("429 Too Many Requests; the server keeps failing or throttling"), "{error}");
    }

    #[tokio::test]
    async fn an_answer_above_the_cap_is_refused() {
        let (s3, listener) = target().await;
        tokio::spawn(async move { answer(&listener, 200, MAX_BYTES + 1).await });
        let error = s3.exchange(s3.client.get(s3.bucket.base_url().clone())).await.err().unwrap();
        assert_eq!(error.root_cause().to_string(), "its answer is larger than 256 MiB");
    }
}
