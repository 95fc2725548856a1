//! What the state of a backup means for health and for `kepler backup status`.

use kepler_api::{BackupInfo, BackupTask};
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;

use super::{Backup, FAILED_PRUNES, State};
use crate::age;
use crate::check::LOST_SNAPSHOTS;

/// The warning for a folder on a file system that holds its machine's data.
pub const ON_DATA_DISK: &str = "the folder is on the same disk as the files, and would be lost with them: check that the backup disk is mounted";

/// Something that is wrong with a backup.
#[derive(Debug)]
pub struct Fault<'a> {
    pub kind: FaultKind,
    /// The end of a sentence about the backup.
    pub text: String,
    pub error: Option<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    Late,
    Damaged,
    Unpruned,
}

impl State {
    /// The worst problem, as the end of a sentence about the backup.
    pub fn problem(&self, backup: &Backup, now: UnixMillis) -> Option<String> {
        self.faults(backup, now).into_iter().next().map(|fault| fault.text)
    }

    /// All that is wrong with it, the worst first.
    pub fn faults(&self, backup: &Backup, now: UnixMillis) -> Vec<Fault<'_>> {
        let error_of = |task| self.failure(task).and_then(|attempt| attempt.error.as_deref());
        let mut faults = Vec::new();
        let since = self.complete_at.unwrap_or(backup.added_at);
        if self.is_paused {
            let text = "is paused since the keys were reset: replace it, or confirm it with `kepler backup set NAME --resume`";
            faults.push(Fault { kind: FaultKind::Late, text: text.to_owned(), error: None });
        } else if age(since, now) > backup.every.saturating_mul(2) {
            let text = format!("is late, with no complete run since {}", since.to_seconds_string());
            let error = error_of(BackupTask::Run).or(error_of(BackupTask::Open));
            faults.push(Fault { kind: FaultKind::Late, text, error });
        }
        if self.damage.is_broken || self.damage.packs > 0 {
            let text = if self.damage.is_broken {
                "counts as damaged until a check passes"
            } else {
                "has damaged packs"
            };
            faults.push(Fault { kind: FaultKind::Damaged, text: text.to_owned(), error: None });
        }
        if let Some(file) = &self.damage.bad_file
            && faults.iter().all(|fault| fault.kind != FaultKind::Damaged)
        {
            let text = "has a damaged file".to_owned();
            faults.push(Fault { kind: FaultKind::Damaged, text, error: Some(file) });
        }
        if self.failed_prunes >= FAILED_PRUNES {
            faults.push(Fault {
                kind: FaultKind::Unpruned,
                text: format!("frees no space, because its last {} prunes failed", self.failed_prunes),
                error: error_of(BackupTask::Prune),
            });
        }
        faults
    }

    /// The backup as the API shows it. `waiting_for` is the member that has its disk, if that is down.
    pub fn info(
        self,
        name: String,
        backup: Backup,
        waiting_for: Option<NodeId>,
        now: UnixMillis,
    ) -> BackupInfo {
        BackupInfo {
            problem: self.problem(&backup, now),
            warnings: self.warnings(),
            name,
            options: backup.options,
            target: backup.target,
            every_secs: backup.every.as_secs(),
            append_only: backup.append_only,
            revision: self.revision,
            waiting_for,
            queued: self.queued,
            running: self.lease.map(|lease| lease.progress),
            attempts: self.attempts,
            last: self.last,
            complete_at: self.complete_at,
            damaged_packs: self.damage.packs,
        }
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.damage.bad_file.clone());
        if self.damage.has_lost_snapshots {
            warnings.push(LOST_SNAPSHOTS.to_owned());
        }
        if self.damage.packs > 0 {
            let packs: Vec<String> = self.damage.corrupt.iter().map(ToString::to_string).collect();
            let mut repair = "`restic repair index`".to_owned();
            if !packs.is_empty() {
                repair = format!("`restic repair packs {}` and {repair}", packs.join(" "));
            }
            warnings.push(format!("`restic prune` can keep the damaged copy of a chunk: first run {repair}"));
        }
        if self.replaced_packs > 0 {
            let count = self.replaced_packs;
            warnings.push(format!(
                "damaged packs replaced so far: {count}. If that grows, replace the target's disk"
            ));
        }
        if self.is_on_data_disk {
            warnings.push(ON_DATA_DISK.to_owned());
        }
        warnings
    }
}
