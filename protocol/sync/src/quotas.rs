//! The quotas that files wait for, and what a change takes of them.

use std::collections::BTreeSet;

use crate::entry::Entry;
use crate::trees::Content;

/// What is left of a quota.
#[derive(Clone, Debug)]
pub struct QuotaRoom {
    /// The path of its folder. It is empty if the quota covers the whole synchronized folder.
    pub folder: String,
    /// Bytes. It is negative if the quota is exceeded.
    pub free: i128,
}

/// The quotas that files wait for.
#[derive(Debug, Default)]
pub struct FullQuotas {
    /// Sorted by folder.
    pub quotas: Vec<QuotaRoom>,
    /// The files that one of them has refused for their size, and the new paths of such folders.
    pub refused: BTreeSet<String>,
    /// The deleted paths whose inode an unsent file has, or that have moved with a refused folder.
    pub renamed: BTreeSet<String>,
}

impl QuotaRoom {
    /// Whether the upload of this file would exceed the quota.
    pub fn refuses(&self, file: &Entry) -> bool {
        self.covers(file) && growth(file) > self.free.max(0)
    }

    pub(crate) fn covers(&self, entry: &Entry) -> bool {
        entry.path.starts_with(&self.folder)
    }

    pub(crate) fn after(&self, deletes: &[&Entry]) -> Self {
        let freed: i128 = deletes.iter().filter(|entry| self.covers(entry)).map(|entry| -growth(entry)).sum();
        Self { folder: self.folder.clone(), free: self.free + freed }
    }
}

/// The bytes by which the store grows when it takes the local state of a path.
pub fn growth(entry: &Entry) -> i128 {
    let size = |content: Option<&Content>| match content {
        Some(Content::File { size, .. }) => i128::from(*size),
        _ => 0,
    };
    size(entry.local_content()) - size(entry.remote_content())
}
