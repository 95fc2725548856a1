//! `kepler-node export`: copies all files out of the disks of stopped nodes, without a cluster, a key or a network.
//!
//! | module | job |
//! | --- | --- |
//! | `sources` | opens the folders and databases, and reads them into the index |
//! | `index` | a temporary database of all versions and chunk files, which keeps memory bounded |
//! | `merge` | decides which versions of a name are current |
//! | `chunks` | finds a chunk or decodes it from shards, and verifies it |
//! | `content` | walks a file's manifest and writes its bytes |
//! | `tree` | creates files, folders and links below the target, and nowhere else |
//! | `earlier` | recognizes the target of an earlier export, and the files that it wrote |
//! | `selection` | the folders that `--folder` names |
//! | `run` | takes each name through these steps |
//! | `report` | the progress bar, and the output as text or JSON |
//!
//! Invariants: the sources are only read. Every byte that is written was verified against the file's CID. A file with holes
//! never gets its own name.
//!
//! This crate is internal to KeplerFS: any release may change it.

mod chunks;
mod content;
mod earlier;
mod index;
mod merge;
mod report;
mod run;
mod selection;
mod sources;
mod tree;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use self::report::Report;
use self::selection::Selection;

/// Copy all files out of the disks of stopped nodes.
///
/// Give all data directories and chunk disks that are left, of any members. They may be mounted read-only, and are never
/// changed. Files get their names, times and modes, and are verified against their CIDs. History is not exported.
///
/// A file with missing parts is saved as NAME.incomplete, with zeros in their place, and the exit code is 1.
///
/// To resume an export, repeat it. The files that are already there are verified and kept.
#[derive(Parser, Debug)]
#[command(name = "export", bin_name = "kepler-node export", max_term_width = 100)]
#[command(after_help = "Example:
  kepler-node export /mnt/attic/kepler /mnt/pi/kepler /mnt/pi-disk2 --to /srv/rescued")]
struct Arguments {
    /// Data directories, folders of CHUNK_DIRS, or copies of kepler.db.
    #[arg(value_name = "DIR", required = true)]
    sources: Vec<PathBuf>,
    /// The folder for the files. It must be new, empty, or that of an earlier export.
    #[arg(long, value_name = "OUT")]
    to: PathBuf,
    /// Export only this folder of the store, as OUT/FOLDER. May be repeated.
    #[arg(long, value_name = "FOLDER", conflicts_with = "unnamed")]
    folder: Vec<String>,
    /// Also save the chunks that no exported file uses, as kepler-unnamed/CID. A file of 64 KiB to 4 MiB is one such
    /// chunk, so this finds it without any database.
    #[arg(long)]
    unnamed: bool,
    /// Print one JSON document per line.
    #[arg(long)]
    json: bool,
}

/// Runs the command; the first argument is its name. Exits with 1 if anything may be missing, and with 2 for invalid usage.
pub fn main(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let arguments = Arguments::parse_from(arguments);
    let mut report = Report::new(arguments.json);
    let selection = Selection::new(&arguments.folder);
    let is_complete =
        match run::export(&arguments.sources, &arguments.to, selection, arguments.unnamed, &mut report) {
            Ok(()) => report.finish(),
            Err(error) => {
                report.fail(&error);
                false
            }
        };
    if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
