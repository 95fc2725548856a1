//! The types that a handler may return for each kind of declared response, and their encoding.

use std::convert::Infallible;
use std::pin::Pin;

use futures::{Stream, StreamExt as _};
use kepler_api::endpoint::{Events, Json, Lines, Nothing, Raw, Text};
use serde::Serialize;
use warp::http::header::{HeaderMap, HeaderName, HeaderValue};
use warp::reply::{Reply as _, Response};

use crate::error::Failure;
use crate::fresh;

/// The result of a handler whose response is declared as `Declared`.
pub(crate) trait Answer<Declared> {
    /// The response. The filter sets the declared status.
    fn encode(self) -> Result<Response, Failure>;
}

/// The documents of a response in JSON lines.
pub(crate) type LineStream<T> = Pin<Box<dyn Stream<Item = T> + Send + Sync>>;

pub(crate) struct WithHeaders<T> {
    value: T,
    headers: HeaderMap,
}

impl<T> WithHeaders<T> {
    /// Adds headers whose values are visible ASCII by construction; anything else is left out.
    pub fn new<const N: usize>(value: T, headers: [(HeaderName, &str); N]) -> Self {
        let parse = |(name, text)| Some((name, HeaderValue::from_str(text).ok()?));
        Self { value, headers: headers.into_iter().filter_map(parse).collect() }
    }

    /// Adds one more header in the same way, if it has a value.
    pub fn and(mut self, name: HeaderName, text: Option<String>) -> Self {
        if let Some(value) = text.and_then(|text| HeaderValue::from_str(&text).ok()) {
            self.headers.insert(name, value);
        }
        self
    }
}

impl Answer<Nothing> for () {
    fn encode(self) -> Result<Response, Failure> {
        Ok(Response::default())
    }
}

impl<T: Serialize> Answer<Json<T>> for T {
    fn encode(self) -> Result<Response, Failure> {
        json(&self)
    }
}

impl<T: Serialize> Answer<Json<T>> for WithHeaders<T> {
    fn encode(self) -> Result<Response, Failure> {
        let mut response = json(&self.value)?;
        response.headers_mut().extend(self.headers);
        Ok(response)
    }
}

impl<T: Serialize + 'static> Answer<Lines<T>> for LineStream<T> {
    fn encode(self) -> Result<Response, Failure> {
        let lines = self.map(|line| {
            let mut text = serde_json::to_string(&line).expect("a line is text and numbers");
            text.push('\n');
            Ok::<_, Infallible>(text)
        });
        Ok(fresh("application/jsonl", warp::reply::stream(lines).into_response()))
    }
}

/// A kind of response that the handler builds itself.
trait UntypedResponse {}

impl UntypedResponse for Raw {}
impl UntypedResponse for Text {}
impl UntypedResponse for Events {}

impl<Declared: UntypedResponse> Answer<Declared> for Response {
    fn encode(self) -> Result<Response, Failure> {
        Ok(self)
    }
}

/// An uncacheable JSON response.
pub(crate) fn json(value: &impl Serialize) -> Result<Response, Failure> {
    let body = serde_json::to_vec(value).map_err(Failure::internal)?;
    Ok(fresh("application/json", Response::new(body.into())))
}
