//! A server on loopback that answers by a function, and records its requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use reqwest::Url;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::webhook::{DeliveryFailure, Message, Occasion, post};

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    pub url: Url,
    /// By their names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Request {
    async fn read(stream: &mut BufReader<TcpStream>) -> Self {
        let mut lines = (&mut *stream).lines();
        let first = lines.next_line().await.unwrap().unwrap();
        let words: Vec<&str> = first.split(' ').collect();
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = lines.next_line().await.unwrap().unwrap().split_once(": ") {
            headers.insert(name.to_lowercase(), value.to_owned());
        }
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).await.unwrap();
        let url = Url::parse(&format!("http://mock.test{}", words[1])).unwrap();
        Self { method: words[0].to_owned(), url, headers, body: String::from_utf8(body).unwrap() }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// All values of a parameter.
    pub fn parameter(&self, name: &str) -> Vec<String> {
        self.url.query_pairs().filter(|(key, _)| key == name).map(|(_, value)| value.into_owned()).collect()
    }

    /// The body if it is declared as JSON, or else null.
    pub fn json(&self) -> Value {
        match self.header("content-type") {
            Some("application/json") => serde_json::from_str(&self.body).unwrap(),
            _ => Value::Null,
        }
    }
}

pub struct Response {
    status: u16,
    headers: String,
    body: String,
}

impl Response {
    pub fn new(status: u16, body: &str) -> Self {
        Self { status, headers: String::new(), body: body.to_owned() }
    }

    pub fn with(mut self, header: &str) -> Self {
        self.headers = format!("{}{header}\r\n", self.headers);
        self
    }
}

pub struct Mock {
    origin: String,
    /// Each with the status of its response.
    requests: Arc<Mutex<Vec<(Request, u16)>>>,
}

impl Mock {
    /// Serves until the test's runtime ends.
    pub async fn start(answer: impl Fn(&Request) -> Response + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock =
            Self { origin: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let requests = mock.requests.clone();
        tokio::spawn(async move {
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let request = Request::read(&mut stream).await;
                let Response { status, headers, body } = answer(&request);
                requests.lock().push((request, status));
                let length = body.len();
                let head =
                    format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n");
                // The client does not read a long body to its end.
                let _ = stream.write_all(format!("{head}{headers}\r\n{body}").as_bytes()).await;
            }
        });
        mock
    }

    /// Posts a message, and returns the requests that were answered with a success.
    pub async fn post(
        &self,
        path: &str,
        text: &str,
        occasion: Occasion,
    ) -> Result<Vec<Request>, DeliveryFailure> {
        self.requests.lock().clear();
        post(&format!("{}{path}", self.origin), Message { text, occasion }).await?;
        let requests = self.requests.lock();
        Ok(requests.iter().filter(|(_, status)| *status < 300).map(|(request, _)| request.clone()).collect())
    }

    /// Posts a message that must be accepted exactly once.
    pub async fn accepted(&self, path: &str, text: &str, occasion: Occasion) -> Request {
        let mut accepted = self.post(path, text, occasion).await.unwrap();
        assert_eq!(accepted.len(), 1, "{accepted:?}");
        accepted.remove(0)
    }

    /// Posts a message that must fail.
    pub async fn refused(&self, path: &str) -> DeliveryFailure {
        self.post(path, "KeplerFS is degraded.", Occasion::Test).await.unwrap_err()
    }

    /// All requests of the last message.
    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().iter().map(|(request, _)| request.clone()).collect()
    }
}
