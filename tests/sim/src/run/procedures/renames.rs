//! A client renames a file again and again, while other nodes read its names and take snapshots of its folder.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::command::{Consistency, Precondition};
use kepler_catalog::seen::Seen;
use kepler_records::history::Folder;
use kepler_records::history::as_of::{Point, version_at};
use kepler_records::history::restore::Change;
use kepler_records::history::snapshot::{SnapshotId, create};
use kepler_records::history::timeline::Query;
use kepler_records::procedure::{Call, Reply};
use kepler_records::rename::{Rename, rename};
use kepler_types::name::Name;
use kepler_types::record::EncodedRecord;
use kepler_types::version::Version;

use super::Host;
use crate::invariants::Invariant;
use crate::process::Process;
use crate::run::Run;

/// How often a file is renamed, and how many snapshots are taken meanwhile.
const RENAMES: usize = 12;
const SNAPSHOTS: usize = 8;

/// The folders that were restored.
#[derive(Default)]
pub(super) struct Observed(BTreeSet<Folder>);

fn name_in(folder: &Folder, number: usize) -> Name {
    format!("{folder}{number}").parse().expect("digits make a name")
}

impl<P: Process> Run<P> {
    pub(super) fn snapshot_renamed_file(&mut self) {
        self.procedures.last += 1;
        let folder: Folder = self.procedures.last.to_string().parse().expect("digits make a name");
        let write = Call::Put {
            name: name_in(&folder, 0),
            encoded: EncodedRecord::default(),
            precondition: Precondition::None,
        };
        self.on_any_node(Duration::ZERO, move |run, host| {
            run.perform(host, write, move |run, written| {
                for number in (0..SNAPSHOTS).filter(|_| written.is_ok()) {
                    let folder = folder.clone();
                    run.on_any_node(Duration::from_millis(500), move |run, host| {
                        run.take_snapshot(host, folder, number)
                    });
                }
                run.rename_on(host, folder, 0);
            });
        });
    }

    /// Moves the file from the name with this number to the next, and goes on.
    fn rename_on(&mut self, host: Host, folder: Folder, number: usize) {
        let from = name_in(&folder, number);
        for _ in 0..4 {
            let read = Call::Read(from.clone());
            self.on_any_node(Duration::from_millis(100), |run, host| run.perform(host, read, |_, _| {}));
        }
        let (to, precondition) = (name_in(&folder, number + 1), Precondition::None);
        let request = Rename { precondition, ..Rename::new(from, to) };
        self.drive(host, rename(request), move |run, moved| {
            if moved.is_ok() && number + 1 < RENAMES {
                run.rename_on(host, folder, number + 1);
            }
        });
    }

    fn take_snapshot(&mut self, host: Host, folder: Folder, number: usize) {
        let id = SnapshotId {
            folder: folder.clone(),
            label: number.to_string().parse().expect("digits make a label"),
        };
        self.drive(host, create(id, None), move |run, snapshot| {
            let Some(seen) = snapshot.ok().and_then(|snapshot| snapshot.seen) else { return };
            run.procedures.succeeded += 1;
            if !run.has_file(&folder, &seen) {
                run.violated(
                    Invariant::SnapshotHasRenamedFile,
                    format!("snapshot {number} of {folder} has its file under no name"),
                );
            }
            if number == 0 {
                run.on_any_node(Duration::from_secs(2), move |run, host| run.restore(host, folder, seen));
            }
        });
    }

    fn restore(&mut self, host: Host, folder: Folder, snapshot: Seen) {
        self.perform(host, Call::Sync, move |run, synced| {
            let Ok(Reply::Synced(Consistency::Majority)) = synced else { return };
            let query =
                Query::Page { prefix: folder.as_str().to_owned(), after: None, until: None, with_live: true };
            let point = Point::Snapshot(Arc::new(snapshot));
            let changes = run.timelines(host, &query).into_iter().filter_map(|timeline| {
                Change::plan(
                    timeline.name,
                    &timeline.live,
                    version_at(&timeline.live, &timeline.past, &point),
                )
            });
            run.apply_changes(host, folder, changes.collect());
        });
    }

    fn apply_changes(&mut self, host: Host, folder: Folder, mut changes: Vec<Change>) {
        let Some(change) = changes.pop() else {
            self.procedures.renames.0.insert(folder);
            return;
        };
        self.drive(host, change.apply(), move |run, applied| {
            if applied.is_ok() {
                run.apply_changes(host, folder, changes);
            }
        });
    }

    /// Checks the files that exist in the end.
    pub(super) fn judge_restores(&mut self, files: &[Version]) {
        for folder in std::mem::take(&mut self.procedures.renames.0) {
            if !files.iter().any(|file| folder.contains(file.name.as_str())) {
                self.violated(
                    Invariant::RestoreKeepsRenamedFile,
                    format!("{folder} is empty after its restore"),
                );
            }
        }
    }

    fn has_file(&self, folder: &Folder, seen: &Seen) -> bool {
        let is_in =
            |version: &&Version| folder.contains(version.name.as_str()) && seen.contains(&version.dot);
        let versions: Vec<&Version> = self.ledger.stored.values().filter(is_in).collect();
        let is_ended = |file: &Version| versions.iter().any(|other| other.context.contains(&file.dot));
        // A restore deletes the file and writes it again, so it has not existed throughout.
        let was_deleted = versions.iter().any(|version| version.is_tombstone() && version.moved.is_none());
        was_deleted || versions.iter().any(|file| !file.is_tombstone() && !is_ended(file))
    }
}
