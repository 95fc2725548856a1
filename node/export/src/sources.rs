//! Opens the folders and databases that were given, and reads them into the index.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_catalog::seen::Seen;
use kepler_store::OpenError;
use kepler_store::offline::{DatabaseFile, Entry, OfflineDatabase, Remains};

use crate::index::Index;
use crate::merge::Merge;
use crate::report::{Line, Report};

/// Opens each path once.
pub fn open(paths: &[PathBuf]) -> Result<Vec<Remains>> {
    let mut sources: Vec<Remains> = Vec::new();
    for path in paths {
        let source = match Remains::open(path) {
            Err(OpenError::InUse(path)) => {
                bail!("a node is running on {}: stop it first, or use `kepler sync`", path.display())
            }
            opened => opened?,
        };
        ensure!(
            source.is_of_a_node(),
            "{} has neither kepler.db nor chunks/: give a data directory or a folder of CHUNK_DIRS",
            path.display()
        );
        if sources.iter().all(|known| known.path() != source.path()) {
            sources.push(source);
        }
    }
    Ok(sources)
}

/// Indexes the files of chunks and shards.
pub fn index_chunks(sources: &[Remains], index: &mut Index, report: &Report) -> Result<()> {
    for source in sources {
        report.begin_counting(source.path());
        source.visit_chunk_files(|found| match found {
            Ok((piece, path)) => {
                report.advance(1);
                index.add_file(piece, path).context("write the index")
            }
            Err(error) => {
                report.warn(&error.into());
                Ok(())
            }
        })?;
    }
    Ok(())
}

/// Indexes the versions of all databases. Returns those that could be opened, and what they have seen.
pub fn index_names(
    sources: &[Remains],
    index: &Index,
    report: &mut Report,
) -> Result<(Vec<OfflineDatabase>, Merge)> {
    let mut databases = Vec::new();
    let mut states = Vec::new();
    let mut damaged = Vec::new();
    for source in sources {
        for file in source.databases() {
            let file = match file {
                Ok(file) => file,
                Err(error) => {
                    let folder = DatabaseFile { path: source.path().to_owned(), is_set_aside: false };
                    damaged.push((folder, None, anyhow::Error::new(error)));
                    continue;
                }
            };
            report.begin_counting(&file.path);
            let database = match OfflineDatabase::open(&file.path) {
                Ok(database) => database,
                Err(error) => {
                    damaged.push((file, None, anyhow::Error::new(error)));
                    continue;
                }
            };
            let mut versions = 0;
            let mut indexed = Ok(());
            let damage = database.visit(|entry| {
                report.advance(1);
                versions +=
                    u64::from(matches!(&entry, Entry::Survivor(version) if !version.name.is_system()));
                if indexed.is_ok() {
                    indexed = index.add_entry(databases.len(), &entry);
                }
            });
            indexed.context("write the index")?;
            let path = file.path.to_string_lossy().into_owned();
            report.line(&Line::Database { path, node: database.node(), versions });
            let seen = database.seen();
            let damage = damage.or(seen.as_ref().err().cloned());
            states.push((seen.clone().unwrap_or_default(), damage.is_none()));
            damaged.extend(damage.map(|damage| (file, seen.ok(), damage.into())));
            databases.push(database);
        }
    }
    let mut known = Seen::default();
    states.iter().filter(|(_, is_whole)| *is_whole).for_each(|(seen, _)| known.union(seen));
    let has_whole = states.iter().any(|(_, is_whole)| *is_whole);
    for (DatabaseFile { path, is_set_aside }, seen, error) in damaged {
        // The node that set a database aside has rebuilt it since.
        let is_covered = has_whole && (is_set_aside || seen.is_some_and(|seen| known.is_superset(&seen)));
        let path = path.to_string_lossy().into_owned();
        let error = format!("{error:#}");
        report.line(&Line::DamagedDatabase { path, error, names_may_be_missing: !is_covered });
    }
    Ok((databases, Merge::new(states)))
}
