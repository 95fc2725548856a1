//! One node's copies, hashed by itself and read page by page.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::wire::{Answer, Checked, CopyState, MAX_CHUNKS, Page, Question};
use kepler_base::tasks::Tasks;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::storage::Members;

/// How long a page may take, waiting for a turn included.
const PAGE_WITHIN: Duration = Duration::from_secs(25);

/// How often a node is asked again for a page it did not give.
const ATTEMPTS: u32 = 3;

/// What is wrong with a copy, in words.
pub(super) const fn problem(state: CopyState) -> &'static str {
    match state {
        CopyState::Intact => "its checksum matches",
        CopyState::Rotten => "checksum mismatch: the copy was quarantined",
        CopyState::FileMissing => "its file is missing",
        CopyState::Unreadable => "disk read error",
    }
}

/// One node's copies in order, as far as they have arrived.
pub(super) struct Copies {
    pages: mpsc::Receiver<Result<Page, String>>,
    /// Each with its id as text, which is what orders them.
    pub arrived: VecDeque<(String, Checked)>,
    /// Whether its last page has arrived, or no further one will.
    ended: bool,
    /// Whether all of them did.
    pub whole: bool,
    /// If not, the cause that the node gave.
    pub refusal: Option<String>,
    _reader: AbortOnDropHandle<()>,
}

impl Copies {
    /// Begins to read them.
    pub fn of(node: NodeId, members: Arc<Members>, tasks: &Tasks) -> Self {
        let (sender, pages) = mpsc::channel(1);
        let _reader = AbortOnDropHandle::new(tasks.spawn(read(members, node, sender)));
        Self { pages, arrived: VecDeque::new(), ended: false, whole: false, refusal: None, _reader }
    }

    /// Waits until it is known which chunk comes next, if one does.
    pub async fn next(&mut self) {
        while self.arrived.is_empty() && !self.ended {
            match self.pages.recv().await {
                Some(Ok(page)) => {
                    (self.ended, self.whole) = (page.last, page.last);
                    self.arrived.extend(page.chunks.into_iter().map(|c| (c.id.to_string(), c)));
                }
                Some(Err(why)) => (self.ended, self.refusal) = (true, Some(why)),
                None => self.ended = true,
            }
        }
    }
}

/// Reads one node's pages until the last one, or until it fails too often.
async fn read(members: Arc<Members>, node: NodeId, pages: mpsc::Sender<Result<Page, String>>) {
    let mut after = None;
    let mut failed = 0;
    while failed < ATTEMPTS {
        let answer = members.ask_one(node, &Question::Verify(after), PAGE_WITHIN).await;
        let page = match answer {
            Some(Answer::Page(page)) if is_in_order(&page, after) => page,
            Some(Answer::Refused(why)) if failed + 1 == ATTEMPTS => return drop(pages.send(Err(why)).await),
            _ => {
                failed += 1;
                continue;
            }
        };
        failed = 0;
        after = page.chunks.last().map(|checked| checked.id).or(after);
        let last = page.last;
        if pages.send(Ok(page)).await.is_err() || last {
            return;
        }
    }
}

/// Whether a page goes on after `after`, in order: what does not would have the merge go astray.
fn is_in_order(page: &Page, after: Option<ChunkId>) -> bool {
    let mut last = after.map(|id| id.to_string());
    let moves_on = page.last || !page.chunks.is_empty();
    moves_on
        && page.chunks.len() <= MAX_CHUNKS
        && page.chunks.iter().all(|checked| {
            let text = checked.id.to_string();
            let rises = last.as_ref().is_none_or(|last| *last < text);
            last = Some(text);
            rises
        })
}
