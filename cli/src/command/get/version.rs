//! Finds the version that a name, a CID, or both stand for.

use anyhow::{Result, bail};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_requests::given::parse;
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::output::Output;
use kepler_transfer::{Remote, find_by_cid};
use serde_json::json;

use super::look_up_file;

/// The version that an argument asks for, and the name to show and save it under. For a CID, that is not the node's choice.
pub async fn of_argument(
    client: &Client,
    output: &Output,
    argument: &str,
    version: Option<&str>,
    pinned: Option<ChunkId>,
) -> Result<(Name, Remote)> {
    // Neither form is a valid name.
    if let Some(text) = argument.strip_prefix("/ipfs/").or_else(|| argument.strip_prefix("ipfs://")) {
        let text = text.trim_end_matches('/');
        let cid = text.parse::<ChunkId>().map_err(|error| Failure::Usage(format!("{text:?} is {error}")))?;
        if version.is_some() || pinned.is_some_and(|pinned| pinned != cid) {
            bail!(Failure::Usage("a CID names the content: leave out --version and --cid".to_owned()));
        }
        return Ok((parse(text)?, find_by_cid(client, cid, None).await?));
    }
    let name = parse(argument)?;
    if name.is_folder() {
        bail!(Failure::Usage(format!("{name} is a folder: use `kepler get -r` to fetch it")));
    }
    let remote = find(client, output, &name, version, pinned).await?;
    Ok((name, remote))
}

/// The version of `name` that has the `pinned` CID, or else its head. A `version` or a time leaves no choice, so the CID is then
/// only checked. A name that no file has may be a CID itself.
async fn find(
    client: &Client,
    output: &Output,
    name: &Name,
    version: Option<&str>,
    pinned: Option<ChunkId>,
) -> Result<Remote> {
    let own_cid = name.as_str().parse::<ChunkId>().ok();
    let may_search = version.is_none() && client.as_of.is_none();
    let named = look_up_file(client, name, version).await;
    match &named {
        Ok(remote) if pinned.is_none_or(|cid| cid == remote.root) => {
            if pinned.is_none() && own_cid.is_some_and(|cid| cid != remote.root) {
                let text = format!(
                    "a file has the name {name}, but another CID; `kepler get ipfs://{name}` fetches by CID"
                );
                output.warn(&json!({ "type": "name_is_cid", "name": name }), &text);
            }
            return named;
        }
        Err(error) if error.status() != Some(404) => return named,
        _ => {}
    }
    let Some(cid) = pinned.or(own_cid) else { return named };
    if may_search && Some(cid) == own_cid {
        return find_by_cid(client, cid, None).await;
    }
    if may_search {
        match find_by_cid(client, cid, Some(name.clone())).await {
            // A share link may not search.
            Err(error) if matches!(error.status(), Some(403 | 404)) => {}
            found => return found,
        }
    }
    let searched = if may_search { ", and no earlier version that you may read has that CID" } else { "" };
    bail!("{name} has the CID {}, not {cid}{searched}", named?.root)
}
