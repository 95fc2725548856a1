//! Typed calls: the declaration of an operation gives its method, its path, and the types of its body and its response.
//!
//! ```no_run
//! # async fn example(client: &kepler_requests::Client) -> anyhow::Result<()> {
//! use kepler_protocol::api::endpoint::GetHealth;
//!
//! let health = client.call(GetHealth).send().await?;
//! # Ok(()) }
//! ```

use std::marker::PhantomData;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use kepler_protocol::api::endpoint::{self, Endpoint, Json, Nothing, Raw};
use reqwest::header::HeaderMap;
use reqwest::{Body, Method, RequestBuilder, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Client;
use super::connections::Pool;
use crate::condition::Condition;
use crate::failure::{Effect, Failure};

/// The largest JSON response that is read, in bytes. The stat of a file with a million chunks fits.
pub(super) const MAX_JSON: usize = 1 << 30;

/// A request that is ready to be sent. `R` is the kind of its response.
#[must_use = "a call does nothing until it is sent"]
pub struct Call<'a, R> {
    pub(super) client: &'a Client,
    request: RequestBuilder,
    pool: Pool,
    /// Whether it changes nothing, so that a response that breaks off can be requested again.
    is_safe: bool,
    /// Whether its response counts against the bandwidth limit.
    serves_content: bool,
    response: PhantomData<fn() -> R>,
}

impl Client {
    /// A call of an operation that has no body.
    pub fn call<E: Endpoint<Body = Nothing>>(&self, operation: E) -> Call<'_, E::Response> {
        Call::new(self, Pool::Calls, method_of::<E>(), &operation)
    }

    /// A call of an operation with its JSON body.
    pub fn call_with<E, T>(&self, operation: E, body: &T) -> Call<'_, E::Response>
    where
        E: Endpoint<Body = Json<T>>,
        T: Serialize,
    {
        Call::new(self, Pool::Calls, method_of::<E>(), &operation).map(|request| request.json(body))
    }

    /// A call with a body of any length. No timeout covers it, so the caller watches its progress.
    pub fn call_streaming<E: Endpoint<Body = Raw>>(&self, operation: E, body: Body) -> Call<'_, E::Response> {
        Call::new(self, Pool::Uploads, method_of::<E>(), &operation).map(|request| request.body(body))
    }

    /// The headers that a `GET` operation would answer with. The error has a status, but no explanation.
    pub async fn head<E: Endpoint<Body = Nothing>>(&self, operation: E) -> Result<HeaderMap> {
        debug_assert_eq!(E::OPERATION.method, endpoint::Method::Get);
        let call: Call<'_, Nothing> = Call::new(self, Pool::Calls, Method::HEAD, &operation);
        Ok(std::mem::take(call.response().await?.headers_mut()))
    }
}

impl<'a, R> Call<'a, R> {
    fn new<E: Endpoint>(client: &'a Client, pool: Pool, method: Method, operation: &E) -> Self {
        let is_safe = method.is_safe();
        let request = client.prepare(method, &operation.target());
        Self {
            client,
            request,
            pool,
            is_safe,
            serves_content: E::OPERATION.serves_content,
            response: PhantomData,
        }
    }

    fn map(self, change: impl FnOnce(RequestBuilder) -> RequestBuilder) -> Self {
        Self { request: change(self.request), ..self }
    }

    pub fn header(self, name: &str, value: impl ToString) -> Self {
        self.map(|request| request.header(name, value.to_string()))
    }

    /// Makes a write conditional.
    pub fn condition(self, condition: &Condition) -> Self {
        self.map(|request| condition.put_on(request))
    }

    /// Limits each attempt, from its start to the end of its response.
    pub fn timeout(self, limit: Duration) -> Self {
        self.map(|request| request.timeout(limit))
    }

    /// Sends the request, and returns a successful response before its body is read.
    ///
    /// If a node fails, the next one is asked, provided that the request changes nothing or was not applied.
    ///
    /// # Errors
    /// [`Failure::Problem`] with what the node said, or [`Failure::Unreachable`] if it said nothing.
    pub async fn response(self) -> Result<Response> {
        self.client.start(self.request, self.pool, self.serves_content).await
    }

    /// The headers and the whole body, of at most `limit` bytes.
    ///
    /// # Errors
    /// As [`Call::response`], or the body breaks off or is too long.
    pub async fn bytes(self, limit: usize) -> Result<(HeaderMap, Bytes)> {
        if self.is_safe {
            return self.client.read_whole(self.request, self.serves_content, limit).await;
        }
        let mut response = self.client.send(self.request, self.pool).await?;
        let headers = std::mem::take(response.headers_mut());
        let body = self.client.body(response, limit).await.map_err(after_success)?;
        Ok((headers, body))
    }
}

impl Call<'_, Nothing> {
    pub async fn send(self) -> Result<()> {
        self.response().await.map(drop)
    }
}

impl<T: DeserializeOwned> Call<'_, Json<T>> {
    /// Sends the request and parses the response.
    ///
    /// # Errors
    /// As [`Call::bytes`], or the response is not a `T`.
    pub async fn send(self) -> Result<T> {
        Ok(self.send_for_headers().await?.1)
    }

    /// As `send`, and also returns the response's headers.
    ///
    /// # Errors
    /// As [`Call::bytes`], or the response is not a `T`.
    pub async fn send_for_headers(self) -> Result<(HeaderMap, T)> {
        let client = self.client;
        let (headers, json) = self.bytes(MAX_JSON).await?;
        Ok((headers, client.decode(&json)?))
    }
}

fn method_of<E: Endpoint>() -> Method {
    match E::OPERATION.method {
        endpoint::Method::Get => Method::GET,
        endpoint::Method::Put => Method::PUT,
        endpoint::Method::Post => Method::POST,
        endpoint::Method::Patch => Method::PATCH,
        endpoint::Method::Delete => Method::DELETE,
    }
}

/// The failure of a change whose status was a success, and whose response then broke off.
fn after_success(mut failure: Failure) -> Failure {
    if let Failure::Unreachable { reason, effect, .. } = &mut failure {
        reason.push_str("; the request has taken effect, and only its result is lost");
        *effect = Effect::Applied;
    }
    failure
}
