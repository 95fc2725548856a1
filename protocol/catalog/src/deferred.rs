//! Deferred references: those of a write that reused stored chunks, and missed the copies or shards of an absent member.
//!
//! That member knows only the source's references, which may end while it is away. The other holders cannot be relied on to
//! tell it, because they may be off or lost. So the version has [a flag](kepler_types::version::DEFERRED), which a
//! majority stores. A node lists such a version in the transaction that stores it. It adds the references of all listed
//! versions to its own chunks before it deletes any chunk.

use kepler_types::planted::Bug;
use kepler_types::version::{Dot, Version};

use crate::storage::{Result, Storage, Table, from_record, to_record};

/// Lists a version that is being stored as a survivor or a past version, if it has the flag.
pub(crate) fn note(storage: &mut dyn Storage, version: &Version) -> Result<()> {
    if !version.has_deferred_references() || Bug::DeferredReferencesIgnored.is_planted() {
        return Ok(());
    }
    storage.put_record(Table::Deferred, &to_record(version.dot), Some(&[]))
}

/// At most `limit` listed dots after `after`, each with its version unless that has ended.
pub fn page(storage: &dyn Storage, after: Option<Dot>, limit: usize) -> Result<Vec<(Dot, Option<Version>)>> {
    let first = after.map_or_else(Vec::new, |dot| [to_record(dot), vec![0]].concat());
    let mut page = Vec::new();
    for (key, _) in storage.records_from(Table::Deferred, &first, limit)? {
        let dot = from_record(&key)?;
        page.push((dot, published_version(storage, &dot)?));
    }
    Ok(page)
}

/// Takes entries of a [`page`] off the list, once their references are durable.
pub fn finish(storage: &mut dyn Storage, done: &[(Dot, Option<Version>)]) -> Result<()> {
    for (dot, version) in done {
        // A version can look ended until its history arrives.
        if version.is_some() || published_version(storage, dot)?.is_none() {
            storage.put_record(Table::Deferred, &to_record(dot), None)?;
        }
    }
    Ok(())
}

/// The published survivor or the past version with this dot. Its chunks have reached a quorum, and are not garbage.
pub fn published_version(storage: &dyn Storage, dot: &Dot) -> Result<Option<Version>> {
    Ok(match storage.survivor(dot)? {
        Some(survivor) => survivor.published.then_some(survivor.version),
        None => storage.past(dot)?.map(|past| past.version),
    })
}
