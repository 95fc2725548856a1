//! What a round needs to know of the quotas that files wait for.

use std::collections::BTreeSet;

use anyhow::Result;
use kepler_protocol::api::endpoint::ListQuotas;
use kepler_protocol::quota::Quota;
use kepler_requests::{Client, ErrorExt as _};
use kepler_sync::{Entry, FullQuotas, QuotaRoom};
use kepler_terminal::output::count;

use super::Session;
use crate::two_way::disk::stamp::Inodes;
use crate::two_way::feed::{quoted, stored_scope};

impl Session<'_> {
    /// Reads the quotas if one has refused a file, or may have done so in an earlier run.
    pub(super) async fn read_quotas(&mut self, client: &Client, entries: &[Entry]) -> Result<()> {
        self.work.quotas.clear();
        let may_wait = |path: &str| {
            self.failed.is_over_quota(path) || self.successors.is_unsent(path) && !self.failed.contains(path)
        };
        if !entries.iter().any(|entry| may_wait(&entry.path)) {
            return Ok(());
        }
        let quotas = match self.work.beside(client.call(ListQuotas).send()).await {
            // The deletes go on waiting, and the refused files are reported.
            Err(error) if error.status().is_some() => return Ok(()),
            listed => listed?.quotas,
        };
        self.work.quotas = quotas.iter().filter_map(|quota| room_of(quota, &self.config.prefix)).collect();
        Ok(())
    }

    /// A quota's refusal advises deleting files. This says why those that the user has deleted have made no room.
    pub(super) fn describe_held_deletes(&self) -> Result<Option<String>> {
        let unmoved: Vec<_> = self.failed.unmoved_folders().collect();
        for file in self.successors.unsent().filter(|path| self.failed.is_over_quota(path)) {
            let mut deletes = self.successors.deletes_waiting_for(file);
            deletes.retain(|path| !unmoved.iter().any(|folder| path.starts_with(*folder)));
            if let Some(first) = deletes.first()
                && self.folder.state.entry(file)?.base_version().is_none()
            {
                let files = count(deletes.len() as u64, "file");
                let name = quoted(&format!("{}{first}", self.config.prefix));
                return Ok(Some(format!(
                    "the store keeps {files} that you deleted until {file} is sent, in case that is a renamed one: \
                     to make room now, delete there too, as with `kepler rm {name}`"
                )));
            }
        }
        Ok(None)
    }

    /// `None` also while a new file is not read yet, since it may be the successor of any deleted one.
    pub(super) fn full_quotas(
        &self,
        entries: &[Entry],
        unsent: &[Entry],
        running: &[Entry],
    ) -> Result<Option<FullQuotas>> {
        let failed = unsent.iter().map(|file| &file.path);
        let mut refused: BTreeSet<_> =
            failed.filter(|path| self.failed.is_over_quota(path)).cloned().collect();
        refused.extend(self.failed.moves_over_quota().map(|(_, to)| to.clone()));
        if refused.is_empty() || entries.iter().all(|entry| entry.local.is_some()) {
            return Ok(None);
        }
        for path in self.reader.waiting.files() {
            if self.folder.state.entry(path)?.is_empty() {
                return Ok(None);
            }
        }
        let disk = self.folder.disk();
        let mut inodes = Inodes::default();
        for file in entries.iter().chain(unsent).chain(running).filter(|entry| entry.is_unsent()) {
            let born = disk.path(&file.path).and_then(|place| place.symlink_metadata()?.created());
            if let Some(local) = &file.local {
                inodes.add(&local.stamp, born.ok());
            }
        }
        let renamed = entries.iter().filter(|entry| inodes.has_file_of(entry.last_stamp()));
        let mut renamed: BTreeSet<_> = renamed.map(|entry| entry.path.clone()).collect();
        for (from, to) in self.failed.moves_over_quota() {
            // A scan may have skipped the file under its new name.
            let inside = entries.iter().filter_map(|entry| entry.path.strip_prefix(from));
            let moved = inside.filter(|rest| disk.check_absent(&format!("{to}{rest}")).is_err());
            renamed.extend(moved.map(|rest| format!("{from}{rest}")));
        }
        Ok(Some(FullQuotas { quotas: self.with_hidden_quotas(&refused)?, refused, renamed }))
    }

    /// A quota that the key may not read covers all of the readable folder around a refused file. It counts as just full.
    fn with_hidden_quotas(&self, refused: &BTreeSet<String>) -> Result<Vec<QuotaRoom>> {
        let scope = stored_scope(&self.folder.state)?;
        let files = refused.iter().filter(|path| self.failed.is_over_hidden_quota(path));
        let folders: BTreeSet<&str> = files.filter_map(|path| scope.outermost_folder(path)).collect();
        let mut quotas = self.work.quotas.clone();
        quotas.extend(folders.into_iter().map(|folder| QuotaRoom { folder: folder.to_owned(), free: 0 }));
        quotas.sort_by(|one, other| one.folder.cmp(&other.folder));
        Ok(quotas)
    }
}

/// `None` if the quota covers nothing below `prefix`.
fn room_of(quota: &Quota, prefix: &str) -> Option<QuotaRoom> {
    let name = quota.folder.as_str();
    let folder = if prefix.starts_with(name) { "" } else { name.strip_prefix(prefix)? };
    Some(QuotaRoom { folder: folder.to_owned(), free: i128::from(quota.bytes) - i128::from(quota.used) })
}
