//! The operations that all gateways use. They know nothing of HTTP, and take and return validated types.
//!
//! Gateways call [`GuardedServices`], the one place where permissions are checked. Each module below imports only those after it.
//! Each subject, from `health` to `people`, wires its own parts and opens with a map of them.
//!
//! | module | owns |
//! | --- | --- |
//! | `initial_key` | the worker that creates the key of `S3_ACCESS_KEY` and its buckets, as a caller of [`GuardedServices`] |
//! | `guarded` | the services behind one caller's permissions |
//! | `services` | building the subjects, and starting their workers and periodic jobs |
//! | `health` | problems, the summary and alerts |
//! | `cluster` | status, membership, repair and https |
//! | `backups` | off-site backups, and restores from them |
//! | `history` | the trash, snapshots, restores, S3 versions, and the sweep of past versions |
//! | `browsing` | search, recent files, folder sizes, ZIP archives and thumbnails |
//! | `files` | files, folders, multipart uploads, locks, quota settings and the change feed |
//! | `people` | keys, users, share links, and the devices that sync |
//! | `storage` | reading and writing names, bytes and records; enforcing quotas; questions to other members |
//! | `common` | settings, requests, errors and limits |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod backups;
mod browsing;
mod cluster;
mod common;
mod files;
mod guarded;
mod health;
mod history;
mod initial_key;
mod people;
mod services;
mod storage;

pub use kepler_records::multipart::{ChosenPart, UploadId};
pub use kepler_store::{
    HistoryPage, LiveName, NameHistory, Page, PastUsage, RecentCursor, SavedFile, Select, SpaceShortage,
};

pub use self::backups::{BackupRestoreStream, Backups};
pub use self::browsing::archives::{Archive, ArchiveError};
pub use self::browsing::search::{Matcher, SearchQuery};
pub use self::browsing::thumbnails::{NoThumbnail, ThumbnailError, ThumbnailSize};
pub use self::cluster::Cluster;
pub use self::cluster::address::{ClusterAddress, HomeGateways};
pub use self::cluster::https::{Https, ServedCertificate};
pub use self::cluster::invitations::{Invitations, InviteError};
pub use self::cluster::lock_out::LockOutRounds;
pub use self::common::config::{Config, Limits};
pub use self::common::error::{AdminError, BodyError, MissingResource, OperatorError, ReadError, WriteError};
use self::common::random;
pub use self::common::requests::{
    Body, ByteStream, ContentPiece, Description, EventStream, FolderStream, ListQuery, OpenChunk, Receipt,
    Source, SumsLater, VerifyStream, WriteRequest,
};
pub use self::files::OpenFile;
pub use self::files::changes::{ChangeCursor, ChangeQuery, FeedError, FeedPage};
pub use self::files::locks::SubmittedLocks;
pub use self::files::multipart::{Upload, UploadPart, is_part};
pub use self::guarded::{GuardedServices, OperatorServices};
pub use self::health::alerts::Alerts;
pub use self::history::object_versions::Removal;
pub use self::history::reader::HistoryError;
pub use self::history::restore::{Actor, Restore, RestoreStream, Subject};
pub use self::initial_key::InitialKeyCreator;
pub use self::people::keys::{
    Authenticator, ChosenKey, OidcError, PasswordError, READ_ONLY_SIGN_IN, SecondFactorError, SignInError,
    VisitRefusal, is_same,
};
pub use self::people::{FirstRun, Syncs};
pub use self::services::Services;
pub use self::storage::chains::{VersionPage, VersionQuery, VersionRow};
pub use self::storage::{Freshness, MemberDisks, Past, Records, Responder};
pub use kepler_records::sharing::person::DeletedFolders;
