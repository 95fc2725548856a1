//! Just enough of an HTTP/1.1 server to play a node, keep-alive included.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use bytes::Bytes;

/// What a client sent.
pub struct Request {
    /// The first line and the headers, as they came.
    pub head: String,
    /// The body, if its length was announced.
    pub body: Vec<u8>,
}

impl Request {
    pub fn line(&self) -> (&str, &str) {
        let mut words = self.head.split(' ');
        (words.next().unwrap_or_default(), words.next().unwrap_or_default())
    }
}

/// The head of an answer and what is sent after it. Without a head the connection is closed.
#[derive(Default)]
pub struct Answer {
    pub head: String,
    pub body: Bytes,
}

/// Answers requests for as long as the test runs, and says at which address.
pub fn start(answer: impl Fn(&Request) -> Answer + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let answer = Arc::new(answer);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let answer = answer.clone();
            std::thread::spawn(move || serve(stream, &*answer));
        }
    });
    url
}

fn serve(stream: TcpStream, answer: &impl Fn(&Request) -> Answer) {
    let mut reader = BufReader::new(stream.try_clone().expect("cloned"));
    let mut writer = stream;
    loop {
        let (mut head, mut length) = (String::new(), 0);
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line).unwrap_or(0) == 0 {
                return;
            }
            if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().unwrap_or(0);
            }
            if line.trim().is_empty() {
                break;
            }
            head.push_str(&line);
        }
        let mut body = Vec::new();
        let _ = reader.by_ref().take(length).read_to_end(&mut body);
        let request = Request { head, body };
        let Answer { head, body } = answer(&request);
        let promised = head
            .lines()
            .find_map(|line| line.strip_prefix("Content-Length: ").and_then(|n| n.parse::<usize>().ok()));
        let has_body = request.line().0 != "HEAD";
        let body = if has_body { body } else { Bytes::new() };
        let sent = writer.write_all(head.as_bytes()).and_then(|()| writer.write_all(&body));
        if sent.is_err() || (has_body && promised != Some(body.len())) {
            return;
        }
    }
}
