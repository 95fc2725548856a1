//! The mount under faults, with large files, and with real programs.

mod faults;
mod programs;
mod sizes;
mod unfinished;
