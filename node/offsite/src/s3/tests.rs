//! The client against a scripted server on loopback.

use kepler_backup::io::{Error, Io as _};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{Connection, Options};

/// A request that waits for its answer.
struct ReceivedRequest {
    stream: BufReader<TcpStream>,
    /// Its head and its body.
    text: String,
}

impl ReceivedRequest {
    async fn at(listener: &TcpListener) -> Self {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut text = String::new();
        while stream.read_line(&mut text).await.unwrap() > 2 {}
        let length = text.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        (&mut stream).take(length.unwrap_or(0)).read_to_string(&mut text).await.unwrap();
        Self { stream, text }
    }

    async fn answer(mut self, status: u16, body: &[u8]) {
        let head =
            format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
        self.stream.write_all(head.as_bytes()).await.unwrap();
        self.stream.write_all(body).await.unwrap();
    }
}

fn credentials() -> S3Credentials {
    S3Credentials { key_id: "a".into(), secret: "b".into(), token: None, region: None }
}

/// A client of a server that gives these answers in turn, and the requests that have arrived there.
async fn scripted(answers: Vec<(u16, Vec<u8>)>) -> (S3, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = listener.local_addr().unwrap();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let log = requests.clone();
    tokio::spawn(async move {
        for (status, body) in answers.iter().cycle() {
            let request = ReceivedRequest::at(&listener).await;
            log.lock().push(request.text.clone());
            request.answer(*status, body).await;
        }
    });
    let url = format!("http://localhost:{}", socket.port()).parse().unwrap();
    let address = Address::new(&url, "bucket", None, false).unwrap();
    let mut s3 = S3::new(address, "", credentials(), false, Meter::default()).unwrap();
    s3.client =
        http::builder().resolve("localhost", socket).resolve("bucket.localhost", socket).build().unwrap();
    s3.first_pause = Duration::ZERO;
    (s3, requests)
}

fn empty(status: u16) -> (u16, Vec<u8>) {
    (status, Vec::new())
}

fn refusal(status: u16, code: &str, more: &str) -> (u16, Vec<u8>) {
    (status, format!("<Error><Code>{code}</Code>{more}</Error>").into())
}

fn wrong_region(right: &str) -> (u16, Vec<u8>) {
    refusal(400, "AuthorizationQueryParametersError", &format!("<Region>{right}</Region>"))
}

#[tokio::test]
async fn a_server_that_keeps_throttling_is_given_up() {
    let (s3, requests) = scripted(vec![empty(503), empty(429)]).await;
    let error = s3.get(CONFIG, None).await.unwrap_err().to_string();
    assert!(error.ends_with("429 Too Many Requests; the server keeps failing or throttling"), "{error}");
    assert_eq!(requests.lock().len(), 1 + RETRIES as usize);
}

#[tokio::test]
async fn an_answer_above_the_cap_is_refused() {
    let (s3, _) = scripted(vec![(200, vec![0; MAX_BYTES + 1])]).await;
    let error = s3.attempt(&|bucket| s3.get_request(bucket, CONFIG)).await.err().unwrap();
    assert_eq!(error.root_cause().to_string(), "its answer is larger than 256 MiB");
}

#[tokio::test]
async fn a_check_reads_little_of_a_foreign_config() {
    for (status, length, expected) in [
        (416, 0, "belongs to no repository"),
        (206, probe::MAX_CONFIG_BYTES + 1, "belongs to no repository"),
        (200, probe::MAX_ANSWER_BYTES + 1, "larger than 1 MiB"),
    ] {
        let (s3, requests) = scripted(vec![(status, vec![0; length])]).await;
        let port = s3.address.lock().bucket.base_url().port().unwrap();
        let target = format!("s3:http://127.0.0.1:{port}/bucket").parse().unwrap();
        let error = probe::try_bucket(&target, credentials(), false, |_| async { Ok(()) }).await.unwrap_err();
        assert!(error.root_cause().to_string().contains(expected), "{error:#}");
        assert!(requests.lock()[0].contains("range: bytes=0-4096"));
    }
}

#[tokio::test]
async fn a_pack_is_sent_again_only_when_the_server_answers_and_only_a_few_times() {
    for (statuses, is_stored, sends) in
        [(&[503][..], false, 1), (&[503, 503, 503, 503, 200, 200], true, 2), (&[503, 200], false, 4)]
    {
        let (s3, requests) = scripted(statuses.iter().copied().map(empty).collect()).await;
        assert_eq!(s3.put("pack", vec![0; COSTLY_BYTES].into()).await.is_ok(), is_stored);
        assert_eq!(requests.lock().iter().filter(|request| request.starts_with("PUT")).count(), sends);
    }
}

#[tokio::test]
async fn the_region_and_the_addressing_that_a_server_asks_for_are_kept() {
    let region = refusal(400, "Malformed", "<Message>it is wrong; expecting &apos;attic&apos;</Message>");
    let (s3, requests) =
        scripted(vec![refusal(403, "SecondLevelDomainForbidden", ""), region, empty(200), empty(204)]).await;
    s3.get(CONFIG, None).await.unwrap();
    s3.delete("lock").await.unwrap();
    let last = requests.lock().pop().unwrap();
    for part in ["DELETE /lock?", "%2Fattic%2Fs3", "host: bucket.localhost:"] {
        assert!(last.contains(part), "{last}");
    }
}

#[tokio::test]
async fn a_server_that_keeps_changing_its_region_is_given_up() {
    let (s3, requests) = scripted(vec![wrong_region("a"), wrong_region("b")]).await;
    assert!(s3.get(CONFIG, None).await.is_err());
    assert_eq!(requests.lock().len(), 1 + CORRECTIONS);
}

#[tokio::test]
async fn a_bucket_is_created_with_its_region_unless_the_server_refuses_that() {
    let answers = vec![
        wrong_region("eu-west-1"),
        refusal(404, "NoSuchBucket", ""),
        refusal(400, "InvalidLocationConstraint", ""),
        empty(200),
        refusal(404, "NoSuchKey", ""),
    ];
    let (mut s3, requests) = scripted(answers).await;
    s3.may_create = true;
    assert_eq!(s3.get(CONFIG, None).await.unwrap(), None);
    let requests = requests.lock();
    assert!(requests[2].contains("<LocationConstraint>eu-west-1<"), "{requests:?}");
    assert!(requests[3].starts_with("PUT /bucket/?") && requests[3].ends_with("\r\n\r\n"), "{requests:?}");
}

#[test]
fn a_listing_may_have_any_namespace_but_must_be_whole() {
    for namespace in ["", " xmlns='http://doc.s3.amazonaws.com/2006-03-01'"] {
        let start = format!(
            "<?xml version='1.0'?><ListBucketResult{namespace}><Contents><Key>a</Key><Generation>1</Generation></Contents>"
        );
        assert_eq!(parse_listing(&format!("{start}</ListBucketResult>")).unwrap().contents[0].key, "a");
        assert!(
            parse_listing(&format!("{start}<IsTruncated>true</IsTruncated></ListBucketResult>")).is_none()
        );
        assert!(parse_listing(&start).is_none());
    }
    assert!(parse_listing("<html>Sign in</html>").is_none());
}

#[tokio::test]
async fn reads_run_at_once_and_an_archived_file_has_an_error_of_its_own() {
    const READS: usize = 8;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = format!("s3:http://{}/bucket", listener.local_addr().unwrap()).parse().unwrap();
    let options = Options {
        scratch_dir: std::env::temp_dir(),
        backup_dirs: Vec::new(),
        credentials: Some(credentials()),
        may_create: false,
        pacing: crate::Pacing::Unlimited,
        progress: Arc::default(),
        cancel: CancellationToken::new(),
    };
    let connection = Connection::open(&target, options).await.unwrap();
    let mut reads = futures::future::join_all((0..READS).map(|_| connection.get("pack", None)));
    assert!(futures::poll!(&mut reads).is_pending());
    // All arrive before the first is answered, and without being polled again.
    let (status, body) = refusal(403, "InvalidObjectState", "");
    for request in futures::future::join_all((0..READS).map(|_| ReceivedRequest::at(&listener))).await {
        request.answer(status, &body).await;
    }
    assert_eq!(reads.await, vec![Err(Error::Archived(format!("pack is {ColdStorageError}"))); READS]);
}
