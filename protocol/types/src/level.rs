//! Format levels, which ensure that no node is sent data that it would reject during a rolling upgrade.
//!
//! Each member announces its level in its metadata. A release from before levels announces none, which means 0. Every new
//! wire or catalog feature has the level that introduced it, and is used
//!
//! - towards one member, once that member announces the level;
//! - in data that all members read (versions of names, rosters), once `Roster::level` has reached it.
//!
//! The roster's level must never fall, or a member would receive data that it rejects. So a member admits no node below its
//! [`REQUIRED`] level (`Council`), and a new catalog feature comes with a database migration, after which an older release
//! refuses to open the database.

/// A format level. Each contains those before it.
pub type Level = u16;

/// The level of this release.
pub const CURRENT: Level = FITNESS;

/// The minimum level for joining. A cluster that keeps history or has bound a share link requires level 5, and one that has
/// ever used erasure coding level 6.
pub const REQUIRED: Level = FOLDERS;

/// Small chunks are sent in batches.
pub const PACKS: Level = 1;

/// Promises are requested for many chunks at once.
pub const PROMISES: Level = 2;

/// Versions have attributes, names may end in a slash, and system names exist.
pub const FOLDERS: Level = 3;

/// Members forward gossip and relay connections for members behind NATs.
pub const RELAYS: Level = 4;

/// An owner fetches a new chunk from another owner when the writer asks it to.
pub const FORWARDING: Level = 4;

/// A folder job can replace files in its target.
pub const FOLDER_OVERWRITE: Level = 4;

/// Superseded versions leave past versions, which keep their chunks.
pub const HISTORY: Level = 5;

/// References to a few chunks are added over the shared stream, instead of a stream of their own.
pub const REFER_BY_LINE: Level = 5;

/// A version names the first version of its file, to which share links are bound.
pub const FILE_IDENTITY: Level = 5;

/// The roster names an erasure coding scheme, and chunk ids may name shards.
pub const CODING: Level = 6;

/// The time of a [dated](crate::version::DATED) version breaks ties, and no member undoes a move. An earlier release refuses
/// nothing of this level, so it may still join.
pub const DATED_TIES: Level = 7;

/// A member drops its cached settings of buckets on request.
pub const BUCKET_LEASES: Level = 7;

/// A bucket with object lock can limit the length of retentions.
pub const MAX_RETENTION: Level = 7;

/// An eviction is recorded for its folder, and not for the whole store.
pub const FOLDER_EVICTIONS: Level = 7;

/// A member runs backups and sends alerts.
pub const BACKUPS: Level = 7;

/// A member knows users and the permission to share.
pub const USERS: Level = 7;

/// A member orders and serves certificates.
pub const HTTPS: Level = 7;

/// A member reports its background tasks, and announces each problem by itself. An earlier release refuses nothing of this
/// level, so it may still join.
pub const PROBLEMS: Level = 8;

/// A member renews a certificate on request, and follows the CA's renewal information.
pub const RENEWAL: Level = 8;

/// A member updates the dynamic DNS name.
pub const DYNAMIC_DNS: Level = 8;

/// A member obeys the excluded folders, the retention and the bandwidth limit of a backup.
pub const BACKUP_OPTIONS: Level = 8;

/// The roster can set the number of copies, the number of voters, and each member's tokens.
pub const ARRANGEMENT: Level = 8;

/// A member takes users' permissions from the records of shared folders, and serves links to a selection.
pub const SHARING: Level = 8;

/// A member answers a batch of catalog requests in one message.
pub const BATCHES: Level = 8;

/// A member adds the references of several writes in one request.
pub const REFERENCE_PAGES: Level = 9;

/// A member adds the references of a version with [deferred references](crate::version::DEFERRED) to its own chunks.
pub const DEFERRED_REFERENCES: Level = 9;

/// A member obeys and preserves the changed settings in a backup's state.
pub const BACKUP_CHANGES: Level = 9;

/// A member that stops on request says when, in its last statement. An earlier release passes that statement on unchanged.
pub const CLEAN_STOPS: Level = 9;

/// A member checks a backup's target, and manages its own disks, when another member asks it to.
pub const REMOTE_ADMINISTRATION: Level = 9;

/// A member serves the cluster's certificate, which logins pin.
pub const LOGIN_CERTIFICATE: Level = 10;

/// A member follows a replaced master secret, and runs no paused backup.
pub const KEY_RESET: Level = 10;

/// A member ignores a [pinned date](crate::file_meta::pinned) when it compares files, and removes it in an edit.
pub const PINNED_DATES: Level = 10;

/// A member asks for a user's second factor. A cluster in which one was ever turned on requires this level for joining.
pub const SECOND_FACTOR: Level = 10;

/// A member says in its statement where it would answer for the local name, confirms its cluster to a web page, and refuses
/// home-only keys from outside. An earlier release passes that statement on unchanged.
pub const LOCAL_NAMES: Level = 10;

/// A member says in its statement how fit it is, and answers a ping with its speed. An earlier release passes that statement
/// on unchanged, and counts as fit.
pub const FITNESS: Level = 11;

/// A member takes new secrets from the rounds of a lock-out.
pub const LOCK_OUT: Level = 11;

/// A member renders a thumbnail for one that cannot.
pub const REMOTE_THUMBNAILS: Level = 11;

/// A member signs users in through an OpenID Connect provider.
pub const OIDC: Level = 11;
