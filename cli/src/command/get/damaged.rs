//! `kepler get --salvage`: saves what is left of a damaged file.
//!
//! A file with holes never gets the name of the whole one and replaces nothing. Otherwise it could overwrite the last good
//! copy, or a later `sync` could upload it as a repair.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kepler_protocol::holes::Holes;
use kepler_protocol::name::Name;
use kepler_terminal::output::size;
use kepler_transfer::download::lacks_chunk;
use kepler_transfer::stage::StagedDownload;
use serde::Serialize;

/// The bytes of a file name that leave room for the suffix.
const MAX_BASE: usize = 235;

/// How many earlier results of one file may lie in a folder.
const MAX_RESULTS: u32 = 1_000;

/// A file that was saved with holes.
#[derive(Serialize)]
#[serde(tag = "type", rename = "incomplete")]
pub struct Incomplete {
    pub name: Name,
    pub size: u64,
    pub file: PathBuf,
    #[serde(flatten)]
    pub holes: Holes,
}

impl Incomplete {
    pub fn describe(&self) -> String {
        format!(
            "{} is incomplete: {}; saved as {}",
            self.name,
            describe_holes(&self.holes),
            self.file.display()
        )
    }
}

/// What a file lacks, for people.
pub fn describe_holes(holes: &Holes) -> String {
    format!("{} missing, at bytes {}", size(holes.missing), holes.ranges())
}

/// Names the option in the error of a damaged file.
pub fn advise(error: anyhow::Error) -> anyhow::Error {
    match lacks_chunk(&error) {
        true => error
            .context("a part is unavailable (if it is lost for good, `kepler get --salvage` saves the rest)"),
        false => error,
    }
}

/// Gives a file with holes the first free name of `TARGET.incomplete`, `TARGET.2.incomplete` and so on.
pub fn publish(fetched: &StagedDownload<'_>, target: &Path) -> Result<PathBuf> {
    let base = target.file_name().unwrap_or_default().to_string_lossy();
    let base = &base[..base.floor_char_boundary(MAX_BASE)];
    for number in 1..=MAX_RESULTS {
        let name =
            if number == 1 { format!("{base}.incomplete") } else { format!("{base}.{number}.incomplete") };
        match fetched.publish(OsStr::new(&name), false) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            named => {
                return named
                    .map(|()| target.with_file_name(&name))
                    .with_context(|| format!("rename to {name}"));
            }
        }
    }
    anyhow::bail!("{base}.incomplete and its numbered successors exist: remove some")
}
