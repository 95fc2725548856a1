//! Reads the body of a response.

use anyhow::{Context as _, Result};
use bytes::{Bytes, BytesMut};
use reqwest::header::HeaderMap;
use reqwest::{RequestBuilder, Response};
use serde::de::DeserializeOwned;

use super::connections::Pool;
use super::watchdog::{AnsweredBy, PATIENCE};
use super::{Client, read_json};
use crate::failure::Failure;

/// The most bytes that are allocated for an announced length before they arrive.
const MAX_ANNOUNCED: u64 = 4 << 20;

/// An extension of a response whose body is stored data, and so counts against the bandwidth limit.
#[derive(Clone, Copy)]
struct StoredData;

impl Client {
    /// The body of a response, up to `limit` bytes. Stored data is read within the bandwidth limit.
    ///
    /// # Errors
    /// [`Failure::Unreachable`] if it breaks off, [`Failure::Untrusted`] if it is longer.
    pub async fn body(&self, mut response: Response, limit: usize) -> Result<Bytes, Failure> {
        let too_long = || Failure::Untrusted(format!("it is longer than {limit} bytes"));
        let announced = response.content_length().unwrap_or(0);
        if announced > limit as u64 {
            return Err(too_long());
        }
        let is_paced = response.extensions().get::<StoredData>().is_some();
        let mut body = BytesMut::with_capacity(announced.min(MAX_ANNOUNCED) as usize);
        while let Some(piece) = self.piece(&mut response).await? {
            if body.len() + piece.len() > limit {
                return Err(too_long());
            }
            body.extend_from_slice(&piece);
            if is_paced && let Some(limiter) = &self.limiter {
                limiter.pace_answer(piece.len()).await;
            }
        }
        Ok(body.freeze())
    }

    /// The next bytes of a response, or `None` at its end. The bandwidth limit is left to the caller.
    ///
    /// # Errors
    /// The response broke off, or the node fell silent.
    pub async fn piece(&self, response: &mut Response) -> Result<Option<Bytes>, Failure> {
        let node = response.extensions().get().map_or_else(|| self.nodes.current(), |AnsweredBy(node)| *node);
        let piece = self.unless_silent(node, self.while_ready(node, PATIENCE, response.chunk())).await?;
        piece.map_err(|error| self.unreachable(&error))
    }

    /// Sends a request, and marks its response for [`Client::body`] if the operation serves stored data.
    pub(super) async fn start(
        &self,
        request: RequestBuilder,
        pool: Pool,
        serves_content: bool,
    ) -> Result<Response> {
        let mut response = self.send(request, pool).await?;
        if serves_content {
            response.extensions_mut().insert(StoredData);
        }
        Ok(response)
    }

    /// The headers and the whole body of the response to a request that changes nothing. If the body breaks off, the next
    /// node is asked.
    pub(super) async fn read_whole(
        &self,
        request: RequestBuilder,
        serves_content: bool,
        limit: usize,
    ) -> Result<(HeaderMap, Bytes)> {
        for _ in 1..self.nodes.count() {
            let Some(copy) = request.try_clone() else { break };
            let node = self.nodes.current();
            let mut response = self.start(copy, Pool::Calls, serves_content).await?;
            let headers = std::mem::take(response.headers_mut());
            match self.body(response, limit).await {
                Err(Failure::Unreachable { .. }) => self.nodes.pass_over(node),
                body => return Ok((headers, body?)),
            }
        }
        let mut response = self.start(request, Pool::Calls, serves_content).await?;
        let headers = std::mem::take(response.headers_mut());
        Ok((headers, self.body(response, limit).await?))
    }

    pub(super) fn decode<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T> {
        read_json(json).with_context(|| {
            format!("read the answer of {}: is it a KeplerFS node of this version?", self.nodes)
        })
    }
}
