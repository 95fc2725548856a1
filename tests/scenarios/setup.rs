//! `kepler init` and `join` under faults, and between homes.

mod faults;
mod homes;
