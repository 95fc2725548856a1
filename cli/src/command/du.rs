//! `kepler du`: bytes and files by folder, without keeping names: they come sorted, so a folder is over when another begins.

use std::collections::BTreeMap;
use std::pin::pin;

use anyhow::Result;
use futures::TryStreamExt as _;
use kepler_protocol::api::endpoint::ListFolderSizes;
use kepler_protocol::api::{FolderSize, FolderSizes, FolderUsage};
use kepler_requests::given::{in_folder, no_such};
use kepler_requests::{Client, ErrorExt as _, paged};
use kepler_terminal::output::{Output, literal, size};
use serde::Serialize;

use super::folders::is_granted;
use super::history::policy;

/// The names on a page of a listing that stands in for sums.
const PAGE: u16 = 1000;

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    live: &'a FolderSize,
    #[serde(skip_serializing_if = "Option::is_none")]
    history_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history_versions: Option<u64>,
}

/// Folders whose names are still coming, the outermost first.
struct Open {
    depth: usize,
    folders: Vec<FolderSize>,
}

impl Open {
    /// Within `root`, folders down to `depth` below it have sums of their own.
    fn new(root: &str, depth: usize) -> Self {
        Self { depth, folders: vec![FolderSize { folder: root.to_owned(), ..FolderSize::default() }] }
    }

    /// Counts the next names, and returns the folders that are over.
    fn add(&mut self, next: &FolderSize) -> Vec<FolderSize> {
        let name = &next.folder;
        let mut over = Vec::new();
        while self.folders.len() > 1
            && self.folders.last().is_some_and(|last| !name.starts_with(&last.folder))
        {
            over.extend(self.close());
        }
        while let Some(last) = self.folders.last().filter(|_| self.folders.len() <= self.depth) {
            let Some(length) = name[last.folder.len()..].find('/') else { break };
            let folder = name[..=last.folder.len() + length].to_owned();
            self.folders.push(FolderSize { folder, ..FolderSize::default() });
        }
        if let Some(last) = self.folders.last_mut() {
            last.bytes += next.bytes;
            last.files += next.files;
        }
        over
    }

    /// Ends the innermost folder: what it holds, the one around it holds too.
    fn close(&mut self) -> Option<FolderSize> {
        let last = self.folders.pop()?;
        if let Some(outer) = self.folders.last_mut() {
            outer.bytes += last.bytes;
            outer.files += last.files;
        }
        Some(last)
    }
}

/// Prints how much there is in a folder, and in those in it down to `depth`.
///
/// Scripts rely on the lines and the exit code, so history changes neither unless `with_history` is set.
///
/// # Errors
/// There is no such folder; or as [`Client::pages`].
pub async fn run(
    client: &Client,
    output: &Output,
    folder: &str,
    depth: usize,
    with_history: bool,
) -> Result<()> {
    let prefix = in_folder(folder);
    let folders = match policy::usage(client, &prefix, depth).await {
        Err(error) if !with_history => {
            // Share links may not see history.
            if !matches!(error.status(), Some(401 | 403 | 404)) {
                output.note(&format!("history is not shown: {error}"));
            }
            Vec::new()
        }
        folders => folders?,
    };
    let folders = folders.into_iter().filter(|usage| usage.versions > 0);
    let history: BTreeMap<_, _> = folders.map(|usage| (in_folder(&usage.folder), usage)).collect();
    let history_bytes = history.get(&prefix).map_or(0, |usage| usage.bytes);
    let mut found = prefix.is_empty() || with_history && !history.is_empty();
    let mut printer = Printer { output, history, with_history };
    let mut open = Open::new(&prefix, depth);
    let mut pages = pin!(paged(|after| sizes(client, &prefix, depth, after)));
    while let Some(page) = pages.try_next().await? {
        for next in page.folders.iter().filter(|next| next.folder.starts_with(&prefix)) {
            found = true;
            open.add(next).iter().try_for_each(|usage| printer.print(usage))?;
        }
    }
    found = found || is_granted(client, folder).await?;
    while found && let Some(usage) = open.close() {
        printer.print(&usage)?;
    }
    if history_bytes > 0 && !with_history {
        output
            .note(&format!("earlier versions and deleted files take {}: see --history", size(history_bytes)));
    }
    if found { Ok(()) } else { Err(no_such(folder)) }
}

/// A page of sums. If the key may not ask for them, a page of its names stands in. Both have the same cursors.
async fn sizes(client: &Client, prefix: &str, depth: usize, after: Option<String>) -> Result<FolderSizes> {
    let request =
        ListFolderSizes { folder: Some(prefix.to_owned()), depth: Some(depth), after: after.clone() };
    match client.call(request).send().await {
        // An invalid name is left to the listing too, which finds no such folder.
        Err(error) if matches!(error.status(), Some(400 | 401 | 403 | 404)) => {}
        page => return page,
    }
    let (page, _) = client.page(prefix, None, after.as_deref(), PAGE).await?;
    let folders = page.files.iter().map(|file| single(file.name.as_str(), file.size)).collect();
    Ok(FolderSizes { folders, next: page.next })
}

/// The sum of one name. A folder's marker is no file.
fn single(name: &str, bytes: u64) -> FolderSize {
    let folder = &name[..name.rfind('/').map_or(0, |at| at + 1)];
    FolderSize { folder: folder.to_owned(), bytes, files: u64::from(folder != name) }
}

/// Prints folders together with their history.
struct Printer<'a> {
    output: &'a Output,
    /// The folders with history that are not printed yet.
    history: BTreeMap<String, FolderUsage>,
    with_history: bool,
}

impl Printer<'_> {
    /// Prints a folder. With `--history`, its subfolders that hold nothing but history come first.
    fn print(&mut self, live: &FolderSize) -> Result<()> {
        let own = self.history.remove(&live.folder);
        while self.with_history
            && let Some((folder, _)) = self.history.range(live.folder.clone()..).next()
            && folder.starts_with(&live.folder)
        {
            let deleted = FolderSize { folder: folder.clone(), ..FolderSize::default() };
            self.print(&deleted)?;
        }
        let (history_bytes, history_versions) = own.map(|usage| (usage.bytes, usage.versions)).unzip();
        self.output.print(&Line { live, history_bytes, history_versions }, |_| {
            let folder = literal(if live.folder.is_empty() { "(all)" } else { &live.folder });
            let history = history_bytes.filter(|_| self.with_history);
            let history =
                history.map(|bytes| format!("  (+ {} of history)", size(bytes))).unwrap_or_default();
            format!("{:>10} {:>10}  {folder}{history}", size(live.bytes), live.files)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(root: &str, depth: usize, names: &[(&str, u64)]) -> Vec<(String, u64, u64)> {
        let mut open = Open::new(root, depth);
        let mut over: Vec<FolderSize> =
            names.iter().flat_map(|(name, bytes)| open.add(&single(name, *bytes))).collect();
        over.extend(std::iter::from_fn(|| open.close()));
        over.into_iter().map(|usage| (usage.folder, usage.bytes, usage.files)).collect()
    }

    #[test]
    fn each_folder_holds_what_its_folders_hold() {
        let names = [("a/b/c", 1), ("a/b/d/e", 2), ("a/b.txt", 4), ("a/d/", 0), ("a/d/x", 8), ("f", 16)];
        let all = |text: &str, bytes, files| (text.to_owned(), bytes, files);
        assert_eq!(usage("", 0, &names), [all("", 31, 5)]);
        assert_eq!(usage("", 1, &names), [all("a/", 15, 4), all("", 31, 5)]);
        assert_eq!(
            usage("", 2, &names),
            [all("a/b/", 3, 2), all("a/d/", 8, 1), all("a/", 15, 4), all("", 31, 5)]
        );
        assert_eq!(usage("a/", 1, &names[..5]), [all("a/b/", 3, 2), all("a/d/", 8, 1), all("a/", 15, 4)]);
        assert_eq!(usage("", 3, &[]), [all("", 0, 0)]);
    }
}
