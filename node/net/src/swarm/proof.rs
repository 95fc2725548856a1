//! Proving the cluster key inside a TLS session, before any other protocol.
//!
//! Each side sends keying material that only the two ends of this very session can derive (RFC 5705,
//! RFC 8446 section 7.5), with the cluster key as context and a label by role, so that a proof cannot be
//! reflected, replayed or relayed. It costs one round trip a connection and nothing a byte.
//!
//! Keys rotate: the first is proved to peers, each is accepted from them.

use std::io;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use futures_rustls::rustls;
use parking_lot::RwLock;
use tokio::sync::Notify;

/// The key of a cluster whose operator set none: it keeps nobody out, but leaves one code path.
const NO_CLUSTER_KEY: [u8; 32] = [0; 32];

const PROOF_BYTES: usize = 32;

/// What both say once they have verified the other's proof.
const WELCOME: u8 = 1;

/// The labels of what each end of a connection says.
pub(super) const DIALER: &[u8] = b"EXPORTER-kepler-cluster-key-1-dialer";
pub(super) const LISTENER: &[u8] = b"EXPORTER-kepler-cluster-key-1-listener";

/// The peer is not of this cluster, or speaks something else.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProofError {
    #[error("the peer does not have the cluster key")]
    WrongKey,
    #[error("derive the proof of the cluster key")]
    Export(#[source] rustls::Error),
    #[error("exchange proofs of the cluster key; the peer may have another one")]
    Io(#[from] io::Error),
}

/// The cluster keys, never none: the first is proved to peers, each is accepted. They may be replaced
/// while connections are made; all clones are one.
#[derive(Clone)]
pub(super) struct ClusterKeys {
    accepted: Arc<RwLock<Arc<[[u8; 32]]>>>,
    revoked: Arc<Notify>,
}

impl ClusterKeys {
    /// Without a key the well-known one.
    pub(super) fn new(keys: Vec<[u8; 32]>) -> Self {
        Self { accepted: Arc::new(RwLock::new(or_none(keys))), revoked: Arc::default() }
    }

    pub(super) fn replace(&self, keys: Vec<[u8; 32]>) {
        let keys = or_none(keys);
        let before = std::mem::replace(&mut *self.accepted.write(), keys.clone());
        // A peer that lacks the new first key would otherwise stay a live member over its old connections.
        if before[0] != keys[0] || before.iter().any(|key| !keys.contains(key)) {
            self.revoked.notify_one();
        }
    }

    pub(super) fn now(&self) -> Arc<[[u8; 32]]> {
        self.accepted.read().clone()
    }

    /// Refuses a peer that has proved one of `keys` while others took their place: it may have waited for that.
    pub(super) fn are_still(&self, keys: &Arc<[[u8; 32]]>) -> Result<(), ProofError> {
        if Arc::ptr_eq(&self.now(), keys) { Ok(()) } else { Err(ProofError::WrongKey) }
    }

    /// Waits until a key is accepted or proved no more: connections may stand that were made with it.
    pub(super) async fn revoked(&self) {
        self.revoked.notified().await;
    }
}

fn or_none(mut keys: Vec<[u8; 32]>) -> Arc<[[u8; 32]]> {
    if keys.is_empty() {
        keys.push(NO_CLUSTER_KEY);
    }
    keys.into()
}

/// Keying material of a session, derived before the stream is given to [`exchange`].
pub(super) struct Proofs {
    ours: [u8; PROOF_BYTES],
    accepted: Vec<[u8; PROOF_BYTES]>,
}

/// Derives what this side sends, under its own label, and what it accepts, under that of the peer. `export` is the
/// session's exporter.
///
/// `keys` is not empty; its first key is ours.
pub(super) fn derive(
    [own, other]: [&[u8]; 2],
    keys: &[[u8; 32]],
    export: impl Fn([u8; PROOF_BYTES], &[u8], &[u8; 32]) -> Result<[u8; PROOF_BYTES], rustls::Error>,
) -> Result<Proofs, ProofError> {
    let ours = export([0; PROOF_BYTES], own, &keys[0]).map_err(ProofError::Export)?;
    let accepted = keys.iter().map(|key| export([0; PROOF_BYTES], other, key));
    Ok(Proofs { ours, accepted: accepted.collect::<Result<_, _>>().map_err(ProofError::Export)? })
}

/// Proves the cluster key to the peer and has it prove it.
///
/// The caller sets the deadline.
pub(super) async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    proofs: &Proofs,
) -> Result<(), ProofError> {
    stream.write_all(&proofs.ours).await?;
    stream.flush().await?;
    let mut theirs = [0; PROOF_BYTES];
    stream.read_exact(&mut theirs).await?;
    // All keys are compared, each in constant time, so that nothing tells which one it was.
    let equal = |proof: &[u8; PROOF_BYTES]| verify_slices_are_equal(proof, &theirs).is_ok();
    let known = proofs.accepted.iter().fold(false, |known, proof| known | equal(proof));
    if !known {
        return Err(ProofError::WrongKey);
    }
    stream.write_all(&[WELCOME]).await?;
    stream.flush().await?;
    let mut welcome = [0];
    stream.read_exact(&mut welcome).await?;
    if welcome == [WELCOME] { Ok(()) } else { Err(ProofError::WrongKey) }
}

#[cfg(test)]
mod tests {
    use tokio_util::compat::TokioAsyncReadCompatExt;

    use super::*;

    /// Stands for a session's exporter: differs by session, label and key.
    fn session(secret: u8) -> impl Fn([u8; 32], &[u8], &[u8; 32]) -> Result<[u8; 32], rustls::Error> {
        move |_, label, key| {
            let digest = aws_lc_rs::digest::digest(
                &aws_lc_rs::digest::SHA256,
                &[&[secret][..], label, &[0], key].concat(),
            );
            Ok(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
        }
    }

    const DIALS: [&[u8]; 2] = [DIALER, LISTENER];
    const LISTENS: [&[u8]; 2] = [LISTENER, DIALER];

    fn proofs(labels: [&[u8]; 2], secret: u8, keys: &[[u8; 32]]) -> Proofs {
        derive(labels, keys, session(secret)).expect("the exporter does not fail")
    }

    async fn meet(dialer: Proofs, listener: Proofs) -> (Result<(), ProofError>, Result<(), ProofError>) {
        let (a, b) = tokio::io::duplex(1024);
        let dialing = async { exchange(&mut a.compat(), &dialer).await };
        let listening = async { exchange(&mut b.compat(), &listener).await };
        tokio::join!(dialing, listening)
    }

    #[tokio::test]
    async fn a_shared_key_lets_both_in_and_any_other_neither() {
        const OLD: [u8; 32] = [1; 32];
        const NEW: [u8; 32] = [2; 32];
        const OTHER: [u8; 32] = [3; 32];
        type Keys = &'static [[u8; 32]];
        let cases: [(Keys, Keys, bool); 6] = [
            (&[OLD], &[OLD], true),
            (&[OLD, NEW], &[NEW, OLD], true),
            (&[OLD], &[OLD, NEW], true),
            (&[OLD], &[NEW, OLD], false), // the listener proves a key that the dialer does not know yet
            (&[OLD], &[OTHER], false),
            (&[[0; 32]], &[OLD], false),
        ];
        for (n, (ours, theirs, welcome)) in cases.into_iter().enumerate() {
            let (a, b) = meet(proofs(DIALS, 1, ours), proofs(LISTENS, 1, theirs)).await;
            assert_eq!((a.is_ok(), b.is_ok()), (welcome, welcome), "case {n}: {a:?} {b:?}");
        }
    }

    #[tokio::test]
    async fn a_proof_is_worth_nothing_in_another_session_or_sent_back() {
        let key = [[1; 32]];
        let (a, b) = meet(proofs(DIALS, 1, &key), proofs(LISTENS, 2, &key)).await;
        assert!(a.is_err() && b.is_err(), "relayed");
        // A mirror: both ends say what a dialer says.
        let (a, b) = meet(proofs(DIALS, 1, &key), proofs(DIALS, 1, &key)).await;
        assert!(a.is_err() && b.is_err(), "reflected");
    }
}
