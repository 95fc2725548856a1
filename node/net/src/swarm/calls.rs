//! `/kepler/catalog/1`, `/kepler/gossip/1`, `/kepler/load/1`, `/kepler/operations/1`,
//! `/kepler/replicator/1`: one request, one answer.
//!
//! A request is a length (32 bits, big-endian) and so many bytes; an answer is a status byte (0, or the
//! number of a [`Refusal`]), a length and so many bytes. Bodies are opaque here and at most
//! [`MAX_BODY_BYTES`].

use bytes::Bytes;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::oneshot;

use super::codec::{StreamError, converse, read_body, read_length, within, write_body};
use super::limits::{Limits, Server};
use super::{Inbound, MAX_BODY_BYTES, Peer, PeerError, Refusal, Reply, Service};

/// The status of an answer to a call that is none of the refusals.
pub(super) const ANSWERED: u8 = 0;

/// What a peer says by a status and a body.
pub(super) fn said(status: u8, body: Bytes) -> Result<Bytes, Refusal> {
    if status == ANSWERED { Ok(body) } else { Err(Refusal::from_code(status)) }
}

/// Asks, and waits for the answer; the caller sets the deadline.
pub(super) async fn call(
    io: impl AsyncRead + AsyncWrite + Unpin,
    body: &[u8],
    limits: &Limits,
) -> Result<Bytes, PeerError> {
    let (mut reader, mut writer) = io.split();
    let request = frame(&[], body);
    let sending = write_body(&mut writer, &request, limits.stall);
    // The caller's deadline is the one that counts; this one only has to be there.
    let patience = limits.answer * 4;
    let late = async { tokio::time::sleep(patience).await };
    let (status, answer) = converse(sending, read_answer(&mut reader), patience, late).await?;
    Ok(said(status, answer)?)
}

/// A length-prefixed body behind `head`, in one buffer, so that it leaves in one frame.
fn frame(head: &[u8], body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("bodies are bounded by MAX_BODY_BYTES");
    [head, &length.to_be_bytes(), body].concat()
}

async fn read_answer(io: &mut (impl AsyncRead + Unpin)) -> Result<(u8, Bytes), StreamError> {
    let mut status = [0];
    io.read_exact(&mut status).await?;
    let length = read_length(io, MAX_BODY_BYTES).await?;
    Ok((status[0], read_body(io, length).await?))
}

/// Answers one call of a peer. Errors are of the stream: nobody is left to be told.
pub(super) async fn serve(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    service: Service,
    from: Peer,
    server: &Server,
) -> Result<(), StreamError> {
    let stall = server.limits.stall;
    let frame = match read_and_answer(&mut io, service, from, server).await {
        Ok(body) => frame(&[ANSWERED], &body),
        Err(error) => frame(&[error.refusal()? as u8], &[]),
    };
    write_body(&mut io, &frame, stall).await?;
    within(stall, io.close()).await
}

/// Reads the request, has the node answer it, and holds its share of the budget until then.
async fn read_and_answer(
    io: &mut (impl AsyncRead + Unpin),
    service: Service,
    from: Peer,
    server: &Server,
) -> Result<Bytes, StreamError> {
    let limits = &server.limits;
    let length = within(limits.stall, read_length(io, MAX_BODY_BYTES)).await?;
    let _share = server.share(length).await?;
    // No caller waits longer than this for the whole call.
    let body = within(limits.answer, read_body(io, length)).await?;
    Ok(answer(service, body, from, server).await?)
}

/// Has the node answer a call; the caller holds its share of the budget.
pub(super) async fn answer(
    service: Service,
    body: Bytes,
    from: Peer,
    server: &Server,
) -> Result<Bytes, Refusal> {
    let limits = &server.limits;
    let (sender, receiver) = oneshot::channel();
    let inbound = Inbound { from, service, body, reply: Reply { answer: sender } };
    if server.inbound.send_timeout(inbound, limits.slot_wait).await.is_err() {
        return Err(Refusal::Busy);
    }
    match tokio::time::timeout(limits.answer, receiver).await {
        Ok(Ok(body)) if body.len() <= MAX_BODY_BYTES => Ok(body),
        Ok(Ok(_)) => Err(Refusal::TooLarge),
        Ok(Err(_)) => Err(Refusal::Failed),
        Err(_) => Err(Refusal::Busy),
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::io::Cursor;
    use kepler_testkit::{fuzz, vectors};
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;
    use crate::swarm::transfer::tests::server;

    fn peer() -> Peer {
        Peer { node: "a".parse().expect("a node id"), key: [1; 32] }
    }

    #[test]
    fn answers_are_framed_as_recorded() {
        let recorded = kepler_testkit::vectors::MESSAGES;
        let answers = [(ANSWERED, Bytes::from_static(b"hello")), (Refusal::Busy as u8, Bytes::new())];
        let write = |(status, body): &(u8, Bytes)| frame(&[*status], body);
        let read = |bytes: &[u8]| block_on(read_answer(&mut Cursor::new(bytes))).ok();
        vectors::hold(recorded, "call.answer", &answers, |_| "Answer".into(), write, read);
    }

    #[test]
    fn no_answer_of_a_peer_harms_its_reader() {
        let examples = [frame(&[ANSWERED], b"an answer"), frame(&[Refusal::Busy as u8], &[])];
        let mut understood = 0;
        fuzz::bears_anything(&examples, 1 << 16, 2_000, |bytes| {
            if let Ok((status, body)) = block_on(read_answer(&mut Cursor::new(bytes))) {
                assert!(body.len() + 5 <= bytes.len());
                // Every status has a meaning.
                assert!(status == ANSWERED || Refusal::from_code(status) as u8 > 0);
                understood += 1;
            }
        });
        assert!(understood > 100, "only {understood} damaged answers could be read");
    }

    #[test]
    fn a_length_that_lies_costs_no_memory() {
        for declared in [MAX_BODY_BYTES as u32, MAX_BODY_BYTES as u32 + 1, 1 << 31, u32::MAX] {
            let bytes = [&[ANSWERED][..], &declared.to_be_bytes(), b"little"].concat();
            assert!(block_on(read_answer(&mut Cursor::new(&bytes))).is_err());
        }
    }

    #[test]
    fn no_request_of_a_peer_harms_a_node() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let (server, _) = server();
        let example = frame(&[], b"a request");
        fuzz::bears_anything(&[example], 1 << 16, 60, |bytes| {
            runtime.block_on(async {
                let (mut ours, theirs) = tokio::io::duplex(1 << 20);
                let sending = async {
                    tokio::io::AsyncWriteExt::write_all(&mut ours, bytes).await.expect("it is read");
                    tokio::io::AsyncWriteExt::shutdown(&mut ours).await.expect("it is read");
                    let mut answer = Vec::new();
                    tokio::io::AsyncReadExt::read_to_end(&mut ours, &mut answer).await.expect("it ends");
                    answer
                };
                let serving = serve(theirs.compat(), Service::Catalog, peer(), &server);
                let (served, answer) = tokio::join!(serving, sending);
                // Nobody takes calls from this node's queue, so that no whole request is answered.
                assert_eq!(served.is_ok(), !answer.is_empty(), "{served:?}");
                assert!(answer.is_empty() || answer[0] != ANSWERED);
            });
        });
    }
}
