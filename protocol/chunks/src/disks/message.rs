//! What one member asks another about its disks, on behalf of an operator.
//!
//! These messages share `/kepler/operations/1` with those of [`kepler_api::wire`], and so use other indexes.

use kepler_api::{DiskAction, DiskStatus};
use minicbor::{Decode, Encode};

/// A request to the member that has the disks.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum DiskQuestion {
    #[n(40)]
    List,
    /// Change a disk, and list all.
    #[n(41)]
    Change {
        #[n(0)]
        action: DiskAction,
        /// Its folder or its id.
        #[n(1)]
        disk: String,
        /// Accept a folder that looks like an empty mount point.
        #[n(2)]
        force: bool,
    },
    /// Try whether a new backup could use the folder at this absolute path.
    #[n(42)]
    TryBackupFolder(#[n(0)] String),
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum DiskAnswer {
    /// The disks, the data directory first.
    #[n(40)]
    Disks(#[n(0)] Vec<DiskStatus>),
    /// The member has no such disk. The text names those that it has.
    #[n(41)]
    NoSuchDisk(#[n(0)] String),
    /// The request was refused or has failed, for this reason.
    #[n(42)]
    Failed(#[n(0)] String),
    /// A backup can use the folder.
    #[n(43)]
    UsableFolder {
        /// Whether a repository is in it already.
        #[n(0)]
        has_repository: bool,
    },
    /// The folder is outside the member's `BACKUP_DIRS`.
    #[n(44)]
    UnlistedFolder {
        /// The present `BACKUP_DIRS`.
        #[n(0)]
        listed: Vec<String>,
        /// Whether systemd runs the node, so that only root can change its settings.
        #[n(1)]
        is_system_service: bool,
    },
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use kepler_api::wire::Question;
    use kepler_testkit::vectors::{self, MESSAGES};

    use super::*;

    fn hold<T: Debug + PartialEq + Encode<()> + for<'a> Decode<'a, ()>>(place: &str, examples: &[T]) {
        let kind = |message: &T| format!("{message:?}");
        let write = |message: &T| minicbor::to_vec(message).unwrap();
        vectors::hold(MESSAGES, place, examples, kind, write, |bytes| minicbor::decode(bytes).ok());
    }

    #[test]
    fn questions_keep_their_bytes_and_are_not_taken_for_others() {
        use DiskAction::{Adopt, Drain, Forget, Replace, Resume};
        let change = |action| DiskQuestion::Change { action, disk: "/a".to_owned(), force: true };
        let mut questions = vec![DiskQuestion::List, DiskQuestion::TryBackupFolder("/a".to_owned())];
        questions.extend([Drain, Resume, Replace, Forget, Adopt].map(change));
        hold("disks.question", &questions);
        for question in questions {
            assert!(minicbor::decode::<Question>(&minicbor::to_vec(question).unwrap()).is_err());
        }
    }

    #[test]
    fn answers_keep_their_bytes() {
        let answers = [
            DiskAnswer::Disks(Vec::new()),
            DiskAnswer::NoSuchDisk("no".to_owned()),
            DiskAnswer::Failed("no".to_owned()),
            DiskAnswer::UsableFolder { has_repository: true },
            DiskAnswer::UnlistedFolder { listed: vec!["/a".to_owned()], is_system_service: false },
        ];
        hold("disks.answer", &answers);
    }
}
