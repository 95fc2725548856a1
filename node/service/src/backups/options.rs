//! Checks the further settings of a backup.

use std::time::Duration;

use kepler_api::{BackupOptions, BackupRetention, DAY};
use kepler_base::throttle::MIN_CAP;
use kepler_records::history::Folder;

const MAX_EXCLUDES: usize = 64;

/// The options with one spelling for each folder, or what is wrong with them.
pub(super) fn checked(mut options: BackupOptions, is_append_only: bool) -> Result<BackupOptions, String> {
    if options.excludes.len() > MAX_EXCLUDES {
        return Err(format!("a backup excludes at most {MAX_EXCLUDES} folders"));
    }
    if options.bytes_per_second.is_some_and(|limit| limit < MIN_CAP) {
        return Err(format!("the bandwidth limit must be at least {MIN_CAP} bytes a second"));
    }
    if options.monthly_sample_percent() > 100 {
        return Err("the sample must be from 0 to 100 percent".to_owned());
    }
    if is_append_only && options.keep != BackupRetention::default() {
        return Err("an append-only backup is never pruned, so it takes no retention".to_owned());
    }
    options.excludes = options.excludes.iter().map(|typed| folder(typed)).collect::<Result<_, _>>()?;
    options.excludes.sort();
    options.excludes.dedup();
    Ok(options)
}

/// The time between two runs of a new backup.
pub(super) fn period(every_secs: Option<u64>) -> Duration {
    every_secs.map_or(DAY, Duration::from_secs)
}

/// Checks the time between two runs.
pub(super) fn check_period(every: Duration) -> Result<(), String> {
    if every.is_zero() || every > DAY * 366 {
        return Err("the time between two runs must be from a second to a year".to_owned());
    }
    Ok(())
}

fn folder(typed: &str) -> Result<String, String> {
    let path = typed.strip_prefix("kepler:").unwrap_or(typed).trim_start_matches('/');
    let path = path.strip_suffix("/*").or(path.strip_suffix("/**")).unwrap_or(path);
    match path.parse::<Folder>() {
        Ok(folder) if folder == Folder::ROOT => Err("a backup cannot exclude the whole store".to_owned()),
        Ok(folder) => Ok(folder.to_string()),
        Err(error) => Err(format!("cannot exclude {typed:?}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn excludes(typed: &[&str]) -> Result<Vec<String>, String> {
        let options = BackupOptions {
            excludes: typed.iter().map(ToString::to_string).collect(),
            ..BackupOptions::default()
        };
        checked(options, false).map(|options| options.excludes)
    }

    #[test]
    fn an_excluded_folder_has_one_spelling() {
        assert_eq!(excludes(&["a/b", "/a/b/", "kepler:a/b", "a/b/*", "a/b/**"]).unwrap(), ["a/b/"]);
        for refused in [&[""][..], &["/"], &["a/../b"], &["a"; MAX_EXCLUDES + 1]] {
            assert!(excludes(refused).is_err(), "{refused:?}");
        }
    }

    #[test]
    fn a_sample_is_at_most_the_whole_repository() {
        for (percent, is_valid) in [(0, true), (100, true), (101, false)] {
            let options = BackupOptions { sample_percent: Some(percent), ..BackupOptions::default() };
            assert_eq!(checked(options, true).is_ok(), is_valid, "{percent}");
        }
    }

    #[test]
    fn an_option_that_would_have_no_effect_is_refused() {
        let mut options = BackupOptions::default();
        options.keep.yearly = 1;
        assert!(checked(options.clone(), false).is_ok() && checked(options.clone(), true).is_err());
        options.bytes_per_second = Some(MIN_CAP - 1);
        assert!(checked(options, false).is_err());
    }
}
