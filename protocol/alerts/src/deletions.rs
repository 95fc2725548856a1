//! Which mass deletions wait to be announced, and their words.
//!
//! A deletion is an event like a join. As a problem, it would be called resolved when its files expire.

use std::time::Duration;

use kepler_api::{AffectedFolder, DAY, MassDeletion, shell_word};
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::wording::one_line;

use crate::records::{Notice, count_files};

/// How long the notice of a deletion is kept: longer than the deletion is listed.
pub const REMEMBERED_FOR: Duration = Duration::from_secs(32 * DAY.as_secs());

const MAX_NAMED_FOLDERS: usize = 3;

/// The most bytes of a person with a device, and of a folder.
const MAX_AUTHOR: usize = 160;
const MAX_FOLDER: usize = 100;

/// The listed deletions that the receiver does not know of.
#[derive(Debug, Default)]
pub struct PendingDeletions {
    listed: Vec<MassDeletion>,
    /// Since when one of them is unannounced.
    waiting_since: Option<Instant>,
}

impl PendingDeletions {
    pub fn set_listed(&mut self, listed: &[MassDeletion]) {
        listed.clone_into(&mut self.listed);
    }

    /// The oldest deletion without a notice, and how long this node has waited for one.
    pub fn next(
        &mut self,
        now: Instant,
        wall: UnixMillis,
        notices: &[&Notice],
    ) -> Option<(&MassDeletion, Duration)> {
        let is_announced =
            |deletion: &MassDeletion| notices.iter().any(|notice| notice.covers(deletion, wall));
        let pending = self.listed.iter().filter(|deletion| !is_announced(deletion));
        let Some(oldest) = pending.min_by_key(|deletion| deletion.began_at) else {
            self.waiting_since = None;
            return None;
        };
        Some((oldest, now.since(*self.waiting_since.get_or_insert(now))))
    }
}

/// The first line, such as `anna (laptop) deleted 1,200 files in photos/`. It names only top-level folders.
pub fn headline(deletion: &MassDeletion) -> String {
    let folders = &deletion.folders;
    let verb = match (folders.iter().any(|it| it.has_deleted), folders.iter().any(|it| it.has_overwritten)) {
        (true, true) => "deleted or overwrote",
        (false, true) => "overwrote",
        (_, false) => "deleted",
    };
    let named = folders.iter().take(MAX_NAMED_FOLDERS);
    let mut places =
        named.map(|folder| one_line(top_level(folder), MAX_FOLDER)).collect::<Vec<_>>().join(", ");
    if folders.len() > MAX_NAMED_FOLDERS {
        places += " and elsewhere";
    }
    let files = with_separators(count_files(deletion));
    format!("{} {verb} {files} files in {places}", one_line(&deletion.author, MAX_AUTHOR))
}

/// How to stop and undo the deletion, and how to mute its key.
pub fn advice(deletion: &MassDeletion) -> String {
    let earliest =
        |time: fn(&AffectedFolder) -> UnixMillis| deletion.folders.iter().map(time).min().unwrap_or_default();
    let until = earliest(|folder| folder.undo_until).to_seconds_string();
    let until = until.get(..16).unwrap_or(&until).replace('T', " ");
    let folder = match &deletion.folders[..] {
        [only] if top_level(only).len() <= MAX_FOLDER && !only.folder.starts_with('-') => {
            shell_word(top_level(only))
        }
        _ => "FOLDER".to_owned(),
    };
    let key = &deletion.key;
    let revoke = match key.key() {
        Some(id) => format!("If this was not meant, first revoke the key: `kepler key revoke {id}`.\n"),
        None => String::new(),
    };
    format!(
        "{revoke}You can undo this until {until} UTC. Preview the restore on Overview in the web UI, or with \
         `kepler restore -r {folder} --at {} --by {key} --dry-run`.\n\
         If this is a backup program, mute its key: `kepler alert mute {key}`.",
        earliest(|folder| folder.restore_to),
    )
}

fn top_level(folder: &AffectedFolder) -> &str {
    folder.folder.split_inclusive('/').next().unwrap_or_default()
}

fn with_separators(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", with_separators(number / 1_000), number % 1_000),
    }
}
