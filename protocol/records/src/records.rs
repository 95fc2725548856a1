//! Reads and changes typed records ([`kepler_types::record`]) inside a procedure.

use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_types::planted::Bug;
use kepler_types::record;
use kepler_types::record::{Record, Scan, StoredRecord};
use kepler_types::version::Dot;

use crate::history::HistoryRefusal;
use crate::procedure::{Call, Calls, Failure, Reply, Stop};

/// Records that are read at a time.
pub(crate) const PAGE: usize = 1_000;

/// How long an update keeps losing to others before it gives up.
const RETRY_FOR: Duration = Duration::from_secs(10);

/// The longest pause after a lost race.
const PAUSE: Duration = Duration::from_millis(40);

/// What an update leaves if it is interrupted between its two writes.
const WRITTEN_ONCE: &str = "the change was stored, but may not last: repeat the request";

/// Reads a record from a majority.
pub(crate) async fn get<R: Record>(calls: &Calls, key: &R::Key) -> Result<Option<StoredRecord<R>>, Stop> {
    Ok(get_all(calls, key).await?.pop())
}

/// Reads all live versions of a record from a majority, the head last.
pub(crate) async fn get_all<R: Record>(calls: &Calls, key: &R::Key) -> Result<Vec<StoredRecord<R>>, Stop> {
    let name = record::name_of::<R>(key)?;
    Ok(calls.perform(Call::Get(name)).await?.into_records()?)
}

/// The records in the local catalog whose keys begin with `key_prefix`.
pub(crate) async fn scan<R: Record>(calls: &Calls, key_prefix: &str) -> Result<Scan<R>, Stop> {
    let mut scan = Scan::default();
    let mut after = None;
    loop {
        after = scan_page(calls, &mut scan, key_prefix, after, PAGE).await?;
        if after.is_none() {
            return Ok(scan);
        }
    }
}

/// Adds a page to `scan`, and returns the `after` of the next one.
pub(crate) async fn scan_page<R: Record>(
    calls: &Calls,
    scan: &mut Scan<R>,
    key_prefix: &str,
    after: Option<String>,
    limit: usize,
) -> Result<Option<String>, Stop> {
    let prefix = record::prefix_of::<R>() + key_prefix;
    let Reply::Scanned(heads, next) =
        calls.perform(Call::Scan { prefix, suffix: R::SUFFIX, after, limit }).await?
    else {
        unreachable!("records were asked for")
    };
    for (head, body) in heads {
        scan.push(StoredRecord::decode_scanned(&head, body));
    }
    Ok(next)
}

/// Deletes a record if `version` is still its head, and returns whether it did. Of several callers with one version, at most
/// one gets `true`.
pub async fn delete_if_unchanged<R: Record>(calls: &Calls, key: &R::Key, version: Dot) -> Result<bool, Stop> {
    let name = record::name_of::<R>(key)?;
    let precondition = Precondition::Head(version);
    Ok(calls.conditionally(Call::Delete { name, version: None, precondition }).await?.is_some())
}

/// Replaces a record by what `change` makes of it, so that no write that failed earlier can take its place. If `change` returns
/// `None`, the record stays as it is. `change` may run several times, also on its own result.
///
/// A compare-and-swap is not enough. One that got no answer can surface at any later time, at the same depth as the write that
/// won, and become the head. So the value is written twice in a row. The second write is deeper than any version that does not
/// descend from the first, and replicas let no write build on such a version afterwards. Every later head therefore builds on
/// this value.
///
/// # Errors
/// `change` refused, a call failed, or other writers kept winning.
pub async fn update<R: Record>(
    calls: &Calls,
    key: &R::Key,
    mut change: impl FnMut(Option<R>) -> Result<Option<R>, Failure>,
) -> Result<(), Stop> {
    let name = record::name_of::<R>(key)?;
    let deadline = calls.now() + RETRY_FOR;
    let left_before = calls.left();
    loop {
        let current = get::<R>(calls, key).await?;
        let base = current.as_ref().map_or(Precondition::Absent, |stored| Precondition::Head(stored.version));
        let Some(changed) = change(current.map(|stored| stored.value))? else { break };
        let encoded = changed.encode()?;
        let put = |precondition| Call::Put { name: name.clone(), encoded: encoded.clone(), precondition };
        if let Some(first) = calls.conditionally(put(base)).await? {
            calls.leave(left_before.clone().or_else(|| Some(WRITTEN_ONCE.to_owned())));
            let second = put(Precondition::Head(first.into_dot()));
            if Bug::CommitsOnce.is_planted() || calls.conditionally(second).await?.is_some() {
                break;
            }
        }
        if calls.now() >= deadline {
            return Err(HistoryRefusal::Contended.into());
        }
        calls.perform(Call::Backoff(PAUSE)).await?;
    }
    calls.leave(left_before);
    Ok(())
}
