//! The date of a file whose writer gave it none.
//!
//! Such a file is dated by its version, but a move, a copy or a restore writes a new version. So these *pin* the old version's
//! time as [`MTIME`], and repeat it in [`ATTRIBUTE`] to tell it from a writer's own. A pinned date ends with the next edit,
//! makes no difference between two files, and is not S3 user metadata.
//!
//! Pinning at the upload instead would miss the files that are already stored.

use super::{FileMeta, MTIME, Time, text};
use crate::attributes::Attributes;

/// The attribute that equals [`MTIME`] while that is pinned.
pub const ATTRIBUTE: &str = "kepler.pinned";

/// Pins `date`, unless the attributes have a date or lack the room. Full attributes must not make a move fail.
pub fn insert(attributes: &mut Attributes, date: Time) {
    if FileMeta::of(attributes).mtime.is_some() {
        return;
    }
    let mut dated = attributes.clone();
    dated.remove(ATTRIBUTE);
    if dated.insert(MTIME, date.to_string()).is_ok() && dated.insert(ATTRIBUTE, date.to_string()).is_ok() {
        *attributes = dated;
    }
}

/// Removes a pinned date and returns it. A date that a writer has set since stays.
pub fn remove(attributes: &mut Attributes) -> Option<Time> {
    let pinned = attributes.remove(ATTRIBUTE)?;
    let mtime = text(attributes, MTIME).filter(|mtime| mtime.as_bytes() == pinned)?;
    let date = Time::parse(mtime)?;
    attributes.remove(MTIME);
    Some(date)
}

/// The attributes without a pinned date.
pub fn without(attributes: &Attributes) -> Attributes {
    let mut attributes = attributes.clone();
    remove(&mut attributes);
    attributes
}
