//! The files that fill a quota's history by being saved again and again. They are refused first, so that others can be saved.

use std::collections::BTreeMap;

use kepler_types::name::Name;
use kepler_types::quota::Quota;

use super::name_range::NameRange;

/// The most files that are remembered for a folder. One that was dropped is found again at its next write.
const MAX_FILES: usize = 32;

/// A file is busy if it has several protected versions, and they take more than the quota divided by this.
const BUSY_DIVISOR: u64 = 10;

/// How many times the quota the history of busy files may take beside all other history. One file alone stays below that.
const MAX_BUSY_QUOTAS: u64 = 2;

/// The files of one folder that have the most protected history.
#[derive(Clone, Debug, Default)]
pub struct BusyFiles(BTreeMap<Name, ProtectedVersions>);

#[derive(Clone, Copy, Debug, Default)]
struct ProtectedVersions {
    count: u64,
    bytes: u64,
}

impl BusyFiles {
    /// Whether a file is busy, and the folder's history has no room for more of its versions.
    pub fn refuses(&self, quota: &Quota, name: &Name) -> bool {
        quota.is_full_of_history() && self.under(quota).any(|(busy, _)| busy == name)
    }

    /// Whether the folder's history is too large even for writes to files that are not busy.
    pub fn refuses_all(&self, quota: &Quota) -> bool {
        let busy_bytes = self.under(quota).map(|(_, bytes)| bytes).fold(0, u64::saturating_add);
        let set_apart = busy_bytes.min(quota.bytes.saturating_mul(MAX_BUSY_QUOTAS));
        quota.protected_history.saturating_sub(set_apart) > quota.bytes
    }

    /// The busy file with the most protected history.
    pub fn busiest(&self, quota: &Quota) -> Option<&Name> {
        self.under(quota).max_by_key(|(_, bytes)| *bytes).map(|(name, _)| name)
    }

    /// Forgets the names that are about to be counted again.
    pub(super) fn forget(&mut self, range: &NameRange) {
        self.0.retain(|name, _| {
            range.ends_before(name.as_str()) || range.after.as_deref() >= Some(name.as_str())
        });
    }

    /// Adds a protected version. Those of one name must follow one another.
    pub(super) fn add(&mut self, name: &Name, bytes: u64) {
        if self.0.len() >= MAX_FILES && !self.0.contains_key(name) {
            let least = self.0.iter().min_by_key(|(_, versions)| (versions.count > 1, versions.bytes));
            if let Some(least) = least.map(|(name, _)| name.clone()) {
                self.0.remove(&least);
            }
        }
        let versions = self.0.entry(name.clone()).or_default();
        versions.count += 1;
        versions.bytes = versions.bytes.saturating_add(bytes);
    }

    fn under(&self, quota: &Quota) -> impl Iterator<Item = (&Name, u64)> + use<'_> {
        let threshold = quota.bytes / BUSY_DIVISOR;
        let busy =
            self.0.iter().filter(move |(_, versions)| versions.count > 1 && versions.bytes > threshold);
        busy.map(|(name, versions)| (name, versions.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    fn quota(protected_history: u64) -> Quota {
        Quota { protected_history, ..Quota::new(name("q/"), 100, 0) }
    }

    fn saved_twice(files: &[(&str, u64)]) -> BusyFiles {
        let mut busy = BusyFiles::default();
        for (file, bytes) in files {
            busy.add(&name(file), *bytes);
            busy.add(&name(file), *bytes);
        }
        busy
    }

    #[test]
    fn busy_files_are_refused_first_and_all_history_has_a_bound() {
        let busy = saved_twice(&[("q/inbox", 50), ("q/letter", 5), ("q/sent", 10)]);
        let refused = ["q/inbox", "q/letter", "q/sent"].map(|file| busy.refuses(&quota(130), &name(file)));
        assert_eq!(refused, [true, false, true]);
        assert!(!busy.refuses(&quota(100), &name("q/inbox")));
        assert!(!busy.refuses_all(&quota(220)) && busy.refuses_all(&quota(221)));

        let busy = saved_twice(&[("q/a", 75), ("q/b", 75)]);
        assert!(!busy.refuses_all(&quota(300)) && busy.refuses_all(&quota(301)));
    }

    #[test]
    fn a_busy_file_is_remembered_among_many_deleted_ones_until_it_is_counted_again() {
        let mut busy = saved_twice(&[("q/inbox", 10)]);
        for number in 0..2 * MAX_FILES {
            busy.add(&name(&format!("q/z{number}")), 50);
        }
        assert_eq!(busy.0.len(), MAX_FILES);
        busy.forget(&NameRange { after: Some("q/inbox".to_owned()), until: None });
        assert_eq!(busy.busiest(&quota(0)), Some(&name("q/inbox")));
        busy.forget(&NameRange { after: None, until: Some("q/inbox".to_owned()) });
        assert!(busy.0.is_empty());
    }
}
