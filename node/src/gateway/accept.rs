//! The accept loop: connections, their deadlines, their cap, and how they end.
//!
//! Invariants: at most `Limits::max_connections` connections are served; where there are more, whoever sends something
//! takes the place of the one that idles longest, and whoever is silent is refused. A head is complete within
//! `Limits::head_deadline`, counted from when it could have begun; a client that takes no byte of
//! an answer for `Limits::write_idle` is cut off. An answer is never cut short politely: where a
//! body fails the connection is reset. The body of a request has its own deadlines in
//! [`kepler_http::body`].

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::FutureExt as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kepler_http::error::{Failure, PROBLEM_JSON};
use kepler_http::guard::Endpoints;
use kepler_http::tls::{self, Socket};
use kepler_http::{Config, ListenerState};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};
use warp::http::StatusCode;

use super::requests::{Connection, Idle};
use super::{Gateway, respond};

const MAX_HEADERS: usize = 100;
/// How much a connection reads ahead; also the largest head.
const READ_BUFFER: usize = kepler_http::body::PIECE;
/// After an answer that ends the connection, the client's bytes are discarded until it pauses for this long.
/// Closing earlier would reset the connection, and a client that is still uploading would never see the answer.
const LINGER: Duration = Duration::from_secs(1);
/// The longest that they are discarded.
const MAX_LINGER: Duration = Duration::from_secs(30);
/// How long one connection too many may take to send something.
const FIRST_BYTE: Duration = Duration::from_secs(1);
/// Connections too many that are waited for at once; more are refused unheard.
const MAX_WAITING: usize = 256;
/// How long accepting rests when the process is out of file handles.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts until the node stops, then waits for what runs, at most `Limits::drain`; the rest is cut off.
pub(super) async fn run(listener: TcpListener, gateway: &Arc<Gateway>) {
    let shared = &gateway.shared;
    let ListenerState { config: Config { limits, .. }, stop, .. } = &**shared;
    let slots = Arc::new(Semaphore::new(limits.max_connections));
    let waiting = Arc::new(Semaphore::new(MAX_WAITING));
    let idle = Arc::new(Idle::default());
    let connections = TaskTracker::new();
    let cut_off = CancellationToken::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                warn!(%error, "accepting a connection failed");
                stop.run_until_cancelled(tokio::time::sleep(ACCEPT_PAUSE)).await;
                continue;
            }
        };
        let free = Arc::clone(&slots).try_acquire_owned().ok();
        let waits = if free.is_none() { Arc::clone(&waiting).try_acquire_owned().ok() } else { None };
        if free.is_none() && waits.is_none() {
            turn_away(stream, shared);
            continue;
        }
        let gateway = Arc::clone(gateway);
        let slots = Arc::clone(&slots);
        let idle = Arc::clone(&idle);
        let cut_off = cut_off.clone();
        connections.spawn(async move {
            let slot = match free {
                Some(slot) => Some(slot),
                None => displace(&stream, &slots, &idle).await,
            };
            drop(waits);
            let Some(slot) = slot else {
                return turn_away(stream, &gateway.shared);
            };
            let served = cut_off.run_until_cancelled(connection(stream, peer.ip(), &gateway, idle)).await;
            drop(slot);
            if let Some(Err(error)) = served {
                debug!(%peer, error = format!("{:#}", anyhow::Error::new(error)), "a connection failed");
            }
        });
    }
    drop(listener);
    connections.close();
    if timeout(limits.drain, connections.wait()).await.is_err() {
        warn!(connections = connections.len(), "closing connections that did not finish before shutdown");
        cut_off.cancel();
        connections.wait().await;
    }
}

/// Takes the slot of the connection that idles longest, for one that sends something.
async fn displace(stream: &TcpStream, slots: &Arc<Semaphore>, idle: &Idle) -> Option<OwnedSemaphorePermit> {
    let slot = async {
        // What came stays in the socket for whoever reads the request.
        let came = stream.peek(&mut [0]).await.is_ok_and(|bytes| bytes > 0);
        let room = came && (slots.available_permits() > 0 || idle.make_room());
        if room { Arc::clone(slots).acquire_owned().await.ok() } else { None }
    };
    timeout(FIRST_BYTE, slot).await.ok().flatten()
}

/// Serves one connection to its end.
async fn connection(
    stream: TcpStream,
    peer: IpAddr,
    gateway: &Arc<Gateway>,
    idle: Arc<Idle>,
) -> Result<(), hyper::Error> {
    let shared = &gateway.shared;
    let limits = &shared.config.limits;
    let local = stream.local_addr().map_or(IpAddr::from([127, 0, 0, 1]), |local| local.ip());
    let place = Connection::new(idle, shared.metrics.http.connections.clone());
    // Answers are written whole: waiting for more to send would only delay the last packet.
    drop(stream.set_nodelay(true));
    let Some(Some(socket)) = place.gone.run_until_cancelled(open(stream, shared)).await else {
        return Ok(());
    };
    let ends = Endpoints { local, peer, is_tls: matches!(socket, Socket::Tls(_)) };
    let service =
        service_fn(|request| Box::pin(respond(Arc::clone(gateway), ends, Arc::clone(&place), request)));
    let io = TokioIo::new(Wire {
        socket,
        write_idle: limits.write_idle,
        stalled: None,
        place: Arc::clone(&place),
        instead: Bytes::new(),
    });
    let mut conn = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_deadline)
        .max_headers(MAX_HEADERS)
        .max_buf_size(READ_BUFFER)
        .serve_connection(io, service);
    let mut stopping = false;
    let result = loop {
        tokio::select! {
            biased;
            result = poll_fn(|cx| conn.poll_without_shutdown(cx)) => break result,
            () = shared.stop.cancelled(), if !stopping => {
                stopping = true;
                Pin::new(&mut conn).graceful_shutdown();
            }
            () = place.gone.cancelled() => {
                let parts = conn.into_parts();
                // A connection that is merely idle ends without a word.
                if !place.has_asked() && !parts.read_buf.is_empty() {
                    refuse(parts.io.into_inner().socket);
                }
                return Ok(());
            }
        }
    };
    let parts = conn.into_parts();
    let socket = parts.io.into_inner().socket;
    let end = async {
        match &result {
            Ok(()) => linger(socket).await,
            Err(error) if error.is_timeout() => {
                // A connection that is merely idle ends without a word.
                if !parts.read_buf.is_empty() {
                    let detail = format!("the headers were not complete within {:?}", limits.head_deadline);
                    tell(socket, &Failure::timeout(detail)).await;
                }
            }
            // hyper has answered already.
            Err(error) if error.is_parse() => linger(socket).await,
            // Makes the end of the connection unmistakable for the end of an answer.
            Err(_) => socket.reset(),
        }
    };
    place.gone.run_until_cancelled(end).await;
    result
}

/// Completes the TLS handshake, if there is one.
async fn open(stream: TcpStream, shared: &ListenerState) -> Option<Socket> {
    let opened = tokio::select! {
        biased;
        opened = timeout(shared.config.limits.head_deadline, Box::pin(tls::open(stream, shared))) => opened.ok()?,
        () = shared.stop.cancelled() => return None,
    };
    opened.inspect_err(|error| debug!(error = format!("{error:#}"), "a TLS handshake failed")).ok()?
}

/// Sends an answer that ends the connection, where no HTTP library runs.
async fn tell(mut socket: Socket, failure: &Failure) {
    if timeout(LINGER, socket.write_all(plain_answer(failure).as_bytes())).await.is_ok() {
        linger(socket).await;
    }
}

/// Ends our side, then throws away what still comes, so that the answer reaches the client.
async fn linger(mut socket: impl AsyncRead + AsyncWrite + Unpin) {
    let drain = async {
        timeout(LINGER, socket.shutdown()).await??;
        let mut discarded = vec![0; 8 << 10];
        while timeout(LINGER, socket.read(&mut discarded)).await?? > 0 {}
        io::Result::Ok(())
    };
    drop(timeout(MAX_LINGER, drain).await);
}

/// Ends a connection that finds no place. Where TLS is spoken it ends without a word: it would have to shake hands first.
fn turn_away(stream: TcpStream, shared: &ListenerState) {
    shared.metrics.http.connections_refused.inc();
    if shared.config.tls.is_none() {
        refuse(Socket::Plain(stream));
    }
}

/// Tells a client that there are too many connections, if its socket takes it at once.
fn refuse(socket: Socket) {
    let failure = Failure::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "overloaded",
        "this node has reached its connection limit: retry, or use another node",
    );
    let answer = plain_answer(&failure);
    // The socket does not block, and its empty buffer takes a few hundred bytes.
    match socket {
        Socket::Plain(stream) => {
            drop(stream.into_std().and_then(|mut stream| io::Write::write(&mut stream, answer.as_bytes())));
        }
        Socket::Tls(mut stream) => drop(stream.write_all(answer.as_bytes()).now_or_never()),
    }
}

/// An answer written by hand, where no HTTP library runs.
fn plain_answer(failure: &Failure) -> String {
    let status = failure.status();
    let body = failure.to_json();
    let retry = if status == StatusCode::SERVICE_UNAVAILABLE { "retry-after: 1\r\n" } else { "" };
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: {PROBLEM_JSON}\r\ncontent-length: {length}\r\n\
         {retry}connection: close\r\n\r\n{body}"
    )
}

/// A socket that gives up on a client that takes nothing, and that gives hyper's own bare answers
/// to what is no HTTP a body that says why.
struct Wire {
    socket: Socket,
    write_idle: Duration,
    stalled: Option<Pin<Box<Sleep>>>,
    place: Arc<Connection>,
    /// An answer in place of a bare one, still to be written.
    instead: Bytes,
}

impl Wire {
    fn watch<T>(&mut self, cx: &mut Context<'_>, progress: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if progress.is_ready() {
            self.stalled = None;
            return progress;
        }
        let deadline = Instant::now() + self.write_idle;
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        ready!(stalled.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading")))
    }

    /// Recognises a bare answer of hyper's to a head it cannot parse.
    fn replace(&mut self, bytes: &[u8]) -> bool {
        if self.place.has_asked() {
            return false;
        }
        let failure = if bytes.starts_with(b"HTTP/1.1 400 ") {
            Failure::bad_parameter("this is not a valid HTTP/1.1 request")
        } else if bytes.starts_with(b"HTTP/1.1 431 ") {
            let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
            let detail =
                format!("the request headers are too large: send at most {MAX_HEADERS} short headers");
            Failure::new(status, "headers-too-large", detail)
        } else if bytes.starts_with(b"HTTP/1.1 414 ") {
            let status = StatusCode::URI_TOO_LONG;
            let detail = "the path is too long: a name has at most 1,024 bytes";
            Failure::new(status, "uri-too-long", detail)
        } else {
            return false;
        };
        self.instead = plain_answer(&failure).into();
        true
    }

    fn poll_instead(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.instead.has_remaining() {
            let progress = Pin::new(&mut self.socket).poll_write(cx, &self.instead);
            let written = ready!(self.watch(cx, progress))?;
            self.instead.advance(written);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.replace(buf) {
            return Poll::Ready(Ok(buf.len()));
        }
        ready!(self.poll_instead(cx))?;
        let progress = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.watch(cx, progress)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = bufs.iter().find(|b| !b.is_empty()).map_or(&[][..], |b| b);
        if self.replace(first) {
            return Poll::Ready(Ok(bufs.iter().map(|b| b.len()).sum()));
        }
        ready!(self.poll_instead(cx))?;
        let progress = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.watch(cx, progress)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_instead(cx))?;
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        // Without TLS there is nothing to flush, which says nothing of the client.
        if flushed.is_pending() { self.watch(cx, flushed) } else { flushed }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refused_upload_is_discarded_while_it_goes_on_and_up_to_a_limit() {
        for (pause, expected) in [(LINGER / 2, MAX_LINGER), (LINGER * 2, LINGER)] {
            let (mut client, server) = tokio::io::duplex(64);
            tokio::spawn(async move {
                while client.write_all(b"more").await.is_ok() {
                    tokio::time::sleep(pause).await;
                }
            });
            let started = Instant::now();
            linger(server).await;
            assert_eq!(started.elapsed().as_secs(), expected.as_secs(), "in virtual time");
        }
    }
}
