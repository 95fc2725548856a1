//! The parameter `zeros`: runs of zeros that a client leaves out of a body, and that the node puts back.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use kepler_api::endpoint::MAX_ZERO_BYTES;
use kepler_service::Body;

use crate::body::{self, PIECE};
use crate::error::Failure;
use crate::places::{Place, ranges};

/// The runs of one request. Their offsets count in the filled body.
pub(crate) struct ZeroRuns {
    runs: Vec<Place>,
    /// The length of the filled body, if the request has a `Content-Length`.
    pub filled_length: Option<u64>,
}

impl ZeroRuns {
    /// Reads the parameter of a request whose body has `announced` bytes.
    ///
    /// # Errors
    /// 400: the runs are malformed, too long, or do not fit the body.
    pub fn parse(text: Option<&str>, announced: Option<u64>) -> Result<Self, Failure> {
        let Some(text) = text else { return Ok(Self { runs: Vec::new(), filled_length: announced }) };
        let announced =
            announced.ok_or_else(|| Failure::bad_parameter("the parameter zeros needs a Content-Length"))?;
        let runs = ranges("zeros", text)?;
        let zeros: u64 = runs.iter().map(|run| run.length).sum();
        if zeros > MAX_ZERO_BYTES {
            return Err(Failure::bad_parameter(format!(
                "the parameter zeros adds more than {} MiB: send the file in parts",
                MAX_ZERO_BYTES >> 20
            )));
        }
        let filled_length = announced.saturating_add(zeros);
        if runs.last().is_some_and(|run| run.offset + run.length > filled_length) {
            return Err(Failure::bad_parameter("a range in the parameter zeros begins after the body's end"));
        }
        Ok(Self { runs, filled_length: Some(filled_length) })
    }

    /// The body with its zeros. It ends with the body's own end, so a truncated upload still fails.
    pub fn fill(self, body: Body) -> Body {
        if self.runs.is_empty() {
            return body;
        }
        let mut gaps = Vec::new();
        let mut end = 0;
        for Place { offset, length } in &self.runs {
            gaps.push(offset - end);
            end = offset + length;
        }
        gaps.push(u64::MAX);
        let piece = Bytes::from(vec![0; PIECE]);
        let zeros = move |length: usize| {
            let piece = piece.clone();
            stream::iter((0..length).step_by(PIECE).map(move |at| Ok(piece.slice(..PIECE.min(length - at)))))
        };
        let lengths = self.runs.into_iter().map(|run| run.length as usize).chain([0]);
        let sections = body::cut(body, gaps.into_iter()).into_iter().zip(lengths);
        stream::iter(sections).flat_map(move |(sent, length)| sent.chain(zeros(length))).boxed()
    }
}
