//! The guarantees, interfaces and stored formats on real processes: over HTTP, by signals and by looking at the disks.
//!
//! Each prints its counts. Many have a small form, and a long one under `FULL=1`.

mod bad_input;
mod basics;
mod cli;
mod cli_screens;
mod coding;
mod conditional;
mod crashes;
mod deaths;
mod doctor;
mod drives;
mod exact_versions;
mod examples;
mod flags;
mod formats;
mod healing;
mod interface;
mod library;
mod logins;
mod manual;
mod minority;
mod mounts;
mod quotas;
mod readme;
mod recovery;
mod s3_chunked;
mod setup;
mod sharing;
mod situations;
mod summary;
mod undo;
mod vectors;
