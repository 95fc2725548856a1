//! https on the gateway's port.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use kepler_base::config::Certificate;
use kepler_http::{Config, Limits, Tls};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::client::{Gateway, p};
use super::node::eventually;

const SHORT: Duration = Duration::from_millis(150);

/// A certificate for these names that signs itself, and what a client has to trust then.
fn certificate(names: &[&str]) -> (Certificate, CertificateDer<'static>) {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (chain, key) = (folder.path().join("chain"), folder.path().join("key"));
    std::fs::write(&chain, made.cert.pem()).unwrap();
    std::fs::write(&key, made.key_pair.serialize_pem()).unwrap();
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    let read = Certificate::read(chain.to_str().unwrap(), key.to_str().unwrap()).unwrap();
    (read, made.cert.der().clone())
}

async fn start(certificate: Certificate, limits: Limits) -> (Gateway, Tls) {
    let tls = Tls::new(certificate);
    let config = Config { tls: Some(tls.clone()), limits, ..Config::default() };
    (Gateway::start(config).await, tls)
}

async fn connect(
    gateway: &Gateway,
    trusted: &CertificateDer<'static>,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let stream = TcpStream::connect(gateway.addr).await?;
    TlsConnector::from(Arc::new(config)).connect(ServerName::try_from("localhost").unwrap(), stream).await
}

/// Sends a request on a connection of its own, and reads until that ends.
async fn ask(gateway: &Gateway, trusted: &CertificateDer<'static>, head: &str) -> std::io::Result<String> {
    let mut stream = connect(gateway, trusted).await?;
    stream.write_all(format!("{head}\r\nConnection: close\r\n\r\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

#[tokio::test]
async fn who_trusts_the_certificate_asks_as_ever_and_plain_http_is_told_so() {
    let (own, trusted) = certificate(&["localhost", "nas.home"]);
    let (gateway, _) = start(own, Limits::default()).await;
    let port = gateway.addr.port();
    for (head, status) in [
        ("GET /v1/files HTTP/1.1\r\nHost: localhost".to_owned(), 200),
        // The name in the certificate is the node's own, and its pages are as well.
        (format!("GET /v1/files HTTP/1.1\r\nHost: nas.home:{port}\r\nOrigin: https://nas.home:{port}"), 200),
        ("GET /v1/files HTTP/1.1\r\nHost: nas.home\r\nOrigin: https://nas.home".to_owned(), 200),
        ("GET /v1/files HTTP/1.1\r\nHost: nas.home\r\nOrigin: http://nas.home".to_owned(), 403),
        ("GET /v1/files HTTP/1.1\r\nHost: nas.away".to_owned(), 421),
    ] {
        let answer = ask(&gateway, &trusted, &head).await.unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{head}: {answer}");
    }
    let told = gateway.get("/healthz").await;
    assert!(String::from_utf8_lossy(&told.body).contains("https://"), "{told:?}");
    assert_eq!(told.problem(), p(400, "bad-parameter"));
    let bookmark = gateway.send("GET /share?a HTTP/1.1\r\nHost: nas.home:3000", "").await;
    assert_eq!((bookmark.status, bookmark.header("location")), (307, Some("https://nas.home:3000/share?a")));
}

#[tokio::test]
async fn another_certificate_counts_from_the_next_connection_on() {
    let ((old, trusts_old), (new, trusts_new)) = (certificate(&["localhost"]), certificate(&["localhost"]));
    let (gateway, tls) = start(old, Limits::default()).await;
    let head = "GET /healthz HTTP/1.1\r\nHost: localhost";
    let mut open = connect(&gateway, &trusts_old).await.unwrap();
    assert!(ask(&gateway, &trusts_new, head).await.is_err());
    tls.set(new);
    assert!(
        ask(&gateway, &trusts_new, head).await.is_ok() && ask(&gateway, &trusts_old, head).await.is_err()
    );
    open.write_all(format!("{head}\r\nConnection: close\r\n\r\n").as_bytes()).await.unwrap();
    let mut answer = String::new();
    open.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[tokio::test]
async fn who_never_shakes_hands_makes_room_and_is_cut_off() {
    let (own, trusted) = certificate(&["localhost"]);
    let head = "GET /healthz HTTP/1.1\r\nHost: localhost";
    let (gateway, _) = start(own.clone(), Limits { max_connections: 1, ..Limits::default() }).await;
    let mut silent = gateway.connect().await;
    eventually("it has the only place", || gateway.metrics.http.connections.get() == 1).await;
    assert!(ask(&gateway, &trusted, head).await.unwrap().starts_with("HTTP/1.1 200"));
    assert_eq!(silent.rest().await.unwrap(), "");

    let (gateway, _) = start(own, Limits { head_deadline: SHORT, ..Limits::default() }).await;
    let mut half = gateway.connect().await;
    half.raw(b"\x16\x03\x01\x02\x00\x01").await;
    assert_eq!(half.rest().await.unwrap(), "");
    eventually("no connection is left", || gateway.metrics.http.connections.get() == 0).await;
}

#[tokio::test]
async fn a_client_that_takes_nothing_is_cut_off_also_within_tls() {
    let (own, trusted) = certificate(&["localhost"]);
    let (gateway, _) = start(own, Limits { write_idle: SHORT, ..Limits::default() }).await;
    let mut upload = connect(&gateway, &trusted).await.unwrap();
    let size = 32 << 20;
    let head = format!("PUT /v1/files/f HTTP/1.1\r\nHost: localhost\r\nContent-Length: {size}\r\n\r\n");
    upload.write_all(head.as_bytes()).await.unwrap();
    upload.write_all(&vec![7; size]).await.unwrap();
    // TLS keeps the last records where the socket is full.
    upload.flush().await.unwrap();
    let mut answer = [0; 12];
    upload.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 200");
    drop(upload);
    let mut silent = connect(&gateway, &trusted).await.unwrap();
    silent.write_all(b"GET /v1/files/f HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    eventually("the download began", || gateway.metrics.http.bytes_out.get() > 1 << 20).await;
    eventually("it was cut off", || gateway.metrics.http.connections.get() == 0).await;
}
