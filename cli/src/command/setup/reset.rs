//! `kepler reset`: removes this machine's node, with its data and secrets.
//!
//! It removes only names that a node creates, since a folder that was set up by hand may hold other files. The settings go
//! last, so an interrupted reset can be repeated.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kepler_protocol::api::LEFT_FILE;
use kepler_protocol::typed;
use kepler_requests::Failure;
use kepler_requests::login::{self, Login, LoginOptions};
use kepler_setup::service::holds_node;
use kepler_setup::settings::Settings;
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::Output;
use serde::Serialize;

use super::{existing, local_login};
use crate::args::Reset;

/// The file that shows a folder of `CHUNK_DIRS` to be in use.
const DISK_MARKER: &str = "kepler-disk.json";

/// What a node creates in its folders, beside the side files of the database. `adopted/` stays, since it may hold files
/// that the cluster does not know.
const NODE_FILES: [&str; 17] = [
    "chunks",
    "packs",
    "sealed-packs",
    "quarantine",
    "database-copies",
    "database-stamp",
    "thumbnail-cache",
    "kepler.db",
    "identity.key",
    "accepted-keys",
    "lock-out",
    "addresses.json",
    "disks.json",
    "ballast",
    "cluster",
    "losses",
    "lock",
];

/// What stays beside `adopted/`, because the lost member's chunks and database copies may still be in it.
const INHERITED: [&str; 4] = ["chunks", "sealed-packs", "quarantine", "database-copies"];

/// Settings that name files with secrets. The administrator made those, and other programs may use them.
const SECRET_FILES: [&str; 3] = ["CLUSTER_KEY_FILE", "API_TOKEN_FILE", "TLS_KEY_FILE"];

#[derive(Serialize)]
struct Report {
    had_left: bool,
    /// The folders that were cleared, and the files that were removed.
    removed: Vec<PathBuf>,
    /// What may still hold data or secrets.
    kept: Vec<PathBuf>,
}

/// Removes the node. Without `--force` it must have left its cluster, so that its data is on other members.
pub async fn run(output: &Output, Reset { force, scope }: Reset) -> Result<()> {
    let (service, settings) = existing(scope)?;
    let data_dir = service.data_dir(&settings);
    let had_left = service.has_left(&settings);
    let (disks, absent): (Vec<_>, Vec<_>) =
        chunk_dirs(&settings)?.into_iter().partition(|folder| folder.join(DISK_MARKER).exists());
    if !force {
        refuse_unless_safe(had_left, &absent)?;
        if is_interactive(output.is_json()) {
            require_yes(&format!("remove the node's data in {} and its secrets?", data_dir.display()))
                .await?;
        }
    }
    service.stop()?;
    service.disable()?;
    let secret_files = SECRET_FILES.iter().filter_map(|name| settings.get(name)).map(PathBuf::from);
    let mut report = Report { had_left, removed: Vec::new(), kept: secret_files.chain(absent).collect() };
    let (foreign, disks): (Vec<_>, Vec<_>) =
        disks.into_iter().partition(|disk| is_foreign(disk, settings.get("NODE_ID").as_deref()));
    report.kept.extend(foreign);
    let has_data = had_left || holds_node(&data_dir);
    if !has_data {
        output.note(&format!(
            "warning: {} holds no node: if its disk is not mounted, the data stays there",
            data_dir.display()
        ));
        report.kept.push(data_dir.clone());
    }
    let bar = output.counter("folders");
    for (folder, last) in
        disks.into_iter().map(|disk| (disk, DISK_MARKER)).chain(has_data.then_some((data_dir, LEFT_FILE)))
    {
        bar.set_message(format!("clearing {}", folder.display()));
        report.kept.extend(clear(&folder, last).with_context(|| format!("clear {}", folder.display()))?);
        report.removed.push(folder);
        bar.inc(1);
    }
    bar.finish_and_clear();
    for file in own_login(&settings).into_iter().chain([service.settings_file()]) {
        fs::remove_file(&file).with_context(|| format!("remove {}", file.display()))?;
        report.removed.push(file);
    }
    output.print(&report, describe)
}

fn chunk_dirs(settings: &Settings) -> Result<Vec<PathBuf>> {
    let Some(text) = settings.get("CHUNK_DIRS") else { return Ok(Vec::new()) };
    let home = std::env::var_os("HOME").map(PathBuf::from);
    typed::folders(&text, home.as_deref())
        .map_err(|(entry, why)| Failure::Usage(format!("CHUNK_DIRS: {entry} {why}")).into())
}

/// Whether a disk belongs to another node than `node`, or still has that node's database in its place. Nobody has handed
/// its data off.
fn is_foreign(disk: &Path, node: Option<&str>) -> bool {
    let marker = fs::read(disk.join(DISK_MARKER)).unwrap_or_default();
    let marker: serde_json::Value = serde_json::from_slice(&marker).unwrap_or_default();
    node.is_some_and(|node| marker["node"] != node) || disk.join("adopted/INCOMPLETE").exists()
}

fn refuse_unless_safe(had_left: bool, absent: &[PathBuf]) -> Result<(), Failure> {
    let why = match absent.first() {
        _ if !had_left => {
            "this machine has not left its cluster, and may hold the only copy of files: run `kepler cluster \
                           leave` first, or add --force to destroy them"
                .to_owned()
        }
        Some(folder) => format!(
            "the disk at {} is not mounted: mount it, or add --force to leave its data there",
            folder.display()
        ),
        None => return Ok(()),
    };
    Err(Failure::Exists(format!("{why}. Nothing was changed")))
}

/// Removes the node's files from a folder, `last` at the end. Returns what else is there.
fn clear(folder: &Path, last: &str) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let mut others = Vec::new();
    let is_adopted = entries.iter().any(|entry| entry.file_name() == "adopted");
    let is_own = |name: &str| is_node_file(name) && !(is_adopted && INHERITED.contains(&name));
    for entry in entries.iter().filter(|entry| entry.file_name() != last && entry.file_name() != "lost+found")
    {
        match (is_own(&entry.file_name().to_string_lossy()), entry.file_type()?.is_dir()) {
            (true, true) => fs::remove_dir_all(entry.path())?,
            (true, false) => fs::remove_file(entry.path())?,
            (false, _) => others.push(entry.path()),
        }
    }
    entries
        .iter()
        .filter(|entry| entry.file_name() == last)
        .try_for_each(|entry| fs::remove_file(entry.path()))?;
    Ok(others)
}

fn is_node_file(name: &str) -> bool {
    NODE_FILES.contains(&name.strip_suffix(".tmp").unwrap_or(name))
        || ["kepler.db-", "kepler.db."].iter().any(|prefix| name.starts_with(prefix))
}

/// The saved login, if it holds the cluster's API token.
fn own_login(settings: &Settings) -> Option<PathBuf> {
    let path = login::path().ok()?;
    let token = local_login(settings, LoginOptions::default()).ok()?.token?;
    (Login::load(&path).ok()??.token == Some(token)).then_some(path)
}

fn describe(report: &Report) -> String {
    let mut lines = vec!["Removed this machine's node.\n".to_owned()];
    lines.extend(report.removed.iter().map(|path| format!("  removed  {}", path.display())));
    lines.extend(report.kept.iter().map(|path| format!("  kept     {}", path.display())));
    lines.push(String::new());
    if !report.had_left {
        lines.push(
            "If its cluster lives on, run `kepler cluster forget` with this node's name on a member."
                .to_owned(),
        );
    }
    lines.push(
        "Removed files can be recovered from a disk, and other users here may have saved logins. If this machine or its\n\
         disks go to someone else, rotate the cluster key and the API token, and reset the keys: see docs/guide/THEFT.md\n\
         (in the web UI: /settings/guide/theft)."
            .to_owned(),
    );
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_foreign_until_its_adoption_is_complete() {
        let disk = tempfile::tempdir().unwrap();
        let foreign_to = |node| is_foreign(disk.path(), Some(node));
        fs::write(disk.path().join(DISK_MARKER), r#"{"node": "attic"}"#).unwrap();
        assert_eq!(["attic", "flat"].map(foreign_to), [false, true]);
        fs::create_dir(disk.path().join("adopted")).unwrap();
        fs::write(disk.path().join("adopted/INCOMPLETE"), "").unwrap();
        assert!(foreign_to("attic"));
    }

    #[test]
    fn an_adopted_disk_keeps_what_the_lost_member_wrote() {
        let disk = tempfile::tempdir().unwrap();
        let folders = ["adopted", "chunks", "database-copies", "packs"].map(|name| disk.path().join(name));
        folders.iter().try_for_each(fs::create_dir).unwrap();
        let mut kept = clear(disk.path(), DISK_MARKER).unwrap();
        kept.sort();
        assert_eq!(kept, folders[..3]);
        fs::remove_dir(&folders[0]).unwrap();
        clear(disk.path(), DISK_MARKER).unwrap();
        assert!(!folders.iter().any(|folder| folder.exists()));
    }
}
