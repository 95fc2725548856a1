//! Renames a local folder that has the name of a shared folder.

use std::io::ErrorKind;

use anyhow::{Result, ensure};
use kepler_sync::Entry;

use crate::two_way::Config;
use crate::two_way::disk::{Disk, RuleFollower, excluded_files};

/// Gives the folder a conflict name and returns that, or removes it if it is empty. It may be repeated after a crash.
pub fn make_way(disk: &Disk<'_>, config: &Config, folder: &str) -> Result<Option<String>> {
    // Without bases, its files do not count as deleted.
    let transaction = disk.state.begin()?;
    for path in disk.state.all_in(folder)? {
        disk.state.update(&path, Entry::exclude)?;
    }
    transaction.commit()?;
    disk.hints.add(folder);
    let place = disk.place(folder)?;
    let aside = match place.folder.remove_folder(&place.name) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            let aside = format!("{}/", config.own_conflict_path(folder.trim_end_matches('/')));
            let rules = RuleFollower { filter: &config.filter, home: disk.home, hints: disk.hints };
            rules.follow_ignore_files(folder, &aside, false)?;
            let afterwards = Config { filter: config.filter.after_rename(folder, &aside)?, ..config.clone() };
            let exposes = excluded_files::by_rename(&disk.home.root, &afterwards, folder, &aside)?;
            ensure!(!exposes, "an excluded file in it would no longer be excluded");
            rules.follow_local(folder, &aside)?;
            place.move_to(&disk.place(&aside)?)?;
            disk.hints.add(&aside);
            Some(aside)
        }
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
        _ => None,
    };
    disk.sync()?;
    Ok(aside)
}
