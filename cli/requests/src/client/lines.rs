//! Responses that consist of one JSON document on each line: progress reports and events.

use anyhow::{Result, ensure};
use kepler_protocol::api::endpoint::{Events, Lines};
use reqwest::Response;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Call, Client, read_json};

/// The longest line that is read, in bytes.
const MAX_LINE: usize = 1 << 20;

/// A successful response whose lines are still to be read.
pub struct LineReader<'a, T> {
    client: &'a Client,
    response: Response,
    /// Returns `None` for a line that is skipped.
    parse: fn(&str) -> Result<Option<T>>,
}

impl<'a, T: DeserializeOwned> Call<'a, Lines<T>> {
    /// Sends the request. An error before this returns is a refusal or a lost response; a later one is an interruption.
    pub async fn open(self) -> Result<LineReader<'a, T>> {
        self.open_with(parse_line).await
    }

    /// As `open`, for a caller that passes on the lines and fields that a newer node adds.
    pub async fn open_untyped(self) -> Result<LineReader<'a, Value>> {
        self.open_with(parse_line).await
    }

    /// Sends the request, and passes each line of the response to `each` as it arrives.
    pub async fn for_each(self, each: impl FnMut(T) -> Result<()>) -> Result<()> {
        self.open().await?.for_each(each).await
    }
}

impl<'a> Call<'a, Events> {
    /// Subscribes to the events. They stay untyped, because a newer node has more kinds.
    pub async fn subscribe(self) -> Result<LineReader<'a, Value>> {
        // The other lines are names and heartbeats, which only browsers need.
        self.open_with(|line| Ok(line.strip_prefix("data:").and_then(|json| read_json(json.as_bytes()).ok())))
            .await
    }
}

impl<'a, R> Call<'a, R> {
    async fn open_with<T>(self, parse: fn(&str) -> Result<Option<T>>) -> Result<LineReader<'a, T>> {
        let client = self.client;
        Ok(LineReader { client, response: self.response().await?, parse })
    }
}

impl<T> LineReader<'_, T> {
    /// Passes each line to `each` as it arrives.
    ///
    /// # Errors
    /// The response breaks off, a line is too long or is not a `T`, or `each` fails.
    pub async fn for_each(mut self, mut each: impl FnMut(T) -> Result<()>) -> Result<()> {
        let mut rest = Vec::new();
        while let Some(piece) = self.client.piece(&mut self.response).await? {
            rest.extend_from_slice(&piece);
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                if let Some(item) = (self.parse)(String::from_utf8_lossy(&line).trim_end())? {
                    each(item)?;
                }
            }
            ensure!(rest.len() < MAX_LINE, "the node sent a line that exceeds the size limit");
        }
        Ok(())
    }

    /// Passes each line to `each`, which returns the operation's result when it sees the total. The result stands even if
    /// the response then breaks off.
    ///
    /// # Errors
    /// As [`LineReader::for_each`], or [`Failure::Interrupted`](crate::Failure::Interrupted) if the response ends without a
    /// total.
    pub async fn until_total<R>(self, mut each: impl FnMut(T) -> Result<Option<R>>) -> Result<R> {
        let client = self.client;
        let mut total = None;
        let read = self.for_each(|line| {
            if let Some(result) = each(line)? {
                total = Some(result);
            }
            Ok(())
        });
        let read = read.await;
        total.ok_or_else(|| read.err().unwrap_or_else(|| client.interrupted().into()))
    }
}

fn parse_line<T: DeserializeOwned>(line: &str) -> Result<Option<T>> {
    Ok(Some(read_json(line.as_bytes())?))
}
