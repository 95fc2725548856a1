//! The mount under faults, with large files, and with real programs.

mod faults;
mod programs;
mod random;
mod sizes;
mod unfinished;
