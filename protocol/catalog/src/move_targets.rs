//! Finds the moved files that must travel with a name's rows.
//!
//! Reads and anti-entropy go name by name, and a move that is not acknowledged yet may be on one disk only. If its
//! tombstone spread alone, the loss of that disk would leave the file under neither name. So a read or a page that ends a
//! move's source also carries the move's *target*: the file under its new name.

use kepler_types::planted::Bug;
use kepler_types::version::{Version, head};

use crate::merge::published;
use crate::storage::{Result, Storage, Stub};
use crate::tombstones;

/// The target of a move's tombstone. If that does not survive here, the head of the new name stands in.
pub(crate) fn of_version(storage: &dyn Storage, version: &Version) -> Result<Option<Version>> {
    let Some(moved) = version.moved.as_ref().filter(|_| !Bug::TombstoneAlone.is_planted()) else {
        return Ok(None);
    };
    Ok(match storage.survivor(&moved.dot)? {
        Some(target) => target.published.then_some(target.version),
        None => head(&published(storage, &moved.name)?).cloned(),
    })
}

/// The target of the move that left this stub, if its tombstone is superseded and so is not sent as a version.
pub(crate) fn of_stub(storage: &dyn Storage, stub: &Stub) -> Result<Option<Version>> {
    let Some(successor) = &stub.by else { return Ok(None) };
    let Some(tombstone) = tombstones::superseded(storage, successor)? else { return Ok(None) };
    of_version(storage, &tombstone)
}

/// These versions with their targets. Each target comes first, so that cutting the list leaves no tombstone alone.
pub(crate) fn interleave(
    storage: &dyn Storage,
    versions: impl IntoIterator<Item = Version>,
) -> Result<Vec<Version>> {
    let mut all = Vec::new();
    for version in versions {
        all.extend(of_version(storage, &version)?);
        all.push(version);
    }
    Ok(all)
}
