//! Remembers the other members of a node, so that a sync can start while that node is down.
//!
//! The list is in the user's state folder. In the synchronized folder, another person could send the key elsewhere with it.

use std::fs;
use std::path::PathBuf;

use kepler_requests::Client;
use kepler_requests::login::{Login, user_folder};

use super::home::id_of;

/// `given` with the members that it last reported.
pub fn recall(given: &Client) -> Client {
    let url = file(given).and_then(|file| fs::read_to_string(file).ok());
    let url = url.filter(|url| url.ends_with('\n')).map(|url| url.trim_end().to_owned());
    url.and_then(|url| Client::new(&Login { url, ..given.login().clone() }).ok())
        .unwrap_or_else(|| given.clone())
}

/// `given` with the members that it reports now.
pub async fn discover(given: &Client) -> Client {
    let client = given.clone().with_members().await;
    let Some(file) = file(given) else { return client };
    // Without the list, the sync only needs the given node to start.
    let _ = match client.nodes.count() > given.nodes.count() {
        true => fs::create_dir_all(file.with_file_name(""))
            .and_then(|()| fs::write(file, format!("{}\n", client.login().url))),
        false => fs::remove_file(file),
    };
    client
}

/// `None` for a login that has its own list.
fn file(given: &Client) -> Option<PathBuf> {
    if given.login().cluster.as_ref().is_some_and(|cluster| !cluster.keeps_to_url) {
        return None;
    }
    let folder = user_folder("XDG_STATE_HOME", ".local/state").ok()?;
    Some(folder.join("members").join(id_of(given.login().url.as_ref())))
}
