//! Checking a backup before it is added, and the steps on its recovery sheet.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{BackupOptions, S3Credentials};

/// `POST /v1/backup-check`: a new backup without its password.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupProposal {
    /// 1 to 40 letters, digits, `-` and `_`.
    pub name: String,
    /// `s3:https://HOST/BUCKET/PREFIX` or `NODE:/PATH`.
    pub target: String,
    /// Required for an S3 target.
    pub s3: Option<S3Credentials>,
    /// Seconds between two runs; a day if absent.
    pub every_secs: Option<u64>,
    /// Delete nothing but locks.
    #[serde(default)]
    pub append_only: bool,
    /// Further settings.
    #[serde(default, skip_serializing_if = "BackupOptions::is_default")]
    pub options: BackupOptions,
    /// Create the bucket if it does not exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub create_bucket: bool,
}

/// The answer to `POST /v1/backup-check`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupCheck {
    /// The target, as the backup will show it.
    pub target: String,
    /// What is there.
    pub state: BackupTargetState,
    /// Whether the bucket does not exist, so that nothing was tried. Its name may be mistyped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_bucket: bool,
    /// Whether the folder is on a file system that holds its machine's data, so that one failed disk takes both.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_data_disk: bool,
    /// Why the target is unusable.
    pub problem: Option<String>,
    /// The command that allows the folder, to be run on its machine.
    pub command: Option<String>,
    /// What the owner should know, such as that the bucket will be created.
    pub warnings: Vec<String>,
    /// The steps for the recovery sheet.
    pub recovery: RecoverySteps,
}

/// What a check has found at a backup's target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum BackupTargetState {
    /// It has no repository yet.
    Empty,
    /// It has a repository, which opens only with its own password.
    Repository,
    /// It was not checked.
    #[default]
    Unchecked,
    /// A backup to it would fail.
    Unusable,
}

/// How to read a backup after its cluster is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RecoverySteps {
    /// What to do first, as a sentence.
    pub preparation: String,
    /// Restores files, users and settings into a new cluster.
    pub kepler_command: String,
    /// Restores the files into `restored/files`, with restic 0.14 or later.
    pub restic_command: String,
}

impl RecoverySteps {
    /// The steps for a target. `region` is that of a bucket's credentials.
    pub fn new(target: &str, region: Option<&str>) -> Self {
        let (kind, place) = target.split_once(':').unwrap_or_default();
        let mut kepler_command = format!("kepler backup restore {}", shell_word(target));
        let mut repository = shell_word(place);
        let preparation = if place.starts_with('/') {
            "First mount the disk, add its folder to the node's BACKUP_DIRS, and adjust the node's name and the path."
        } else {
            repository = shell_word(&format!("s3:{place}"));
            if kind == "s3+vhost" {
                repository += " -o s3.bucket-lookup=dns";
            }
            if let Some(region) = region.map(shell_word) {
                kepler_command = format!("AWS_REGION={region} {kepler_command}");
                repository += &format!(" -o s3.region={region}");
            }
            "First set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to credentials that may read the bucket."
        };
        let restic_command =
            format!("restic -r {repository} restore latest --no-lock --tag keplerfs --target restored");
        Self { preparation: preparation.to_owned(), kepler_command, restic_command }
    }
}

/// Quotes a text as one word of a POSIX shell, for a command that a person is told to run.
pub fn shell_word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
