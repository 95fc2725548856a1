//! A user saves, deletes and moves files in a folder whose quota is full.

use super::{Answer, Violation, World, check_status, ensure};
use crate::tests::quota::{FOLDER, size};

const QUOTA: u64 = 100;

impl World {
    pub(super) fn tidy_at_full_quota(&mut self) -> Result<(), Violation> {
        for number in 0..5 {
            self.save(&format!("{FOLDER}{number}"), QUOTA / 5);
        }
        self.settle(3, Answer::Apply)?;
        self.store.quota = Some(QUOTA);
        if self.rng.bool() {
            self.move_and_edit_at_full_quota()?;
        }
        for _ in 0..6 {
            for _ in 0..self.rng.u32(1..5) {
                self.save_or_delete();
            }
            self.retry_first_client()?;
            let client = &self.clients[0];
            let files = client.disk.names.iter().filter(|(path, _)| path.starts_with(FOLDER));
            let bytes: u64 = files.map(|(_, content)| size(content)).sum();
            let fits = bytes <= QUOTA && !self.store.is_full_of_history();
            let mut entries = client.state.values().filter(|entry| entry.path.starts_with(FOLDER));
            ensure(!fits || entries.all(crate::Entry::is_settled), Violation::StuckAtQuota)?;
            if self.rng.u32(..3) == 0 {
                self.store.protected_history = 0;
            }
        }
        self.store.quota = None;
        self.settle(3, Answer::Apply)
    }

    /// The old file's delete would make room for a small file, but not for its successor.
    fn move_and_edit_at_full_quota(&mut self) -> Result<(), Violation> {
        let old = format!("{FOLDER}0");
        let new = format!("{FOLDER}sorted/0");
        self.clients[0].disk.names.remove(&old);
        self.save(&new, QUOTA / 2);
        self.save(&format!("{FOLDER}5"), 1);
        self.retry_first_client()?;
        ensure(self.store.head(&old).is_some(), Violation::DeletedEarly)?;
        self.clients[0].disk.names.remove(&new);
        Ok(())
    }

    fn save_or_delete(&mut self) {
        let path = format!("{FOLDER}{}", self.rng.u32(..9));
        if self.rng.bool() {
            self.clients[0].disk.names.remove(&path);
        } else {
            let bytes = self.rng.u64(1..QUOTA / 3);
            self.save(&path, bytes);
        }
    }

    /// Runs the sync a few times, as a timer would.
    fn retry_first_client(&mut self) -> Result<(), Violation> {
        for _ in 0..3 {
            self.clients[0].restart();
            self.run_first_client(Answer::Apply);
            self.run_first_client(Answer::Apply);
            check_status(&self.clients[0], &self.store)?;
        }
        Ok(())
    }
}
