//! `kepler find`: names by what is known of them, as the listing comes.

use std::pin::pin;
use std::time::SystemTime;

use anyhow::Result;
use futures::TryStreamExt as _;
use kepler_protocol::api::FileEntry;
use kepler_requests::Client;
use kepler_requests::given::{in_folder, no_such};
use kepler_terminal::output::{Output, literal};

use super::folders::is_granted;
use crate::args::Find;

/// Prints the names in a folder that are as `find` asks.
///
/// # Errors
/// There is no such folder; or as [`Client::pages`].
pub async fn run(client: &Client, output: &Output, find: Find) -> Result<()> {
    let folder = find.prefix.as_deref().unwrap_or_default();
    let prefix = in_folder(folder);
    let mut names = pin!(client.files(&prefix));
    let mut found = prefix.is_empty();
    while let Some(file) = names.try_next().await? {
        found = true;
        if wanted(&find, &file) {
            output.print(&file, |file| literal(&file.name))?;
        }
    }
    if found || is_granted(client, folder).await? { Ok(()) } else { Err(no_such(folder)) }
}

fn wanted(find: &Find, file: &FileEntry) -> bool {
    let name = file.name.as_str().trim_end_matches('/');
    let name = name.rsplit('/').next().unwrap_or(name);
    find.name.as_ref().is_none_or(|glob| glob.matches(name))
        && find.larger.is_none_or(|size| file.size > size.as_u64())
        && find.smaller.is_none_or(|size| file.size < size.as_u64())
        && find.newer.is_none_or(|time| SystemTime::from(file.created_at) > time)
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use kepler_protocol::attributes::Attributes;
    use kepler_protocol::chunk::{ChunkId, Codec};

    use super::*;
    use crate::args::{Args, Command};

    #[test]
    fn names_are_found_by_pattern_size_and_time() {
        let file = FileEntry {
            name: "photos/2026/a.jpg".parse().expect("a name"),
            cid: ChunkId::of(Codec::Raw, b""),
            size: 2_000_000,
            content_type: None,
            created_at: "2026-03-01T12:00:00.000Z".parse().expect("a time"),
            etag: String::new(),
            conflicts: 0,
            attributes: Attributes::default(),
        };
        let found = |args: &[&str]| {
            let args = Args::parse_from([&["kepler", "find"], args].concat());
            let Command::Find(find) = args.command else { panic!("another verb") };
            wanted(&find, &file)
        };
        assert!(found(&["photos"]) && found(&["--name", "*.jpg"]) && !found(&["--name", "photos*"]));
        assert!(found(&["--larger", "1MB"]) && !found(&["--larger", "2MB"]));
        assert!(found(&["--smaller", "2MiB"]) && !found(&["--smaller", "2000000"]));
        assert!(found(&["--newer", "2026-02-28"]) && !found(&["--newer", "2026-03-01T12:00:00Z"]));
        assert!(found(&["--newer", "1000y"]));
        assert!(Args::try_parse_from(["kepler", "find", "--newer", "soon"]).is_err());
    }
}
