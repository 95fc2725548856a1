//! Reading the body of an answer.

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use reqwest::Response;

use super::Client;
use super::watchdog::AnsweredBy;
use crate::failure::Failure;

/// The longest line that is read, in bytes.
const MAX_LINE: usize = 1 << 20;

/// Bytes for which room is made on a node's word that they will come.
const MAX_ANNOUNCED: u64 = 4 << 20;

impl Client {
    /// The body of an answer, up to `limit` bytes.
    ///
    /// # Errors
    /// [`Failure::Unreachable`] if it breaks off, [`Failure::Untrusted`] if it is longer.
    pub async fn body(&self, mut response: Response, limit: usize) -> Result<Bytes, Failure> {
        let too_long = || Failure::Untrusted(format!("it is longer than {limit} bytes"));
        let announced = response.content_length().unwrap_or(0);
        if announced > limit as u64 {
            return Err(too_long());
        }
        let is_content = response.url().path().contains("/v1/chunks/");
        let mut body = BytesMut::with_capacity(announced.min(MAX_ANNOUNCED) as usize);
        while let Some(piece) = self.piece(&mut response).await? {
            if body.len() + piece.len() > limit {
                return Err(too_long());
            }
            body.extend_from_slice(&piece);
            // Receipts and errors are not file data.
            if let Some(limiter) = self.limiter.as_ref().filter(|_| is_content) {
                limiter.pace_answer(piece.len()).await;
            }
        }
        Ok(body.freeze())
    }

    /// Hands on each line of an answer that may never end, without its line break.
    ///
    /// # Errors
    /// The answer broke off, a line is endless, or `each` failed.
    pub async fn lines(
        &self,
        mut response: Response,
        mut each: impl FnMut(&str) -> Result<()>,
    ) -> Result<()> {
        let mut rest = Vec::new();
        while let Some(piece) = self.piece(&mut response).await? {
            rest.extend_from_slice(&piece);
            while let Some(end) = rest.iter().position(|b| *b == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                each(String::from_utf8_lossy(&line).trim_end())?;
            }
            anyhow::ensure!(rest.len() < MAX_LINE, "the node sent a line that exceeds the size limit");
        }
        Ok(())
    }

    /// The next bytes of an answer; `None` at its end.
    ///
    /// # Errors
    /// The answer broke off, or the node fell silent.
    pub async fn piece(&self, response: &mut Response) -> Result<Option<Bytes>, Failure> {
        let node = response.extensions().get().map_or_else(|| self.nodes.current(), |AnsweredBy(node)| *node);
        let piece = self.unless_silent(node, self.while_alive(node, response.chunk())).await?;
        piece.map_err(|error| self.unreachable(&error))
    }
}
