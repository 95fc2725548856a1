//! Requests under way, and connections that have none at the moment.
//!
//! A request is counted until the last byte of its answer has been handed over. Then its connection idles: whoever asks
//! something takes the place of the one that idles longest.
//!
//! A connection with half a request counts as idle. Otherwise a stranger who opens connections and stays silent keeps everybody out.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use kepler_base::telemetry::{HttpMetrics, RequestLabels, RouteLabels};
use kepler_http::routes::Resource;
use kepler_s3::OperationName;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio_util::sync::CancellationToken;
use warp::http::{Method, Response, StatusCode};

/// All connections that idle, in the order in which they began to.
#[derive(Debug, Default)]
pub struct Idle(Mutex<IdleConnections>);

#[derive(Debug, Default)]
struct IdleConnections {
    next: u64,
    since: BTreeMap<u64, CancellationToken>,
}

impl Idle {
    /// Ends the connection that has idled longest; says whether there was one.
    pub fn make_room(&self) -> bool {
        // Under the lock, so that a connection that begins to ask knows whether it still may.
        let mut waiting = self.0.lock();
        waiting.since.pop_first().inspect(|(_, gone)| gone.cancel()).is_some()
    }
}

/// One connection among them.
#[derive(Debug)]
pub struct Connection {
    idle: Arc<Idle>,
    open: Gauge,
    /// Its place in the order; none while it asks.
    at: Mutex<Option<u64>>,
    asked: AtomicBool,
    /// It had to make room.
    pub gone: CancellationToken,
}

impl Connection {
    /// A connection that has been let in: it is counted in `open` as long as it is there, and idles.
    pub fn new(idle: Arc<Idle>, open: Gauge) -> Arc<Self> {
        open.inc();
        let at = Mutex::default();
        let asked = AtomicBool::new(false);
        let gone = CancellationToken::new();
        let connection = Self { idle, open, at, asked, gone };
        connection.rest();
        Arc::new(connection)
    }

    /// Whether it has ever asked anything: before that no byte of a user is in any buffer.
    pub fn has_asked(&self) -> bool {
        self.asked.load(Ordering::Acquire)
    }

    /// A whole head has come. False if the connection had to make room just now: nothing may be begun any more.
    fn ask(&self) -> bool {
        self.asked.store(true, Ordering::Release);
        let at = self.at.lock().take();
        let mut waiting = self.idle.0.lock();
        if let Some(at) = at {
            waiting.since.remove(&at);
        }
        !self.gone.is_cancelled()
    }

    /// From now on it idles.
    fn rest(&self) {
        let mut waiting = self.idle.0.lock();
        let at = waiting.next;
        waiting.next += 1;
        waiting.since.insert(at, self.gone.clone());
        drop(waiting);
        *self.at.lock() = Some(at);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.open.dec();
        if let Some(at) = self.at.get_mut().take() {
            self.idle.0.lock().since.remove(&at);
        }
    }
}

/// A request under way.
pub struct MeasuredRequest {
    metrics: HttpMetrics,
    method: &'static str,
    route: &'static str,
    /// Whether its answer is what is stored, not how things are.
    content: bool,
    started: Instant,
    connection: Arc<Connection>,
}

impl MeasuredRequest {
    /// Begins to count. None if its connection had to make room just now: then nothing may be begun.
    pub fn start(
        metrics: &HttpMetrics,
        connection: &Arc<Connection>,
        method: &Method,
        path: &str,
    ) -> Option<Self> {
        if !connection.ask() {
            return None;
        }
        metrics.in_flight.inc();
        // A client may send any word.
        let known = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"];
        let method = known.into_iter().find(|known| *known == method.as_str()).unwrap_or("OTHER");
        let resource = Resource::of(path);
        Some(Self {
            metrics: metrics.clone(),
            method,
            route: resource.map_or("other", Resource::pattern),
            content: method == "GET" && resource.is_some_and(Resource::serves_content),
            started: Instant::now(),
            connection: Arc::clone(connection),
        })
    }

    /// Counts the answer and goes on counting while its body is sent.
    pub fn answered<B>(mut self, response: Response<B>) -> Response<CountingBody<B>> {
        self.content &= response.status().is_success();
        if let Some(OperationName(name)) = response.extensions().get() {
            self.route = name;
        }
        let status = class(response.status());
        let labels = RequestLabels { method: self.method, route: self.route, status };
        self.metrics.requests.get_or_create(&labels).inc();
        let elapsed = self.started.elapsed();
        self.metrics.seconds.get_or_create(&RouteLabels { route: self.route }).observe(elapsed.as_secs_f64());
        tracing::debug!(
            method = self.method,
            route = self.route,
            status = response.status().as_u16(),
            elapsed_ms = elapsed.as_millis() as u64,
            "answered"
        );
        response.map(|body| CountingBody { body, request: self })
    }
}

impl Drop for MeasuredRequest {
    fn drop(&mut self) {
        self.metrics.in_flight.dec();
        self.connection.rest();
    }
}

fn class(status: StatusCode) -> &'static str {
    match status.as_u16() {
        0..200 => "1xx",
        200..300 => "2xx",
        300..400 => "3xx",
        400..500 => "4xx",
        _ => "5xx",
    }
}

/// A response body whose bytes are counted.
pub struct CountingBody<B> {
    body: B,
    request: MeasuredRequest,
}

impl<B: Body<Data = Bytes> + Unpin> Body for CountingBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.request.metrics.bytes_out.inc_by(data.len() as u64);
            if self.request.content {
                self.request.metrics.content_out.inc_by(data.len() as u64);
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
