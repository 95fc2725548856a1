//! `kepler ls --deleted`: the files that can be undeleted.

use std::pin::pin;

use anyhow::Result;
use futures::TryStreamExt as _;
use kepler_protocol::api::Trash;
use kepler_protocol::api::endpoint::ListTrash;
use kepler_requests::given::in_folder;
use kepler_requests::{Client, paged};
use kepler_terminal::output::{Output, literal, size, table};

use super::authors::Authors;

/// Lists the deleted files in a folder, or the deleted file of that name.
pub async fn ls(client: &Client, output: &Output, folder: &str, recursive: bool, long: bool) -> Result<()> {
    let prefix = in_folder(folder);
    let print = async |page: &Trash| {
        if !long || output.is_json() {
            return output.print(page, short_page);
        }
        let authors =
            Authors::of(client, page.files.iter().filter_map(|file| file.ended.as_ref()?.by.as_ref())).await;
        output.print(page, |page| long_page(page, &authors))
    };
    let list = ListTrash {
        prefix: Some(prefix.clone()),
        delimiter: (!recursive).then(|| "/".to_owned()),
        ..ListTrash::default()
    };
    let mut pages = pin!(paged(|after| client.call(ListTrash { after, ..list.clone() }).send()));
    let mut found = false;
    while let Some(page) = pages.try_next().await? {
        if !page.files.is_empty() || !page.prefixes.is_empty() {
            found = true;
            print(&page).await?;
        }
    }
    if found {
        return Ok(());
    }
    let mut page = Trash::default();
    if !prefix.is_empty() {
        // A file sorts first among the names that begin with its own.
        let first = ListTrash { prefix: Some(folder.to_owned()), limit: Some(1), ..ListTrash::default() };
        page.files = client.call(first).send().await?.files;
        page.files.retain(|file| file.name.as_str() == folder);
    }
    if page.files.is_empty() {
        output.note("no deleted files");
        return output.print(&page, |_| String::new());
    }
    print(&page).await
}

fn short_page(page: &Trash) -> String {
    let mut names: Vec<&str> = page.prefixes.iter().map(String::as_str).collect();
    names.extend(page.files.iter().map(|file| file.name.as_str()));
    names.sort_unstable();
    literal(names.join("\n"))
}

fn long_page(page: &Trash, authors: &Authors) -> String {
    let folders = page.prefixes.iter().map(|p| [String::new(), String::new(), String::new(), p.clone()]);
    let files = page.files.iter().map(|file| {
        let deleted = file.ended.as_ref().map(|end| end.at.to_string()).unwrap_or_default();
        let by = authors.name(file.ended.as_ref().and_then(|end| end.by.as_ref()));
        [size(file.size), deleted, by, file.name.to_string()]
    });
    table(["SIZE", "DELETED", "BY", "NAME"], folders.chain(files))
}
