//! Stamps: the metadata by which a local file is known to be unchanged without reading it.

use std::fs::Metadata;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_local::item::{Item, Time};
use kepler_local::platform::files;
use kepler_sync::{Content, Local};
use kepler_transfer::upload::snapshot::RECENT_SECS;

/// Size and modification time, then a slash and what a rename or `chmod` changes. A folder has only its mode and its id.
pub fn of(place: &Path, found: &Metadata) -> String {
    let mode = files::mode(found).unwrap_or_default();
    if found.is_dir() {
        return format!("/{mode:o} {}", files::folder_id(found).unwrap_or_default());
    }
    format!("{}/{mode:o} {}", size_and_time(found), files::change_mark(place, found).unwrap_or_default())
}

fn size_and_time(found: &Metadata) -> String {
    if found.is_dir() { String::new() } else { format!("{} {}", found.len(), Time::of(found)) }
}

pub fn local(content: Content, found: &Metadata, stamp: String) -> Local {
    let folder_id = if found.is_dir() { files::folder_id(found) } else { None };
    Local { folder_id, ..Local::new(content, Item::local(Vec::new(), found, None).mode, stamp) }
}

/// Fails if the file has changed since it had `stamp`.
pub fn check(place: &Path, found: &Metadata, stamp: &str) -> Result<()> {
    ensure!(of(place, found) == stamp, "it is still being written");
    Ok(())
}

/// Whether a file that was renamed since it had `stamp` is otherwise unchanged.
pub fn survived_rename(found: &Metadata, stamp: &str) -> bool {
    stamp.split('/').next() == Some(&size_and_time(found))
}

/// Whether a write through mapped pages could still leave the stamp as it is. A date far in the future does not count, or
/// the file would be read again and again.
pub fn is_recent(found: &Metadata) -> bool {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    now.abs_diff(files::changed_at(found)) <= RECENT_SECS
}

/// For how long another write could still leave the stamp as it is.
pub fn uncertain_for(found: &Metadata) -> Duration {
    let Ok(modified) = found.modified() else { return Duration::ZERO };
    let tick = tick(modified);
    match modified.elapsed() {
        Ok(age) => tick.saturating_sub(age),
        Err(ahead) if ahead.duration() < tick => tick,
        Err(_) => Duration::ZERO,
    }
}

/// Whether the modification time leaves it open that there was a change after `time`.
pub fn may_have_changed_since(found: &Metadata, time: SystemTime) -> bool {
    found.modified().map_or(true, |modified| modified >= time - tick(modified))
}

/// The step of the clock that gave a file this time. FAT keeps times in steps of two seconds.
fn tick(modified: SystemTime) -> Duration {
    let is_coarse =
        modified.duration_since(SystemTime::UNIX_EPOCH).is_ok_and(|since| since.subsec_nanos() == 0);
    Duration::from_millis(if is_coarse { 2_000 } else { 20 })
}
