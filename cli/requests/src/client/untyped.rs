//! Requests by method and path, for the callers that do not use typed calls yet.

use anyhow::Result;
use reqwest::{Method, RequestBuilder, Response};
use serde::de::DeserializeOwned;

use super::Client;
use super::call::MAX_JSON;

impl Client {
    /// A request.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.prepare(&self.http, method, path)
    }

    /// A JSON response.
    pub async fn parse<T: DeserializeOwned>(&self, response: Response) -> Result<T> {
        self.decode(&self.body(response, MAX_JSON).await?)
    }
}
