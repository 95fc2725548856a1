//! Checks a backup before it is added, so that no password is written down for a target that cannot work.

use anyhow::{anyhow, ensure};
use kepler_api::wire::Answer;
use kepler_api::{BackupCheck, BackupProposal, BackupTargetState, RecoverySteps, S3Credentials, shell_word};
use kepler_backup::schedule::ON_DATA_DISK;
use kepler_backup::target::Target;
use kepler_offsite::{BucketContents, try_bucket};
use kepler_types::node_id::NodeId;

use super::first_use::STORES_ITSELF;
use super::registry::NO_CREDENTIALS;
use super::{Backups, options};
use crate::storage::disks::{CHECK_WITHIN, unexpected_answer};
use crate::{AdminError, WriteError};

impl Backups {
    /// Refuses the settings that adding would refuse, and then tries the target.
    pub async fn check_proposal(&self, proposal: BackupProposal) -> Result<BackupCheck, AdminError> {
        let BackupProposal { name, target, s3, every_secs, append_only, options, create_bucket, .. } =
            proposal;
        let options = options::checked(options, append_only).map_err(AdminError::Invalid)?;
        let target = target.parse::<Target>().map_err(|error| AdminError::Invalid(error.to_string()))?;
        self.validate(&name, &target, options::period(every_secs)).await?;
        let mut check = match (&target, &s3) {
            (Target::Disk { node, path }, _) => self.check_folder(*node, path).await?,
            (Target::S3 { .. }, Some(s3)) => {
                self.check_bucket(target.clone(), s3.clone(), create_bucket).await?
            }
            (Target::S3 { .. }, None) => return Err(AdminError::Invalid(NO_CREDENTIALS.to_owned())),
        };
        check.target = target.to_string();
        check.warnings.extend(target.warnings(s3.as_ref()));
        check.warnings.extend(self.missing_excludes(&options).await?);
        check.recovery = RecoverySteps::new(&check.target, s3.and_then(|s3| s3.region).as_deref());
        Ok(check)
    }

    async fn check_folder(&self, node: NodeId, path: &str) -> Result<BackupCheck, AdminError> {
        match self.disks.ask_about_folder(node, path).await {
            Ok(Answer::UsableFolder { has_repository, is_on_data_disk }) => {
                let mut check = found(if has_repository {
                    BackupTargetState::Repository
                } else {
                    BackupTargetState::Empty
                });
                if is_on_data_disk == Some(true) {
                    check.is_on_data_disk = true;
                    check.warnings.push(ON_DATA_DISK.to_owned());
                }
                Ok(check)
            }
            Ok(Answer::UnlistedFolder { listed, is_system_service }) => {
                let mut check =
                    unusable(format!("{path} is not in a folder of {node}'s BACKUP_DIRS setting"));
                check.command = allowing_command(listed, path, is_system_service);
                Ok(check)
            }
            Ok(Answer::DiskFailed(why)) => Ok(unusable(why)),
            Ok(_) => Err(unexpected_answer(node)),
            Err(error) => Err(error),
        }
    }

    async fn check_bucket(
        &self,
        target: Target,
        s3: S3Credentials,
        may_create: bool,
    ) -> Result<BackupCheck, WriteError> {
        let names = self.names.clone();
        let refuse_own_store = |object: String| async move {
            if let Ok(name) = object.parse() {
                names.catch_up().await?;
                ensure!(names.local_head(&name).await?.is_none(), STORES_ITSELF);
            }
            Ok(())
        };
        let turn = self.listings.clone().acquire_owned().await;
        // In a task, so that the test object is deleted also if the client disconnects.
        let attempt = tokio::spawn(async move {
            let _turn = turn;
            let late = |_| anyhow!("the S3 server did not answer within {} s", CHECK_WITHIN.as_secs());
            tokio::time::timeout(CHECK_WITHIN, try_bucket(&target, s3, may_create, refuse_own_store))
                .await
                .map_err(late)?
        });
        Ok(match attempt.await? {
            Ok(BucketContents::Repository) => found(BackupTargetState::Repository),
            Ok(BucketContents::Empty) => found(BackupTargetState::Empty),
            Ok(BucketContents::NoBucket) => {
                let mut check = found(BackupTargetState::Empty);
                check.lacks_bucket = true;
                let warning = "the bucket does not exist: the backup creates it, if these credentials may";
                check.warnings.push(warning.to_owned());
                check
            }
            Err(error) => unusable(format!("{error:#}")),
        })
    }
}

fn found(state: BackupTargetState) -> BackupCheck {
    BackupCheck { state, ..BackupCheck::default() }
}

fn unusable(problem: String) -> BackupCheck {
    let mut check = found(BackupTargetState::Unusable);
    check.problem = Some(problem);
    check
}

/// The command that adds `path` to the `listed` folders. The setting cannot hold a path with a separator.
fn allowing_command(mut listed: Vec<String>, path: &str, is_system_service: bool) -> Option<String> {
    if path.contains([',', ':', ';']) {
        return None;
    }
    listed.push(path.to_owned());
    let init = if is_system_service { "sudo kepler init" } else { "kepler init --user" };
    Some(format!("{init} --set BACKUP_DIRS={}", shell_word(&listed.join(","))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_keeps_the_listed_folders_and_quotes_the_new_one() {
        let command = allowing_command(vec!["/a".to_owned()], "/Ben's $disk", true);
        assert_eq!(command.unwrap(), r"sudo kepler init --set BACKUP_DIRS='/a,/Ben'\''s $disk'");
        assert_eq!(allowing_command(Vec::new(), "/a,/etc", false), None);
    }
}
