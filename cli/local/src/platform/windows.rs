//! The Windows forms of the modules that are written for Unix. Their functions are documented there.

pub mod files;
pub mod flush;
pub mod folder;
pub mod kernel;
pub mod terminal;
