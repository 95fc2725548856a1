//! Damaged chunks are repaired, and those of deleted files are collected.

mod deletion;
mod rot;
