//! Lists and changes the disks of any member, and answers such requests of other members.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use kepler_api::wire::{Answer, Question};
use kepler_api::{DiskRequest, NodeDisks, SettingsSource};
use kepler_base::installation::{explain_denied_folder, settings_source};
use kepler_replication::Handles;
use kepler_store::{DiskCommandError, Store};
use kepler_types::node_id::NodeId;
use tokio::sync::Semaphore;

use super::members::send_question;
use super::names::Names;
use crate::{AdminError, OperatorError};

/// How long a backup's target may take for its check. A disk may have to spin up.
pub(crate) const CHECK_WITHIN: Duration = Duration::from_secs(20);

/// How long another member has to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(25);

/// The most folders that are tried at once. Each keeps a thread for as long as its disk hangs.
const FOLDERS_AT_ONCE: usize = 4;

/// Both sides of the questions about disks and backup folders.
pub struct MemberDisks {
    handles: Handles,
    names: Arc<Names>,
    /// `BACKUP_DIRS`.
    backup_dirs: Vec<PathBuf>,
    folder_turns: Arc<Semaphore>,
}

impl MemberDisks {
    pub(crate) fn new(handles: &Handles, names: Arc<Names>, backup_dirs: Vec<PathBuf>) -> Self {
        let folder_turns = Arc::new(Semaphore::new(FOLDERS_AT_ONCE));
        Self { handles: handles.clone(), names, backup_dirs, folder_turns }
    }

    /// Applies `change`, if there is one, and lists the disks of `node`. The default is this node.
    pub(crate) async fn manage(
        &self,
        node: Option<NodeId>,
        change: Option<DiskRequest>,
    ) -> Result<NodeDisks, AdminError> {
        let Some(node) = node.filter(|node| *node != self.handles.me) else {
            return Ok(self.manage_own(change).await.map_err(OperatorError::from)?);
        };
        let question = match change {
            Some(DiskRequest { action, disk, force }) => Question::ChangeDisk { action, disk, force },
            None => Question::ListDisks,
        };
        match self.ask(node, question).await? {
            Answer::Disks(disks) => Ok(NodeDisks { node, disks }),
            Answer::NoSuchDisk(why) => Err(AdminError::NotFound(format!("{node}: {why}"))),
            Answer::DiskFailed(why) => Err(AdminError::Conflict(format!("{node}: {why}"))),
            _ => Err(unexpected_answer(node)),
        }
    }

    /// Asks a member, which may be this node, whether a new backup could use its folder at `path`.
    pub(crate) async fn ask_about_folder(&self, node: NodeId, path: &str) -> Result<Answer, AdminError> {
        if node == self.handles.me {
            return Ok(self.answer_about_folder(path).await);
        }
        self.ask(node, Question::TryBackupFolder(path.to_owned())).await
    }

    /// Asks another member. One that is down or silent gives [`AdminError::Target`].
    async fn ask(&self, node: NodeId, question: Question) -> Result<Answer, AdminError> {
        self.check_can_answer(node)?;
        match send_question(&self.handles.swarm, node, &question, ANSWER_WITHIN).await {
            Ok(answer) => minicbor::decode(&answer).map_err(|_| unexpected_answer(node)),
            Err(error) => {
                let advice = match question {
                    Question::ChangeDisk { .. } => "it may have made the change, so list its disks again",
                    _ => "check that it is running",
                };
                Err(AdminError::Target(format!("{node} did not answer ({error}): {advice}")))
            }
        }
    }

    /// Applies `change`, if there is one, and answers with this node's disks.
    pub(crate) async fn answer_with_disks(&self, change: Option<DiskRequest>) -> Answer {
        match self.manage_own(change).await {
            Ok(own) => Answer::Disks(own.disks),
            Err(error @ DiskCommandError::Unknown { .. }) => Answer::NoSuchDisk(error.to_string()),
            Err(error) => Answer::DiskFailed(format!("{:#}", anyhow!(error))),
        }
    }

    /// Answers whether a new backup could use this node's folder at `path`.
    pub(crate) async fn answer_about_folder(&self, path: &str) -> Answer {
        let tried = self.try_backup_folder(PathBuf::from(path)).await;
        tried.unwrap_or_else(|error| {
            Answer::DiskFailed(format!("{} cannot use {path}: {error:#}", self.handles.me))
        })
    }

    /// Whether a folder of this node, which need not exist yet, is on a file system that holds its data. It blocks.
    pub(crate) fn is_on_data_disk(store: &Store, folder: &Path) -> bool {
        let existing = folder.ancestors().find_map(|part| part.metadata().ok());
        existing.is_some_and(|found| store.space().is_on_device(found.dev()))
    }

    fn check_can_answer(&self, node: NodeId) -> Result<(), AdminError> {
        let view = self.handles.view.borrow().clone();
        match view.member(&node).filter(|member| member.state.is_reachable()) {
            Some(_) => Ok(()),
            None if self.names.voters().contains(&node) => {
                Err(AdminError::Target(format!("{node} is down: start it, and try again")))
            }
            None => Err(OperatorError::NotAMember(node).into()),
        }
    }

    async fn manage_own(&self, change: Option<DiskRequest>) -> Result<NodeDisks, DiskCommandError> {
        let disks = self.handles.store.disks();
        if let Some(change) = change {
            disks.command(change).await?;
        }
        Ok(NodeDisks { node: self.handles.me, disks: disks.status().await? })
    }

    /// The asker turns [`Answer::UnlistedFolder`] into a `kepler init` command, which cannot change an environment.
    fn unlisted_folder(&self, path: &Path) -> Answer {
        let listed = self.backup_dirs.iter().map(|folder| folder.display().to_string()).collect();
        match settings_source() {
            SettingsSource::SystemService => Answer::UnlistedFolder { listed, is_system_service: true },
            SettingsSource::UserFile => Answer::UnlistedFolder { listed, is_system_service: false },
            _ => Answer::DiskFailed(format!(
                "{} is not in a backup folder of {}. A container needs the folder as a volume. Restart the node \
                 with the folder in the environment variable BACKUP_DIRS",
                path.display(),
                self.handles.me
            )),
        }
    }

    async fn try_backup_folder(&self, path: PathBuf) -> anyhow::Result<Answer> {
        if !self.backup_dirs.iter().any(|folder| path.starts_with(folder)) {
            return Ok(self.unlisted_folder(&path));
        }
        let backup_dirs = self.backup_dirs.clone();
        let store = self.handles.store.clone();
        let attempt = async {
            let turn = self.folder_turns.clone().acquire_owned().await?;
            let work = move || {
                let _turn = turn;
                let has_repository =
                    kepler_offsite::try_folder(&path, &backup_dirs).map_err(explain_denied_folder)?;
                let is_on_data_disk = Some(Self::is_on_data_disk(&store, &path));
                anyhow::Ok(Answer::UsableFolder { has_repository, is_on_data_disk })
            };
            tokio::task::spawn_blocking(work).await?
        };
        let late = |_| anyhow!("the disk did not answer within {} s", CHECK_WITHIN.as_secs());
        tokio::time::timeout(CHECK_WITHIN, attempt).await.map_err(late)?
    }
}

/// The error for an answer that does not fit its question.
pub(crate) fn unexpected_answer(node: NodeId) -> AdminError {
    AdminError::Target(format!("this node does not understand the answer of {node}: upgrade it"))
}
