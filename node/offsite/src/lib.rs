//! Reaches the targets of backups and alerts, certificate authorities, and the sign-in provider. It connects only to the server
//! that an admin gave, and to those that it names. It uses no proxy, follows no redirect, and looks for no credentials.
//!
//! | module | owns |
//! | --- | --- |
//! | `connection` | a target as the procedures of [`kepler_backup`] use it |
//! | `blob_map` | the index of a repository, in a temporary file |
//! | `storage` | what the two kinds of target share: their operations, the bandwidth limit and the stall timeout |
//! | `disk`, `s3` | a folder below `BACKUP_DIRS`; a bucket |
//! | `http`, [`webhook`] | the HTTP client; delivering an alert to ntfy, Gotify, Slack, Discord, healthchecks or Uptime Kuma; updating dynamic DNS |
//! | [`email`] | delivering an alert to an SMTP server |
//! | [`acme`] | ordering a certificate, and asking when to renew it |
//! | [`oidc`] | asking an OpenID Connect provider who has signed in |
//! | `trust` | the certificate authorities that these clients accept |
//! | `quote` | the words of an outside service in an error |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod acme;
mod blob_map;
mod connection;
mod disk;
pub mod email;
mod http;
pub mod oidc;
mod quote;
mod s3;
mod storage;
mod trust;
pub mod webhook;

pub use self::connection::{Connection, Options, Pacing};
pub use self::disk::try_folder;
pub use self::s3::probe::{BucketContents, try_bucket};
pub use self::storage::Progress;
