//! Finds what has changed since the preview of a confirmed operation ([`kepler_records::previewed`]).

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use kepler_api::wire::FeedChange;
use kepler_catalog::command::Consistency;
use kepler_catalog::identity::is_moved_in;
use kepler_records::history::folder_moves::{FolderMove, FolderMoves};
use kepler_records::previewed::PreviewedWrites;
use kepler_types::access::Caller;
use kepler_types::name::Name;
use kepler_types::quota::folders_of;

use super::GuardedServices;
use crate::history::Preview;
use crate::{ChangeCursor, ChangeQuery, FeedError, FeedPage, ReadError, Select, WriteError};

/// The changes that are read at a time.
const PAGE: usize = 1_000;

impl GuardedServices {
    /// What was there with `prefix` when the change feed was at `cursor`, and has not changed since.
    pub(super) fn previewed<'a>(
        &'a self,
        prefix: &'a str,
        mut cursor: ChangeCursor,
    ) -> BoxFuture<'a, Result<Preview, WriteError>> {
        Box::pin(async move {
            // Before the feed, so that a write in between is in neither.
            let mut writes = PreviewedWrites::new(self.services.past.seen().await?);
            let mut moves = self.services.folder_moves.all().await?;
            let mut kept_markers = BTreeSet::new();
            loop {
                let page = self.changes_after(prefix, cursor).await?;
                for FeedChange { name, head, conflicts, .. } in page.changes {
                    writes.exclude_name(&name);
                    let Some(head) = head else { continue };
                    writes.exclude_version(&head.dot);
                    if conflicts > 0 {
                        self.exclude_live(&mut writes, &name).await?;
                    }
                    // A shared folder would lose its members with its marker.
                    for marker in folders_of(name.as_str()).filter(|folder| folder.starts_with(prefix)) {
                        if kept_markers.insert(marker.to_owned()) {
                            self.exclude_live(&mut writes, &marker.parse()?).await?;
                        }
                    }
                    if is_moved_in(&head) {
                        self.exclude_move_to(&mut moves, &name).await?;
                    }
                }
                if !page.more {
                    return Ok(Preview { writes, moves });
                }
                cursor = page.cursor;
            }
        })
    }

    /// The feed with all names, whatever the caller may list.
    async fn changes_after(&self, prefix: &str, cursor: ChangeCursor) -> Result<FeedPage, WriteError> {
        let query = ChangeQuery { prefix: prefix.to_owned(), cursor: Some(cursor), limit: PAGE };
        match self.services.feed.read(query, Caller::root().grants, std::future::ready(())).await {
            Ok(page) if page.consistency == Consistency::Majority => Ok(page),
            Ok(_) => Err(self.services.names.no_quorum().into()),
            Err(FeedError::Read(error)) => Err(error.into()),
            Err(FeedError::CursorGone | FeedError::Revoked) => Err(WriteError::PreviewGone),
        }
    }

    async fn exclude_live(&self, writes: &mut PreviewedWrites, name: &Name) -> Result<(), ReadError> {
        for version in self.services.past.of_name(name, Select::All, None, 1).await?.live {
            writes.exclude_version(&version.dot);
        }
        Ok(())
    }

    /// Takes out the folder move that has brought a file to `name`. The preview did not show that folder's trash.
    async fn exclude_move_to(&self, moves: &mut FolderMoves, name: &Name) -> Result<(), ReadError> {
        if moves.0.iter().all(|one| one.old_name(name.as_str()).is_none()) {
            return Ok(());
        }
        let sources = self.services.past.moved_to(name).await?;
        let Some(source) = sources.iter().max_by_key(|source| source.ended_at()) else { return Ok(()) };
        let has_brought = |one: &FolderMove| {
            one.seen.contains(&source.dot())
                && one.new_name(source.version.name.as_str()).as_deref() == Some(name.as_str())
        };
        moves.0.retain(|one| !has_brought(one));
        Ok(())
    }
}
