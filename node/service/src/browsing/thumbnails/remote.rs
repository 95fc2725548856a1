//! Has another member render a thumbnail for which this machine lacks the decoder or the sandbox.
//!
//! The asking node has checked the client's permission. The other member reads the file itself, and never passes the request on.

use std::sync::Arc;
use std::time::Duration;

use kepler_api::wire::{Question, ThumbnailAnswer};
use kepler_media::{NoThumbnail, RenderResult, ThumbnailSize};
use kepler_net::swarm::{self, PeerError, Refusal};
use kepler_replication::Handles;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::version::{Dot, Version};
use kepler_types::view::View;
use tokio::sync::watch;
use tracing::debug;

use super::{NICE, ThumbnailError, Thumbnails};
use crate::files::Files;
use crate::storage::members::send_question;

/// The most members that are asked for one thumbnail.
const MAX_ASKED: usize = 8;

/// A member that is still rendering says after 30 s that it is busy. It goes on, and caches the result for the next request.
const ANSWER_WITHIN: Duration = Duration::from_secs(35);

/// The asking side.
pub(super) struct RemoteRenderers {
    me: NodeId,
    swarm: swarm::Handle,
    view: watch::Receiver<Arc<View>>,
}

impl RemoteRenderers {
    pub fn new(handles: &Handles) -> Self {
        Self { me: handles.me, swarm: handles.swarm.clone(), view: handles.view.clone() }
    }

    /// The members to ask for the content `root`. All nodes use the same order, so one member's cache serves them all.
    pub fn candidates(&self, root: ChunkId) -> Vec<NodeId> {
        let view = self.view.borrow();
        let mut nodes = view.ring().owners(root.key(), view.members().count());
        nodes.retain(|node| *node != self.me && view.is_working(node));
        nodes.truncate(MAX_ASKED);
        nodes
    }

    /// The result of the first of `nodes` that has the decoder, if any has.
    pub async fn render(
        &self,
        nodes: Vec<NodeId>,
        version: &Version,
        size: ThumbnailSize,
    ) -> Result<Option<RenderResult>, ThumbnailError> {
        let is_large = size == ThumbnailSize::Large;
        let question =
            Question::RenderThumbnail { name: version.name.clone(), version: version.dot, is_large };
        for peer in nodes {
            let answer = match send_question(&self.swarm, peer, &question, ANSWER_WITHIN).await {
                Ok(answer) => minicbor::decode(&answer).unwrap_or(ThumbnailAnswer::Unable),
                Err(PeerError::Refused(Refusal::Busy)) => ThumbnailAnswer::Busy,
                Err(error) => {
                    debug!(%peer, %error, "could not ask a peer for a thumbnail");
                    ThumbnailAnswer::Unable
                }
            };
            match answer {
                ThumbnailAnswer::Jpeg(jpeg) => return Ok(Some(Ok(jpeg.into()))),
                ThumbnailAnswer::Undecodable => return Ok(Some(Err(NoThumbnail::DecoderFailed))),
                ThumbnailAnswer::TooLarge => return Ok(Some(Err(NoThumbnail::TooManyBytes))),
                ThumbnailAnswer::Busy => return Err(ThumbnailError::Busy),
                ThumbnailAnswer::Unable => {}
            }
        }
        Ok(None)
    }
}

/// Renders a thumbnail for another member.
pub(crate) async fn answer(
    files: &Files,
    thumbnails: &Thumbnails,
    name: &Name,
    version: Dot,
    is_large: bool,
) -> ThumbnailAnswer {
    let size = if is_large { ThumbnailSize::Large } else { ThumbnailSize::Small };
    let rendered = match files.open(name, Some(version)).await {
        Ok(file) => thumbnails.find_or_render_locally(&file, size, NICE).await,
        Err(error) => Err(error.into()),
    };
    match rendered {
        Ok((jpeg, outcome)) => {
            thumbnails.count(outcome);
            ThumbnailAnswer::Jpeg(jpeg.into())
        }
        Err(ThumbnailError::None(cause)) => match cause {
            NoThumbnail::NeedsProgram { .. } | NoThumbnail::NeedsSandbox => ThumbnailAnswer::Unable,
            NoThumbnail::DecoderFailed if thumbnails.sandbox.has_broken_decoder() => ThumbnailAnswer::Unable,
            NoThumbnail::TooManyBytes | NoThumbnail::TooManyPixels => ThumbnailAnswer::TooLarge,
            NoThumbnail::Unsupported | NoThumbnail::Damaged | NoThumbnail::DecoderFailed => {
                ThumbnailAnswer::Undecodable
            }
        },
        Err(ThumbnailError::Busy) => ThumbnailAnswer::Busy,
        Err(ThumbnailError::Read(error)) => {
            debug!(%error, "could not read a file for a peer's thumbnail");
            ThumbnailAnswer::Unable
        }
    }
}
