//! A proxy before the gateways: it hands each request to the next node, counts bytes, and loses requests or their answers.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::cluster::Node;

/// What becomes of a request whose client does not get the node's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It is done at once, and the connection breaks.
    Answer,
    /// The connection breaks. It is done by [`Relay::deliver`], as by a node that was frozen.
    Delayed,
    /// It reaches no node, and the proxy answers 502.
    BadGateway,
    /// It is done at once, but the proxy answers 504.
    GatewayTimeout,
}

#[derive(Default)]
struct State {
    nodes: Vec<String>,
    requests: usize,
    bytes: (u64, u64),
    heads: Vec<String>,
    /// What the next request that is lost begins with.
    losing: Option<(&'static str, Loss)>,
    delayed: Vec<u8>,
    /// The end of the next answer that is damaged.
    damaging: Option<&'static str>,
    max_body_bytes: Option<u64>,
}

/// One that serves until it is dropped.
pub struct Relay {
    pub url: String,
    state: Arc<Mutex<State>>,
    task: JoinHandle<()>,
}

impl Relay {
    /// One before these nodes.
    pub async fn start(nodes: &[Node]) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let nodes = nodes.iter().map(|node| node.url().replace("http://", "")).collect();
        let state = Arc::new(Mutex::new(State { nodes, ..State::default() }));
        let (url, shared) = (format!("http://{}", listener.local_addr()?), Arc::clone(&state));
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, Arc::clone(&shared)));
            }
        });
        Ok(Self { url, state, task })
    }

    /// Its address twice: whoever is given several looks for no others.
    pub fn only(&self) -> String {
        format!("{0},{0}", self.url)
    }

    /// Answers 413 to longer bodies from now on.
    pub fn limit_bodies(&self, bytes: u64) {
        self.state.lock().max_body_bytes = Some(bytes);
    }

    pub fn requests(&self) -> usize {
        self.state.lock().requests
    }

    /// Bytes of requests and of answers since this was last called.
    pub fn take_bytes(&self) -> (u64, u64) {
        std::mem::take(&mut self.state.lock().bytes)
    }

    /// The request lines with their headers since this was last called.
    pub fn take_heads(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().heads)
    }

    /// Runs `work`, of whose requests the first that begins so is lost.
    pub fn losing<T>(&self, request: &'static str, loss: Loss, work: impl FnOnce() -> T) -> Result<T> {
        self.state.lock().losing = Some((request, loss));
        let done = work();
        ensure!(self.state.lock().losing.is_none(), "nobody asked {request}");
        Ok(done)
    }

    /// Runs `work`, and flips the last bit of the first answer that ends with `text`.
    pub fn damaging<T>(&self, text: &'static str, work: impl FnOnce() -> T) -> Result<T> {
        self.state.lock().damaging = Some(text);
        let done = work();
        ensure!(self.state.lock().damaging.is_none(), "no answer ended with {text}");
        Ok(done)
    }

    /// Has the request done that was delayed; the answer.
    pub async fn deliver(&self) -> Result<String> {
        let (node, request) = {
            let mut state = self.state.lock();
            (state.nodes[0].clone(), std::mem::take(&mut state.delayed))
        };
        Ok(String::from_utf8(ask(&node, &request).await?)?)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// One request a connection, whose body has a length.
async fn serve(client: TcpStream, state: Arc<Mutex<State>>) -> Result<()> {
    let (mut client, mut request, mut length) = (BufReader::new(client), Vec::new(), 0);
    loop {
        let mut line = String::new();
        ensure!(client.read_line(&mut line).await? > 0, "the client left");
        match line.trim_end().to_ascii_lowercase().split_once(": ") {
            _ if line == "\r\n" => break,
            Some(("connection", _)) => continue,
            Some(("expect", _)) => client.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await?,
            Some(("content-length", said)) => length = said.parse()?,
            _ => {}
        }
        request.extend(line.bytes());
    }
    request.extend(b"Connection: close\r\n\r\n");
    let head = String::from_utf8_lossy(&request).into_owned();
    (&mut client).take(length).read_to_end(&mut request).await?;
    let is_oversized = state.lock().max_body_bytes.is_some_and(|limit| length > limit);
    if is_oversized {
        return Ok(client.write_all(&error_page("413 Payload Too Large")).await?);
    }
    let (node, loss) = {
        let mut state = state.lock();
        state.requests += 1;
        state.heads.push(head);
        state.bytes.0 += request.len() as u64;
        let lost = state.losing.take_if(|(begins, _)| request.starts_with(begins.as_bytes()));
        (state.nodes[state.requests % state.nodes.len()].clone(), lost.map(|(_, loss)| loss))
    };
    if loss == Some(Loss::Delayed) {
        state.lock().delayed = request;
        return Ok(());
    }
    if loss == Some(Loss::BadGateway) {
        return Ok(client.write_all(&error_page("502 Bad Gateway")).await?);
    }
    let mut answer = ask(&node, &request).await?;
    if state.lock().damaging.take_if(|text| answer.ends_with(text.as_bytes())).is_some() {
        *answer.last_mut().context("the answer is empty")? ^= 1;
    }
    if loss == Some(Loss::GatewayTimeout) {
        return Ok(client.write_all(&error_page("504 Gateway Time-out")).await?);
    }
    state.lock().bytes.1 += answer.len() as u64;
    if loss.is_none() {
        client.write_all(&answer).await?;
    }
    Ok(())
}

fn error_page(status: &str) -> Vec<u8> {
    let page = format!("<h1>{status}</h1>");
    let headers = format!("Content-Type: text/html\r\nContent-Length: {}\r\nConnection: close", page.len());
    format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{page}").into_bytes()
}

async fn ask(node: &str, request: &[u8]) -> Result<Vec<u8>> {
    let (mut stream, mut answer) = (TcpStream::connect(node).await?, Vec::new());
    stream.write_all(request).await?;
    stream.read_to_end(&mut answer).await?;
    Ok(answer)
}
