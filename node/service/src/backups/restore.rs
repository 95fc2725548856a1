//! Writes a snapshot of a backup into this cluster. It deletes nothing, so repeating it resumes it.
//!
//! | module | owns |
//! | --- | --- |
//! | `origin` | the repository that a request names |
//! | `browsing` | listing the folders of a snapshot |
//! | `plan` | what is selected, whether it fits, and the redundancy |
//! | `files` | comparing and writing files |
//! | `report` | the lines for the client, and the totals |

mod browsing;
mod files;
mod origin;
mod plan;
mod report;

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use kepler_api::{BackupRestoreEvent, BackupSnapshotRestore, SkippedFile};
use kepler_backup::io::{Error, Result};
use kepler_backup::repository::Repository;
use kepler_backup::restore::{Selection, SnapshotReader, SnapshotSelector};
use kepler_records::history::restore_point::RestorePoint;
use kepler_types::access::CallerId;
use kepler_types::time::UnixMillis;

pub(super) use self::browsing::OpenSnapshot;
use self::files::{Files, Rules};
use self::origin::NamedRepository;
use self::report::Report;
use super::settings::Settings;
use super::sharers::RestoredChunks;
use super::{Backups, failed, on_own_thread};
use crate::AdminError;

/// The lines of a restore. Dropping the stream ends the restore.
pub type BackupRestoreStream = Pin<Box<dyn Stream<Item = BackupRestoreEvent> + Send + Sync>>;

struct RestoreRun {
    backups: Arc<Backups>,
    request: BackupSnapshotRestore,
    selection: Selection,
    by: Option<CallerId>,
    report: Report,
}

impl Backups {
    pub(crate) async fn restore(
        self: Arc<Self>,
        mut request: BackupSnapshotRestore,
        by: Option<CallerId>,
    ) -> std::result::Result<BackupRestoreStream, AdminError> {
        request.snapshot.take_if(|digits| digits.trim() == "latest");
        // A file goes into a folder that exists, as with `kepler cp`.
        if let Some(to) = &mut request.to
            && self.knows_folder(&format!("{}/", to.trim_start_matches('/'))).await?
        {
            to.push('/');
        }
        let selection = Selection::new(request.path.as_ref(), request.to.as_deref())
            .map_err(|error| AdminError::Invalid(format!("invalid destination: {error}")))?;
        let origin = NamedRepository::find(&self, &request.from).await?;
        let busy = |_| AdminError::Conflict("a restore is already running on this node".to_owned());
        let permit = self.restores.clone().try_acquire_owned().map_err(busy)?;
        let stop = self.handles.tasks.stop().clone();
        let (report, lines) = Report::new(request.dry_run);
        let disconnected = report.disconnected();
        let mut restoring = RestoreRun { backups: self, request, selection, by, report };
        on_own_thread(async move || {
            let work = async {
                let result = restoring.run(&origin).await;
                drop(permit);
                restoring.report.finish(result).await;
            };
            tokio::select! {
                _ = stop.run_until_cancelled(Box::pin(work)) => {}
                () = disconnected => {}
            }
        });
        Ok(Box::pin(lines))
    }
}

impl RestoreRun {
    async fn run(&mut self, origin: &NamedRepository) -> Result<()> {
        let backups = self.backups.clone();
        backups.past.sync_with_majority().await.map_err(failed)?;
        let io = origin.connect(&backups).await?;
        let repository = origin.open(&backups, &io).await?;
        let mut reading = Box::pin(self.open_snapshot(&repository)).await?;
        let settings = Box::pin(self.read_settings(&mut reading)).await?;
        let planning = plan::announce(
            &backups,
            &mut reading,
            &self.request,
            &self.selection,
            &settings,
            &mut self.report,
        );
        let plan = Box::pin(planning).await?;
        if self.request.dry_run {
            return Box::pin(self.restore_files(&mut reading, &settings, &mut RestoredChunks::default()))
                .await;
        }
        self.report.total.settings +=
            Box::pin(backups.import_before_files(&settings)).await.map_err(failed)?;
        if plan.sets_redundancy {
            Box::pin(backups.recoder.recode(plan.redundancy.into())).await.map_err(failed)?;
            backups.recoder.await_ready().await;
        }
        if self.request.replace {
            Box::pin(self.mark_restore_points(&reading)).await?;
        }
        let mut returned = Box::pin(backups.begin_returning()).await.map_err(failed)?;
        let mut deleted = Vec::new();
        if reading.snapshot.own && self.request.to.is_none() {
            deleted = Box::pin(backups.keys.shared_folders.deleted_since(reading.snapshot.time))
                .await
                .map_err(failed)?;
        }
        Box::pin(self.restore_files(&mut reading, &settings, &mut returned)).await?;
        Box::pin(backups.keys.shared_folders.revive(deleted)).await.map_err(failed)?;
        self.report.total.settings +=
            Box::pin(backups.import_after_files(&settings)).await.map_err(failed)?;
        Box::pin(backups.renew_references(&returned)).await.map_err(failed)?;
        if self.rebuilds_cluster(&reading) {
            Box::pin(backups.note_restored(repository.id)).await?;
            self.report.total.to_do.extend(backups.left_to_do(&settings));
            let steps = Box::pin(backups.credentials_to_check(&settings)).await.map_err(failed)?;
            self.report.total.to_do.extend(steps);
        }
        Ok(())
    }

    /// Whether this cluster takes the place of a lost one.
    fn rebuilds_cluster(&self, reading: &SnapshotReader<'_>) -> bool {
        self.selection.is_whole() && !reading.snapshot.own
    }

    /// Chooses the snapshot, and reports what it is known to lack.
    async fn open_snapshot<'a>(&mut self, repository: &'a Repository<'a>) -> Result<SnapshotReader<'a>> {
        let Self { request, report, .. } = self;
        let wanted = match &request.snapshot {
            Some(digits) => SnapshotSelector::Id(digits),
            None if request.from.secrets.is_none() => SnapshotSelector::Newest,
            None => SnapshotSelector::NewestUnlessHiding,
        };
        let reading = SnapshotReader::open(repository, wanted).await?;
        report.total.snapshot.clone_from(&reading.snapshot.id);
        report.total.time = reading.snapshot.time;
        for SkippedFile { name, problem } in &reading.doubts {
            if request.replace {
                return Err(Error::Refused(format!("{name}: {problem}")));
            }
            report.fail(name, problem).await;
        }
        for warning in &reading.warnings {
            report.warn(warning).await;
        }
        if !reading.excludes.is_empty() {
            report.warn(format!("the backup leaves out {}", reading.excludes.join(", "))).await;
        }
        if reading.is_rewritten && request.path.is_some() {
            report.warn("restic has changed this snapshot: only a restore without a path shows whether it lost files").await;
        }
        Ok(reading)
    }

    /// The settings to restore, which may be none.
    async fn read_settings(&mut self, reading: &mut SnapshotReader<'_>) -> Result<Settings> {
        let mut settings = Settings::default();
        if !self.selection.is_whole() {
            return Ok(settings);
        }
        match reading.settings().await {
            Err(error @ Error::Damaged(_)) => {
                self.report.fail("users, keys, quotas and policies", error).await
            }
            bytes => settings = minicbor::decode(&bytes?).map_err(failed)?,
        }
        self.backups.past.sync_with_majority().await.map_err(failed)?;
        if self.backups.keys.secrets.generation().await.map_err(failed)? > 0 {
            settings = settings.without_credentials();
            self.report.warn("this cluster's keys were reset, so no keys or passwords are restored").await;
        }
        for name in self.backups.taken_names(&settings).await.map_err(failed)? {
            let problem =
                "another user has or had this name, so the old password, devices and keys do not come back";
            self.report.fail(format!("user {name}"), problem).await;
        }
        Ok(if reading.snapshot.own { settings.without_rules() } else { settings })
    }

    /// Makes history keep what is about to be replaced.
    async fn mark_restore_points(&self, reading: &SnapshotReader<'_>) -> Result<()> {
        let now = self.backups.writer.cutoff_time();
        let is_in_place = reading.snapshot.own && self.request.to.is_none();
        let back_to = if is_in_place { reading.snapshot.time } else { UnixMillis(0) };
        let point = RestorePoint { by: self.by.clone(), back_to: Some(back_to), undone: None };
        for destination in self.selection.destinations() {
            self.backups
                .history
                .policies
                .mark_restore_point(&destination, now, &point)
                .await
                .map_err(failed)?;
        }
        Ok(())
    }

    async fn restore_files(
        &mut self,
        reading: &mut SnapshotReader<'_>,
        settings: &Settings,
        returned: &mut RestoredChunks,
    ) -> Result<()> {
        let rules = Rules {
            by: self.by.clone(),
            replace: self.request.replace,
            dry_run: self.request.dry_run,
            ignores_quotas: self.rebuilds_cluster(reading),
            locked_buckets: settings.locked_buckets(),
        };
        reading.select(self.selection.clone());
        Files::new(&self.backups, reading, rules, returned, &mut self.report).restore().await
    }
}
