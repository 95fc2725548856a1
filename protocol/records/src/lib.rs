//! Procedures of several steps on records and names. Each names its next catalog call and is given the reply.
//!
//! | module | owns |
//! | --- | --- |
//! | [`procedure`] | the calls, and how an `async` function becomes a procedure |
//! | [`records`] | reading typed records, and the safe way to change one |
//! | [`invitation`], [`keys`] | spending invitations and sign-in codes, and binding share links |
//! | [`attempts`], [`https`] | how often a password may be tried; when a certificate is ordered |
//! | [`second_factor`] | which codes of an authenticator app are accepted, and how often one may be tried |
//! | [`oidc`] | the OpenID Connect provider, and when a user's connection or a browser's ticket is valid |
//! | [`dynamic_dns`] | which node points the cluster's name at itself, and when |
//! | [`rights`] | what a key or link may do now, or why it has ended |
//! | [`sharing`] | homes and shared folders, and what their members may do |
//! | [`rename`] | moving one file |
//! | [`folder`] | jobs that move, copy or delete a folder, and their takeover |
//! | [`previewed`] | which writes a confirmed delete, restore or purge may touch |
//! | [`multipart`] | how a multipart upload ends exactly once |
//! | [`lock`], [`clocks`] | WebDAV locks; the time by which they expire, and whose clock is wrong |
//! | [`approvals`], [`syncs`] | deletions that a user has approved; the state of each device's two-way sync |
//! | [`history`] | which past versions are kept, how they are read and restored, and what may be destroyed |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod approvals;
pub mod attempts;
pub mod clocks;
pub mod dynamic_dns;
pub mod folder;
pub mod history;
pub mod https;
pub mod invitation;
pub mod keys;
pub mod lock;
pub mod multipart;
pub mod oidc;
pub mod previewed;
pub mod procedure;
pub mod records;
pub mod rename;
pub mod rights;
pub mod second_factor;
pub mod sharing;
pub mod syncs;
