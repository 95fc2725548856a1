//! Tests on real processes: black box, over HTTP, by signals and by looking at the disks.
//!
//! Each prints its counts. `FULL=1` runs the full numbers of the acceptance list, otherwise a tenth.

mod access;
mod addresses;
mod bad_input;
mod basics;
mod capacity;
mod cli;
mod clients;
mod conditional;
mod crashes;
mod crowds;
mod databases;
mod deaths;
mod disks;
mod doctor;
mod drives;
mod examples;
mod flags;
mod formats;
mod healing;
mod hosts;
mod interface;
mod joins;
mod logins;
mod logs;
mod manual;
mod mirrors;
mod mounts;
mod moves;
mod operations;
mod partitions;
mod pieces;
mod quotas;
mod reachability;
mod readme;
mod records;
mod setup;
mod sharing;
mod slow_links;
mod snapshots;
mod strangers;
mod syncs;
mod trees;
mod undo;
mod vectors;
