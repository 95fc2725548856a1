//! Holds back an upload's deletes of large files, because one of them may turn out to be renamed. The writes that
//! may be such a rename, or that need the room, wait until all deletes are known.

use std::cell::{Cell, RefCell};

use anyhow::Result;
use futures::{StreamExt as _, stream};
use kepler_local::item::{Item, Kind};
use kepler_terminal::report::ends_all;
use kepler_transfer::{REUSED_ABOVE, TRANSFERS};
use tokio::sync::OnceCell;

use crate::Change;
use crate::known_content::MAX_LARGE_FILES;
use crate::merge::Action;

#[derive(Default)]
pub struct HeldDeletes {
    items: RefCell<Vec<Item>>,
    writes: RefCell<Vec<Action>>,
    /// Set when the release begins.
    is_closed: Cell<bool>,
    /// Whether the release has deleted anything, once it has ended.
    released: OnceCell<bool>,
    outcomes: RefCell<Vec<Result<Option<Change>>>>,
}

impl HeldDeletes {
    /// Returns whether the delete of `item` is held back.
    pub fn hold(&self, item: &Item) -> bool {
        let mut items = self.items.borrow_mut();
        let is_large = matches!(item.kind, Kind::File { size, .. } if size > REUSED_ABOVE);
        let is_held = is_large && !self.is_closed.get() && items.len() < MAX_LARGE_FILES;
        if is_held {
            items.push(item.clone());
        }
        is_held
    }

    /// The held files that have `size` bytes.
    pub fn of_size(&self, size: u64) -> Vec<Item> {
        let has_size = |item: &&Item| matches!(item.kind, Kind::File { size: held, .. } if held == size);
        self.items.borrow().iter().filter(has_size).cloned().collect()
    }

    /// Withdraws the delete of the file at `path`. Returns `None` if it is no longer held.
    pub fn take(&self, path: &[u8]) -> Option<Item> {
        let mut items = self.items.borrow_mut();
        let at = items.iter().position(|item| item.path == path)?;
        Some(items.swap_remove(at))
    }

    /// Records the outcome of a delete that was taken.
    pub fn add_outcome(&self, change: Change) {
        self.outcomes.borrow_mut().push(Ok(Some(change)));
    }

    /// Returns whether a write waits for the end of the listing.
    pub fn postpone(&self, write: &Action) -> bool {
        let mut writes = self.writes.borrow_mut();
        let has_room = writes.len() < MAX_LARGE_FILES;
        if has_room {
            writes.push(write.clone());
        }
        has_room
    }

    pub fn take_postponed(&self) -> Vec<Action> {
        self.writes.take()
    }

    pub fn is_released(&self) -> bool {
        self.released.initialized()
    }

    /// Carries the deletes out, or waits for the call that does. Returns whether there were any. None is held afterwards.
    pub async fn release(&self, delete: impl AsyncFn(&Item) -> Result<Option<Change>>) -> bool {
        let release = async || {
            self.is_closed.set(true);
            let items = self.items.take();
            let mut deletes = stream::iter(&items).map(|item| delete(item)).buffer_unordered(TRANSFERS);
            while let Some(outcome) = deletes.next().await {
                let is_last = outcome.as_ref().is_err_and(ends_all);
                self.outcomes.borrow_mut().push(outcome);
                if is_last {
                    break;
                }
            }
            !items.is_empty()
        };
        *self.released.get_or_init(release).await
    }

    /// What the released deletes have done.
    pub fn take_outcomes(&self) -> Vec<Result<Option<Change>>> {
        self.outcomes.take()
    }
}
