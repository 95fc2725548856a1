//! What the folder's disk can hold. What it cannot hold is never sent as a change.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Result, bail, ensure};
use kepler_local::platform::folder::Folder;
use kepler_local::platform::{files, names};
use kepler_sync::{Content, Entry, Local};
use serde::{Deserialize, Serialize};

use super::is_listed;
use crate::two_way::state::{Home, State};

/// The key in the state, and the name of the probe's folder in `DIR/.kepler/`.
const PROBE: &str = "probe";

/// The characters that FAT, NTFS and SMB shares may refuse or replace.
const RISKY: &str = r#""*:<>?\|"#;

/// The characters that those may drop at the end of a name.
const RISKY_AT_END: &str = ". ";

/// The default is a disk that holds everything.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Abilities {
    lacks_modes: bool,
    lacks_links: bool,
    /// Whether it stores a name in the decomposed Unicode form, as HFS+ does.
    decomposes: bool,
    refused: String,
    refused_at_end: String,
}

impl Abilities {
    /// The result of the last probe.
    pub fn of(state: &State) -> Result<Self> {
        Ok(state.get(PROBE)?.unwrap_or_default())
    }

    /// Probes the disk, and stores the result. A disk that is too full for that keeps its last result.
    pub fn refresh(home: &Home, state: &State) -> Result<()> {
        let folder = home.path(PROBE);
        // A sync that was killed may have left it.
        let _ = fs::remove_dir_all(&folder);
        let probed = Self::probe(&folder);
        let _ = fs::remove_dir_all(&folder);
        probed.map_or(Ok(()), |probed| probed.store(state))
    }

    /// `local` without the mode that a disk without modes makes up.
    pub const fn mask(&self, mut local: Local) -> Local {
        if self.lacks_modes {
            local.mode = None;
        }
        local
    }

    /// Takes the entries out that this disk cannot hold, and returns their paths with the reasons. They lose their bases,
    /// so that they do not count as deleted on another disk either.
    pub fn leave_out(&self, state: &State, entries: &mut Vec<Entry>) -> Result<Vec<(String, String)>> {
        let mut unfit = Vec::new();
        for entry in std::mem::take(entries) {
            match self.check(&entry) {
                Ok(()) => entries.push(entry),
                Err(why) => {
                    state.update(&entry.path, Entry::exclude)?;
                    unfit.push((entry.path, why.to_string()));
                }
            }
        }
        Ok(unfit)
    }

    fn check(&self, entry: &Entry) -> Result<()> {
        if entry.local.is_some() || entry.remote.is_none() {
            return Ok(());
        }
        let is_link = matches!(entry.remote_content(), Some(Content::Link(_)));
        ensure!(!(is_link && self.lacks_links), "this disk cannot hold symbolic links");
        if let Some(refused) = self.refused.chars().find(|refused| entry.path.contains(*refused)) {
            bail!("this disk cannot hold a name with {refused:?}: rename it on another machine");
        }
        let mut ends = entry.path.split('/').filter_map(|name| name.chars().next_back());
        if let Some(end) = ends.find(|end| self.refused_at_end.contains(*end)) {
            bail!("this disk cannot hold a name that ends in {end:?}: rename it on another machine");
        }
        ensure!(
            !self.decomposes || unicode_normalization::is_nfd(&entry.path),
            "this disk would change the Unicode form of its name: rename it on another machine"
        );
        Ok(())
    }

    fn store(&self, state: &State) -> Result<()> {
        let transaction = state.begin()?;
        if Self::of(state)?.lacks_modes && !self.lacks_modes {
            // The folder was copied from a disk that made its modes up. A merge as in a first sync takes the stored ones.
            state.scanned("", |_| true)?.iter().try_for_each(|path| state.update(path, Entry::exclude))?;
        }
        state.set(PROBE, self)?;
        Ok(transaction.commit()?)
    }

    fn probe(path: &Path) -> io::Result<Self> {
        fs::create_dir(path)?;
        let folder = Folder::open(path)?;
        let file = fs::File::create(path.join("plain"))?;
        let keeps_mode = |mode| {
            let set = files::set_mode(&file, mode).and_then(|()| file.metadata());
            set.is_ok_and(|found| files::mode(&found) == Some(mode))
        };
        let keeps_name = |name: String| -> io::Result<bool> {
            let name = names::local(name.as_bytes())?;
            Ok(succeeds(folder.make(&name))? && is_listed(&folder, &name)?)
        };
        let refused = |risky: &str, ending: &str| -> io::Result<String> {
            let mut refused = String::new();
            for (number, character) in risky.chars().enumerate() {
                if !keeps_name(format!("{number}{character}{ending}"))? {
                    refused.push(character);
                }
            }
            Ok(refused)
        };
        Ok(Self {
            lacks_modes: !(keeps_mode(0o751) && keeps_mode(0o600)),
            lacks_links: !succeeds(folder.link(b"plain", "link".as_ref(), false))?,
            decomposes: !keeps_name("\u{e9}".to_owned())?,
            refused: refused(RISKY, "x")?,
            refused_at_end: refused(RISKY_AT_END, "")?,
        })
    }
}

/// Whether the disk has accepted a change. A full disk says nothing about that.
fn succeeds(change: io::Result<()>) -> io::Result<bool> {
    match change {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => Err(error),
        change => Ok(change.is_ok()),
    }
}

#[cfg(test)]
mod tests {
    use kepler_sync::Remote;

    use super::*;

    #[test]
    fn only_what_the_disk_would_change_is_left_out() {
        let stored = |path: &str, content| {
            let mut entry = Entry::new(path.to_owned());
            entry.remote = Some(Remote {
                content,
                mode: None,
                mtime: None,
                is_undated: false,
                version: "1".to_owned(),
                has_conflicts: false,
            });
            entry
        };
        let mut entries = Vec::from(
            ["a.b c/", "Inc./", "Inc./inner/", "12:30/", "\u{e9}/", "e\u{301}/"]
                .map(|path| stored(path, Content::Folder)),
        );
        entries.push(stored("link", Content::Link(b"a".to_vec())));
        let state = State::open(":memory:".as_ref()).unwrap();
        assert!(Abilities::default().leave_out(&state, &mut entries).unwrap().is_empty());
        let poor = Abilities {
            lacks_modes: true,
            lacks_links: true,
            decomposes: true,
            refused: RISKY.to_owned(),
            refused_at_end: RISKY_AT_END.to_owned(),
        };
        assert_eq!(poor.leave_out(&state, &mut entries).unwrap().len(), 5);
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry.path)), ["a.b c/", "e\u{301}/"]);
    }
}
