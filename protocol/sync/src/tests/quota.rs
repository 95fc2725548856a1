//! A model of a quota on one folder. All history is protected, and may take as much again as the files.

use super::store::Store;
use crate::{Content, Entry, QuotaRoom};

pub const FOLDER: &str = "limited/";

pub const fn size(content: &Content) -> u64 {
    if let Content::File { size, .. } = content { *size } else { 0 }
}

impl Store {
    pub fn quota_room(&self) -> Option<QuotaRoom> {
        let quota = self.quota?;
        let files = self.names.iter().filter(|(path, _)| path.starts_with(FOLDER));
        let used: u64 = files.map(|(_, versions)| size(&versions[0].content)).sum();
        Some(QuotaRoom { folder: FOLDER.to_owned(), free: i128::from(quota) - i128::from(used) })
    }

    pub fn is_full_of_history(&self) -> bool {
        self.quota.is_some_and(|quota| self.protected_history > quota)
    }

    pub fn lacks_room_for(&self, file: &Entry) -> bool {
        self.is_full || self.is_full_of_history() || self.quota_room().is_some_and(|room| room.refuses(file))
    }
}
