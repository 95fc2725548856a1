//! Views of files.

pub(crate) mod archives;
pub(crate) mod scope;
pub(crate) mod search;
pub(crate) mod sizes;
pub(crate) mod thumbnails;
