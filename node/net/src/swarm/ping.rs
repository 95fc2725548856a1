//! `/kepler/ping/1`: eight bytes, sent back. The answer touches neither the disk nor a queue of the node.
//!
//! The eight bytes can ask for more. The answer then goes on with the node's [`Speed`]: microseconds of a commit,
//! and bytes a second, each in 64 bits, big-endian, and 0 if unknown. In a padded ping, zeros follow the question and the answer.

use std::time::Duration;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use kepler_types::fitness::Speed;

use super::codec::{StreamError, within};

/// More than an Ethernet packet holds.
const PADDING_BYTES: usize = 2 << 10;

const SPEED_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PingKind {
    /// Asks only for an answer.
    Plain,
    /// Asks for the peer's speed.
    Speed,
    /// The same, with more than one packet in each direction.
    Padded,
}

impl PingKind {
    const fn head(self) -> [u8; 8] {
        match self {
            Self::Plain => *b"kepler-1",
            Self::Speed => *b"kepler-2",
            Self::Padded => *b"kepler-3",
        }
    }

    fn padding(self) -> Vec<u8> {
        vec![0; if self == Self::Padded { PADDING_BYTES } else { 0 }]
    }
}

/// Sends a ping and waits for its answer; the caller sets the deadline.
pub(super) async fn send(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    kind: PingKind,
) -> Result<Speed, StreamError> {
    io.write_all(&[&kind.head()[..], &kind.padding()].concat()).await?;
    io.flush().await?;
    let mut head = [0; 8];
    io.read_exact(&mut head).await?;
    if head != kind.head() {
        return Err(StreamError::Malformed);
    }
    let mut speed = [0; SPEED_BYTES];
    if kind != PingKind::Plain {
        io.read_exact(&mut speed).await?;
    }
    io.read_exact(&mut kind.padding()).await?;
    Ok(decode(speed))
}

/// Answers a ping.
pub(super) async fn serve(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    speed: Speed,
    stall: Duration,
) -> Result<(), StreamError> {
    let mut head = [0; 8];
    within(stall, io.read_exact(&mut head)).await?;
    let mut answer = head.to_vec();
    if let Some(kind) = [PingKind::Speed, PingKind::Padded].into_iter().find(|kind| kind.head() == head) {
        within(stall, io.read_exact(&mut kind.padding())).await?;
        answer.extend(encode(speed));
        answer.extend(kind.padding());
    }
    within(stall, io.write_all(&answer)).await?;
    within(stall, io.close()).await
}

fn encode(speed: Speed) -> [u8; SPEED_BYTES] {
    let micros = speed.commit.map_or(0, |commit| (commit.as_micros() as u64).max(1));
    let rate = speed.bytes_per_second.unwrap_or(0);
    ((u128::from(micros) << 64) | u128::from(rate)).to_be_bytes()
}

fn decode(bytes: [u8; SPEED_BYTES]) -> Speed {
    let both = u128::from_be_bytes(bytes);
    let micros = (both >> 64) as u64;
    let rate = both as u64;
    Speed {
        commit: (micros > 0).then(|| Duration::from_micros(micros)),
        bytes_per_second: (rate > 0).then_some(rate),
    }
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors;
    use tokio_util::compat::TokioAsyncReadCompatExt as _;

    use super::*;

    const SPEED: Speed = Speed { commit: Some(Duration::from_millis(5)), bytes_per_second: Some(1 << 20) };

    #[test]
    fn speeds_are_written_as_recorded() {
        let read = |bytes: &[u8]| Some(decode(bytes.try_into().ok()?));
        let write = |speed: &Speed| encode(*speed).to_vec();
        let examples = [Speed::default(), SPEED];
        vectors::hold(vectors::MESSAGES, "ping.answer", &examples, |_| "Speed".into(), write, read);
    }

    #[tokio::test]
    async fn only_a_ping_that_asks_for_the_speed_gets_it() {
        for (kind, expected) in
            [(PingKind::Plain, Speed::default()), (PingKind::Speed, SPEED), (PingKind::Padded, SPEED)]
        {
            let (ours, theirs) = tokio::io::duplex(64);
            let serving = serve(theirs.compat(), SPEED, Duration::from_secs(60));
            let (answer, served) = tokio::join!(send(ours.compat(), kind), serving);
            assert_eq!((answer.ok(), served.is_ok()), (Some(expected), true), "{kind:?}");
        }
    }
}
