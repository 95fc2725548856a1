//! Requests by method and path, for the callers that do not use typed calls yet.

use anyhow::Result;
use bytes::Bytes;
use kepler_protocol::api::endpoint::{Endpoint as _, GetFile};
use kepler_protocol::name::Name;
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, Response};
use serde::de::DeserializeOwned;

use super::Client;
use super::call::MAX_JSON;

impl Client {
    /// The path of a file.
    pub fn file_path(name: &Name) -> String {
        GetFile::new(name.clone()).target()
    }

    /// A request.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.prepare(&self.http, method, path)
    }

    /// A request with a body of any length.
    pub fn upload(&self, method: Method, path: &str) -> RequestBuilder {
        self.prepare(&self.upload, method, path)
    }

    /// The headers and the body of the response to a request that changes nothing.
    pub async fn read(&self, request: RequestBuilder, limit: usize) -> Result<(HeaderMap, Bytes)> {
        self.read_whole(request, false, limit).await
    }

    /// A JSON response.
    pub async fn parse<T: DeserializeOwned>(&self, response: Response) -> Result<T> {
        self.decode(&self.body(response, MAX_JSON).await?)
    }

    /// GET of a JSON document.
    pub async fn json<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.fetch(self.request(Method::GET, path)).await
    }

    /// The JSON response to a request that changes nothing.
    pub async fn fetch<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T> {
        self.decode(&self.read(request, MAX_JSON).await?.1)
    }

    /// Passes on each line of a response.
    pub async fn lines(&self, response: Response, mut each: impl FnMut(&str) -> Result<()>) -> Result<()> {
        let parse = |line: &str| Ok(Some(line.to_owned()));
        super::LineReader { client: self, response, parse }.for_each(|line| each(&line)).await
    }
}
