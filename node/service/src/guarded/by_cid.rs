//! Finds a file by its CID, among the versions that the caller may read.
//!
//! A version that is closed to the caller does not end the scan, so its CID is answered like an unknown one. It costs no further
//! query either, unless it was moved away from a name that the caller reads.

use futures::FutureExt as _;
use kepler_catalog::command::Consistency;
use kepler_store::RootCursor;
use kepler_types::chunk::ChunkId;
use kepler_types::file_meta::FileMeta;
use kepler_types::name::Name;
use kepler_types::version::Version;

use super::GuardedServices;
use crate::{HistoryError, MissingResource, OpenFile, ReadError, Services, WriteError};

impl GuardedServices {
    /// Opens a version that has this CID, if possible a current one. With `name`, it must be a version of that name.
    pub async fn open_by_cid(&self, cid: ChunkId, name: Option<&Name>) -> Result<OpenFile, HistoryError> {
        if !self.caller.knows_cluster {
            return Err(
                WriteError::Denied(self.refusal("find files by CID: that needs an access key")).into()
            );
        }
        let Services { names, folder_moves, cid_scans, .. } = &*self.services;
        let consistency = names.catch_up().await?;
        let access = self.history_access().await?;
        let moves = folder_moves.all().await?;
        let is_wanted = |stored: &Name, present: Option<Name>| match name {
            Some(name) => name == stored || Some(name) == present.as_ref(),
            // The permission to read known names does not include learning them.
            None => self.caller.may_list(stored) || !access.reads(stored),
        };
        let mut next = Some(RootCursor::START);
        while let Some(cursor) = next {
            let found = cid_scans.batch(cid, cursor).await?;
            let mut versions = found.live;
            versions.retain(|version| access.reads(&version.name) && is_wanted(&version.name, None));
            for past in found.past {
                if self.caller.sees_history()
                    && access.sees(&past)
                    && is_wanted(&past.version.name, moves.present_name(&past))
                {
                    versions.push(past.version);
                }
            }
            for version in versions.into_iter().filter(is_regular_file) {
                match self.open(&version.name, Some(version.dot)).boxed().await {
                    Err(ReadError::NotFound(_)) => {}
                    opened => return Ok(opened?),
                }
            }
            next = found.next;
        }
        Err(match consistency {
            Consistency::Majority => ReadError::NotFound(MissingResource::Content(cid)).into(),
            // This node may have missed the file.
            Consistency::Local => names.no_quorum().into(),
        })
    }
}

/// Folders and symbolic links have the CID of an empty file, and the parts of uploads are stored under system names.
fn is_regular_file(Version { name, content, .. }: &Version) -> bool {
    let is_link = content.as_ref().is_some_and(|content| FileMeta::of(&content.attributes).link().is_some());
    !name.is_system() && !name.is_folder() && !is_link
}
