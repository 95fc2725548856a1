//! Takes each name from the index to the target.

use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_store::offline::Remains;
use kepler_types::file_meta::FileMeta;
use kepler_types::holes::Holes;
use kepler_types::version::{Content, Version};

use crate::chunks::Chunks;
use crate::index::Index;
use crate::merge::Merge;
use crate::report::{Line, Report};
use crate::selection::Selection;
use crate::tree::{Metadata, Tree, labelled};
use crate::{content, sources};

/// The folder for chunks without a name.
const UNNAMED: &str = "kepler-unnamed";

/// Exports the selected files. A file that fails is reported; an error means that the export could not go on.
pub fn export(
    paths: &[PathBuf],
    to: &Path,
    mut selection: Selection,
    unnamed: bool,
    report: &mut Report,
) -> Result<()> {
    let sources = sources::open(paths)?;
    let mut tree = Tree::create(to, sources.iter().map(Remains::path))?;
    let mut index = Index::create(&tree.index_path()).context("create the index")?;
    let (databases, merge) = sources::index_names(&sources, &index, report)?;
    ensure!(
        unnamed || !databases.is_empty(),
        "no readable database was found, so no names are known: add a data directory or a chunk disk with \
         database-copies/, or save the chunks without names with --unnamed"
    );
    report.total.names_may_be_missing |= databases.is_empty();
    let mut bytes = 0_u64;
    index.visit_names(|candidates| {
        for Version { name, content, .. } in merge.current(candidates) {
            if let Some(content) = content
                && selection.contains(&name)
            {
                selection.note(&name);
                bytes = bytes.saturating_add(content.size);
            }
        }
        Ok(())
    })?;
    if let Some(folder) = selection.missing() {
        bail!("the databases list no folder {folder}: give its path in the store, such as photos/2024");
    }
    sources::index_chunks(&sources, &mut index, report)?;
    report.begin_writing(bytes);
    let chunks = Chunks { index: &index, databases: &databases };
    let mut writer = Writer { tree: &mut tree, chunks, merge: &merge, report, folders: Vec::new() };
    index.visit_names(|mut candidates| {
        candidates.retain(|candidate| selection.contains(&candidate.version.name));
        writer.write_name(&merge.current(candidates))
    })?;
    writer.leave_folders("")?;
    if selection.is_everything() {
        writer.write_unused(unnamed)?;
    }
    drop(index);
    tree.finish().with_context(|| format!("write {}", to.display()))
}

struct Writer<'a> {
    tree: &'a mut Tree,
    chunks: Chunks<'a>,
    merge: &'a Merge,
    report: &'a mut Report,
    /// The folders around the current name that get a time and a mode once their contents are written, the innermost last.
    folders: Vec<(String, Metadata)>,
}

impl Writer<'_> {
    /// Writes the current versions of one name, the head first.
    fn write_name(&mut self, versions: &[Version]) -> Result<()> {
        for (rank, version) in versions.iter().enumerate() {
            let name = version.name.as_str();
            self.leave_folders(name)?;
            let written = match (&version.content, &version.moved) {
                _ if version.is_duplicate_of(&versions[0]) => Ok(()),
                (Some(content), _) => self.write_version(version, content, rank == 0),
                (None, Some(moved)) if !self.merge.is_seen(&moved.dot) => {
                    Err(anyhow::anyhow!("it was moved to {}, which none of the databases lists", moved.name))
                }
                (None, _) => Ok(()),
            };
            self.report_failure(name, written)?;
        }
        Ok(())
    }

    fn write_version(&mut self, version: &Version, content: &Content, is_head: bool) -> Result<()> {
        let name = version.name.as_str();
        let metadata = Metadata::of(version);
        let mut path = name.to_owned();
        if version.name.is_folder() {
            if is_head {
                self.tree.enter(name).context("create the folder")?;
                self.folders.push((path.clone(), metadata));
            }
            if content.size == 0 {
                return Ok(());
            }
            // S3 can store bytes under a key that ends in a slash.
            path += "(data)";
        }
        if !is_head {
            path = labelled(&path, &format!("conflict {}", version.dot));
        }
        let holes = if let Some(target) = FileMeta::of_version(version).link() {
            self.tree.begin_link(target, metadata).context("create the link")?;
            Holes::default()
        } else if let Some(path) = self.find_exported(&path, content) {
            self.report.advance(content.size);
            self.report.total.already_there += 1;
            self.report.line(&Line::File {
                name: name.to_owned(),
                path,
                size: content.size,
                cid: content.root,
            });
            return Ok(());
        } else {
            let file = self.tree.begin_file().context("create the file")?;
            let holes = content::write(content, &file, &self.chunks, self.report)?;
            metadata.apply(&file).context("set its time and mode")?;
            holes
        };
        let name = name.to_owned();
        let size = content.size;
        let line = if holes.missing == 0 {
            Line::File { name, path: self.tree.publish(&path)?, size, cid: content.root }
        } else {
            let path = (holes.missing < size).then(|| self.tree.publish(&format!("{path}.incomplete")));
            Line::Incomplete { name, path: path.transpose()?, size, holes }
        };
        self.report.line(&line);
        Ok(())
    }

    /// Where an earlier export has saved this content. A file that cannot be compared is exported again.
    fn find_exported(&mut self, path: &str, content: &Content) -> Option<String> {
        self.tree.find(path, |file| {
            content::is_in(content, file, &self.chunks, self.report).unwrap_or_else(|error| {
                self.report.warn(&error.context(format!("verify the exported {path}")));
                false
            })
        })
    }

    /// Finishes the folders that `next` is not in. Names are sorted, so no later one is in them either.
    fn leave_folders(&mut self, next: &str) -> Result<()> {
        while let Some((name, metadata)) = self.folders.pop_if(|(name, _)| !next.starts_with(name.as_str())) {
            let applied = self.tree.enter(&name).and_then(|(_, folder)| metadata.apply(folder));
            self.report_failure(&name, applied.context("set its time and mode"))?;
        }
        Ok(())
    }

    /// Counts the chunks that no exported file has used, or saves them.
    fn write_unused(&mut self, save: bool) -> Result<()> {
        let mut last = None;
        while let Some(id) = self.chunks.index.unused_after(last)? {
            last = Some(id);
            if !save {
                self.report.total.unused += 1;
            } else if let Some(chunk) = self.chunks.read(id, self.report)? {
                let name = format!("{UNNAMED}/{id}");
                let written = self.tree.begin_file().and_then(|mut file| file.write_all(chunk.bytes()));
                written.and_then(|()| self.tree.publish(&name)).with_context(|| format!("write {name}"))?;
                self.report.total.unnamed += 1;
            }
        }
        Ok(())
    }

    /// A target that is full, or an index that fails, ends the export. Other failures concern one name.
    fn report_failure(&mut self, name: &str, result: Result<()>) -> Result<()> {
        let Err(error) = result else { return Ok(()) };
        let is_full =
            |cause: &io::Error| matches!(cause.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        if error.downcast_ref().is_some_and(is_full) {
            bail!("export {name}: {error:#}; make room, and repeat the command to resume");
        }
        if error.is::<rusqlite::Error>() {
            return Err(error.context(format!("export {name}")));
        }
        self.report.line(&Line::Failed { name: name.to_owned(), error: format!("{error:#}") });
        Ok(())
    }
}
