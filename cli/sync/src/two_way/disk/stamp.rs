//! Stamps: the metadata by which a local file is known to be unchanged without reading it.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use kepler_local::item::{Item, Time};
use kepler_local::platform::files;
use kepler_sync::{Content, Local};
use kepler_transfer::upload::snapshot::RECENT_SECS;

use crate::change_time;

/// Size and modification time, then a slash and what a rename or `chmod` changes. A folder has only its mode and its id.
/// A file without a change time gets a new stamp each week.
pub fn of(place: &Path, found: &Metadata) -> String {
    let mode = files::mode(found).unwrap_or_default();
    if found.is_dir() {
        return format!("/{mode:o} {}", files::folder_id(found).unwrap_or_default());
    }
    let stamp = format!(
        "{}/{mode:o} {}",
        size_and_time(found),
        files::change_token(place, found).unwrap_or_default()
    );
    if change_time::is_missing(place, found) {
        format!("{stamp} week {}", change_time::week())
    } else {
        stamp
    }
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

/// The inodes of some files, with their birth times where the disk has those.
#[derive(Default)]
pub struct Inodes(BTreeMap<u64, Option<SystemTime>>);

impl Inodes {
    pub fn add(&mut self, stamp: &str, born: Option<SystemTime>) {
        self.0.extend(inode_and_change_time(stamp).map(|(inode, _)| (inode, born)));
    }

    /// Whether one of them may be the file that once had `stamp`. A file that was born later has only reused its inode.
    pub fn has_file_of(&self, stamp: &str) -> bool {
        let Some((inode, changed_at)) = inode_and_change_time(stamp) else { return false };
        self.0.get(&inode).is_some_and(|born| born.is_none_or(|born| born <= changed_at))
    }
}

/// The [`files::identity`] in a file's stamp, on a system that has one.
fn inode_and_change_time(stamp: &str) -> Option<(u64, SystemTime)> {
    let (_, after_slash) = stamp.split_once('/')?;
    let mut fields = after_slash.split([' ', '.']).skip(1);
    let inode = fields.next()?.parse().ok()?;
    let seconds = Duration::from_secs(fields.next()?.parse().ok()?);
    let nanos = Duration::from_nanos(fields.next()?.parse().ok()?);
    Some((inode, SystemTime::UNIX_EPOCH.checked_add(seconds)?.checked_add(nanos)?))
}
