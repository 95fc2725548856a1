//! Adds, changes, lists and removes backups. An admin's request only changes a record, on which the responsible node then acts.
//! So any node accepts the request, and it survives a restart.

use std::time::Duration;

use kepler_api::{
    BackupChange, BackupInfo, BackupOptions, BackupSecrets, BackupTask, Durability, HealthProblem, NewBackup,
};
use kepler_backup::format::Id;
use kepler_backup::io;
use kepler_backup::schedule::{Backup, Fault, FaultKind, RestoredRepository, State};
use kepler_backup::target::Target;
use kepler_base::clock::wall_clock;
use kepler_health::Problem;
use kepler_health::records::{faulty_backup, unknown_backups};
use kepler_records::history::Folder;
use kepler_types::node_id::NodeId;
use kepler_types::record::StoredRecord;
use kepler_types::time::UnixMillis;
use tracing::info;

use super::{Backups, failed, options};
use crate::storage::Records;
use crate::{AdminError, ListQuery, ReadError, Select, WriteError, random};

const MAX_BACKUPS: usize = 8;
const MAX_NAME: usize = 40;

pub(super) const NO_CREDENTIALS: &str = "an S3 target needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

impl Backups {
    /// Adds a backup. Its first task opens or creates the repository.
    pub async fn add(&self, new: NewBackup) -> Result<BackupInfo, AdminError> {
        let NewBackup { name, target, secrets, every_secs, append_only, options } = new;
        let options = options::checked(options, append_only).map_err(AdminError::Invalid)?;
        let target = parse_target(&target, &secrets)?;
        let every = options::period(every_secs);
        self.validate(&name, &target, every).await?;
        let target = target.to_string();
        let sealed = self.keys.secrets.seal(&serde_json::to_vec(&secrets).expect("secrets are text")).await?;
        let id = u64::from_le_bytes(random::bytes()?);
        let backup = Backup { id, target, sealed, every, append_only, added_at: wall_clock(), options };
        self.records.put(&name, &backup, Durability::Quorum).await?;
        info!(backup = name, target = backup.target, "added a backup");
        Ok(self.describe(name, backup, State::default()).await?)
    }

    /// Checks all of a new backup that needs no connection to its target.
    pub(super) async fn validate(
        &self,
        name: &str,
        target: &Target,
        every: Duration,
    ) -> Result<(), AdminError> {
        if !(1..=MAX_NAME).contains(&name.len())
            || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        {
            return Err(AdminError::Invalid(format!(
                "a backup's name has 1 to {MAX_NAME} ASCII letters, digits, - and _"
            )));
        }
        options::check_period(every).map_err(AdminError::Invalid)?;
        if let Some(node) = target.node().filter(|node| !self.names.voters().contains(node)) {
            return Err(AdminError::Invalid(ReadError::NotAMember(node).to_string()));
        }
        self.past.sync_with_majority().await?;
        let others = self.records.scan::<Backup>().await?.records;
        let target = target.to_string();
        if let Some(other) = others.iter().find(|other| other.key == name || other.value.target == target) {
            return Err(AdminError::Conflict(format!(
                "the backup {} to {} exists already",
                other.key, other.value.target
            )));
        }
        if others.len() >= MAX_BACKUPS {
            return Err(AdminError::Conflict(format!("a cluster has at most {MAX_BACKUPS} backups")));
        }
        Ok(())
    }

    pub async fn reconfigure(
        &self,
        name: String,
        mut change: BackupChange,
    ) -> Result<BackupInfo, AdminError> {
        let backup = self.find(&name).await?;
        self.past.sync_with_majority().await?;
        let state = self.state_of(&backup).await?;
        let mut changed = backup.clone().as_of(&state).with(&change);
        options::check_period(changed.every).map_err(AdminError::Invalid)?;
        changed.options =
            options::checked(changed.options, backup.append_only).map_err(AdminError::Invalid)?;
        if let Some(repository) = state.repository
            && let Some(other) = self.conflicting_backup(&changed, repository).await?
        {
            return Err(AdminError::Conflict(format!(
                "the backup {other} uses the same repository, so both must keep the same snapshots and folders: remove one"
            )));
        }
        if change.excludes.is_some() {
            change.excludes = Some(changed.options.excludes);
        }
        let added = backup.clone();
        let state =
            self.change(&backup, Box::new(move |state| Some(state.reconfigure(&added, &change)))).await?;
        info!(backup = name, "changed a backup");
        Ok(self.describe(name, backup, state).await?)
    }

    /// The name of another backup that uses `repository`, and keeps other snapshots or folders than `backup`.
    pub(super) async fn conflicting_backup(
        &self,
        backup: &Backup,
        repository: Id,
    ) -> Result<Option<String>, ReadError> {
        for (name, other, state) in local(&self.records).await? {
            if other.id != backup.id
                && state.repository == Some(repository)
                && !backup.keeps_the_same_as(&other)
            {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// The backups as this node knows them, after catching up if it can.
    pub async fn list(&self) -> Result<Vec<BackupInfo>, ReadError> {
        self.names.catch_up().await?;
        let mut all = Vec::new();
        for (name, backup, state) in local(&self.records).await? {
            all.push(self.describe(name, backup, state).await?);
        }
        Ok(all)
    }

    /// Queues a task of a backup.
    pub async fn request(&self, name: String, task: BackupTask) -> Result<BackupInfo, AdminError> {
        let backup = self.find(&name).await?;
        if task == BackupTask::Prune && backup.append_only {
            return Err(AdminError::Conflict(format!("the backup {name} is append-only")));
        }
        let token = u64::from_le_bytes(random::bytes()?);
        let queue = move |state: State| (!state.is_paused).then(|| state.request_once(task, token));
        let state = self.change(&backup, Box::new(queue)).await?;
        if state.is_paused {
            return Err(AdminError::Conflict(format!(
                "the backup {name} is paused since the keys were reset: replace it, or confirm it with `kepler backup \
                 set {name} --resume`"
            )));
        }
        Ok(self.describe(name, backup, state).await?)
    }

    /// Cancels the running and queued tasks of a backup.
    pub async fn cancel(&self, name: String) -> Result<BackupInfo, AdminError> {
        let backup = self.find(&name).await?;
        let state = self.change(&backup, Box::new(|state| state.cancel(wall_clock()))).await?;
        Ok(self.describe(name, backup, state).await?)
    }

    pub(crate) async fn pause_all(&self) -> Result<(), WriteError> {
        for backup in self.records.scan::<Backup>().await?.records {
            self.change(&backup.value, Box::new(|state| Some(state.pause()))).await?;
        }
        Ok(())
    }

    /// Permits this cluster to continue a repository that it has restored.
    pub(super) async fn note_restored(&self, repository: Id) -> io::Result<()> {
        if !self.has_restored(repository).await? {
            self.records.put(&repository, &RestoredRepository, Durability::Quorum).await.map_err(failed)?;
        }
        Ok(())
    }

    pub(super) async fn has_restored(&self, repository: Id) -> io::Result<bool> {
        Ok(self.records.get::<RestoredRepository>(&repository).await.map_err(failed)?.is_some())
    }

    /// Forgets a backup. Its repository stays as it is.
    pub async fn remove(&self, name: &String) -> Result<(), AdminError> {
        let backup = self.find(name).await?;
        self.delete_snapshots(&snapshot_prefix(name, &backup)).await?;
        self.records.delete::<Backup>(name).await?;
        info!(backup = name, "removed a backup");
        // A state that stays behind does no harm.
        let _ = self.forget_state(backup.id).await;
        Ok(())
    }

    /// Deletes the state of a removed backup, unless the repository's next backup must learn of damage from it.
    async fn forget_state(&self, id: u64) -> Result<(), WriteError> {
        let Some(StoredRecord { value: state, .. }) = self.records.get::<State>(&id).await? else {
            return Ok(());
        };
        if let Some(repository) = state.repository {
            for older in self.removed_states(repository).await? {
                if older.key != id {
                    self.records.delete::<State>(&older.key).await?;
                }
            }
        }
        if state.repository.is_none() || !state.damage.is_worth_remembering() {
            self.records.delete::<State>(&id).await?;
        }
        Ok(())
    }

    /// The states that removed backups of a repository have left.
    pub(super) async fn removed_states(&self, repository: Id) -> Result<Vec<StoredRecord<State>>, ReadError> {
        let mut states = self.records.scan::<State>().await?.records;
        let backups = self.records.scan::<Backup>().await?.records;
        states.retain(|state| state.value.repository == Some(repository));
        states.retain(|state| backups.iter().all(|backup| backup.value.id != state.key));
        Ok(states)
    }

    /// Changes the state unless `change` returns `None`, and returns what is stored then.
    pub(super) async fn change(
        &self,
        backup: &Backup,
        change: Box<dyn Fn(State) -> Option<State> + Send>,
    ) -> Result<State, WriteError> {
        Box::pin(
            self.procedures
                .update(backup.id, move |state: Option<State>| Ok(change(state.unwrap_or_default()))),
        )
        .await?;
        Ok(self.state_of(backup).await?)
    }

    async fn state_of(&self, backup: &Backup) -> Result<State, ReadError> {
        Ok(self.records.get(&backup.id).await?.map(|stored| stored.value).unwrap_or_default())
    }

    /// Deletes the snapshots of the whole store whose names begin with `prefix`.
    pub(super) async fn delete_snapshots(&self, prefix: &str) -> Result<(), WriteError> {
        let snapshots = &self.history.snapshots;
        for (id, _) in snapshots.around(&Folder::ROOT).await? {
            if id.folder == Folder::ROOT && id.label.as_str().starts_with(prefix) {
                match Box::pin(snapshots.delete(&id)).await {
                    Err(WriteError::NotFound(_)) => {}
                    deleted => deleted?,
                }
            }
        }
        Ok(())
    }

    pub(super) async fn find(&self, name: &String) -> Result<Backup, AdminError> {
        let missing = || {
            AdminError::NotFound(format!("there is no backup {name:?}: `kepler backup status` lists them"))
        };
        Ok(self.records.get(name).await?.ok_or_else(missing)?.value)
    }

    async fn describe(&self, name: String, backup: Backup, state: State) -> Result<BackupInfo, ReadError> {
        let backup = backup.as_of(&state);
        let waiting_for = disk_node(&backup).filter(|node| !self.names.is_working(node));
        let warnings = self.warnings(&backup).await?;
        let mut info = state.info(name, backup, waiting_for, wall_clock());
        info.warnings.extend(warnings);
        Ok(info)
    }

    /// Whether the store or its history has a name in this folder.
    pub(super) async fn knows_folder(&self, folder: &str) -> Result<bool, ReadError> {
        let query = ListQuery { prefix: folder.to_owned(), delimiter: None, after: None, limit: 1 };
        Ok(!self.past.list(query, Select::All).await?.names.is_empty())
    }

    /// What is doubtful about a backup's settings.
    async fn warnings(&self, backup: &Backup) -> Result<Vec<String>, ReadError> {
        let mut warnings = Vec::new();
        // A target or secrets that cannot be read make every task fail, which the state shows.
        if let Ok(target) = backup.target.parse::<Target>()
            && let Ok(secrets) = self.secrets(backup).await
        {
            warnings = target.warnings(secrets.s3.as_ref());
        }
        warnings.extend(self.missing_excludes(&backup.options).await?);
        Ok(warnings)
    }

    /// A warning for each excluded folder that does not exist.
    pub(super) async fn missing_excludes(&self, options: &BackupOptions) -> Result<Vec<String>, ReadError> {
        let mut warnings = Vec::new();
        for folder in &options.excludes {
            if !self.knows_folder(folder).await? {
                warnings.push(format!("the excluded folder {folder} does not exist"));
            }
        }
        Ok(warnings)
    }
}

/// How many backups there are, if that is known, and their problems.
pub async fn problems(records: &Records) -> Result<(Option<usize>, Vec<HealthProblem>), ReadError> {
    match local(records).await {
        Ok(all) => {
            let problems = all.iter().flat_map(|(name, backup, state)| {
                state.faults(backup, wall_clock()).into_iter().map(|fault| problem_of(name, &fault))
            });
            Ok((Some(all.len()), problems.collect()))
        }
        Err(error @ ReadError::Store(_)) => Err(error),
        Err(error) => Ok((None, vec![unknown_backups(&error.to_string())])),
    }
}

fn problem_of(backup: &str, fault: &Fault<'_>) -> HealthProblem {
    let problem = match fault.kind {
        FaultKind::Late => Problem::BackupLate,
        FaultKind::Damaged => Problem::BackupDamaged,
        FaultKind::Unpruned => Problem::BackupUnpruned,
    };
    faulty_backup(&problem(backup.to_owned()), backup, &fault.text, fault.error)
}

/// What the summary says of the backups' runs.
#[derive(Default)]
pub struct LastRuns {
    /// The time of the newest complete snapshot that is not on a disk with the data.
    pub newest: Option<UnixMillis>,
    /// For each backup on such a disk, the time of its newest complete snapshot.
    pub on_data_disk: Vec<Option<UnixMillis>>,
    /// The backups whose last run failed.
    pub failed: Vec<String>,
}

pub async fn last_runs(records: &Records) -> Result<LastRuns, ReadError> {
    let mut runs = LastRuns::default();
    for (name, _, state) in local(records).await? {
        if state.is_on_data_disk {
            runs.on_data_disk.push(state.complete_at);
        } else {
            runs.newest = runs.newest.max(state.complete_at);
        }
        if state.has_run_failed() {
            runs.failed.push(name);
        }
    }
    Ok(runs)
}

/// The names of the backups that a reset of the keys has paused.
pub async fn paused(records: &Records) -> Result<Vec<String>, ReadError> {
    let all = local(records).await?;
    Ok(all.into_iter().filter(|(.., state)| state.is_paused).map(|(name, ..)| name).collect())
}

/// The backups in this node's catalog, with their present settings.
pub(super) async fn local(records: &Records) -> Result<Vec<(String, Backup, State)>, ReadError> {
    let mut all = Vec::new();
    for StoredRecord { key, value, .. } in records.scan::<Backup>().await?.records {
        let state: State = records.get_local(&value.id).await?.map(|stored| stored.value).unwrap_or_default();
        all.push((key, value.as_of(&state), state));
    }
    Ok(all)
}

pub(super) fn parse_target(text: &str, secrets: &BackupSecrets) -> Result<Target, AdminError> {
    let why = match text.parse() {
        Err(error) => format!("{error}"),
        Ok(_) if secrets.password.is_empty() => "the password is empty".to_owned(),
        Ok(Target::S3 { .. }) if secrets.s3.is_none() => NO_CREDENTIALS.to_owned(),
        Ok(target) => return Ok(target),
    };
    Err(AdminError::Invalid(why))
}

/// The member that has the backup's disk.
pub(super) fn disk_node(backup: &Backup) -> Option<NodeId> {
    backup.target.parse::<Target>().ok()?.node()
}

/// What the names of a backup's snapshots in the cluster begin with.
pub(super) fn snapshot_prefix(name: &str, backup: &Backup) -> String {
    format!("backup-{name}-{:08x}-", backup.id >> 32)
}
