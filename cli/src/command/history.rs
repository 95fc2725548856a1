//! The commands on history.
//!
//! | module | command |
//! | --- | --- |
//! | [`log`], [`trash`] | `log`, `ls --deleted` |
//! | [`restore`] | `restore` |
//! | [`policy`], [`snapshot`] | `history`, `snapshot` |
//! | [`purge`] | `rm --purge` |

pub mod log;
pub mod policy;
pub mod purge;
pub mod restore;
pub mod snapshot;
pub mod trash;

use std::time::SystemTime;

use anyhow::Result;
use jiff::tz::TimeZone;
use kepler_protocol::access::CallerId;
use kepler_protocol::api::{AsOf, FolderHistory};
use kepler_protocol::time::UnixMillis;
use kepler_protocol::typed;
use reqwest::Method;

use super::target::status;
use crate::client::Client;
use crate::exit::Failure;
use crate::given::{as_folder, in_folder};
use crate::output::Output;

/// A client that reads `folder` as it was `at` a time or snapshot; `client` itself without one.
///
/// The node resolves the time once, so that "2h ago" means the same in all following requests.
///
/// # Errors
/// It is neither a time nor a snapshot, or history does not reach back that far.
pub async fn client_at(client: &Client, output: &Output, folder: &str, at: Option<&str>) -> Result<Client> {
    let Some(at) = at else { return Ok(client.clone()) };
    let AsOf { token, time, snapshot } =
        resolve(client, folder, &in_local_zone(client, folder, at).await?).await?;
    if snapshot.is_none() && token != at {
        output.note(&format!("as of {time}"));
    }
    Ok(client.reading_as_of(token))
}

/// `at` as it must be sent to a node, which takes a time without an offset for UTC. A snapshot's name stays as it is, even
/// if it looks like a date.
async fn in_local_zone(client: &Client, folder: &str, at: &str) -> Result<String> {
    let now = SystemTime::now();
    let local = typed::time_in(at, now, &TimeZone::system());
    let Some(local) = local.ok().filter(|local| typed::time(at, now) != Ok(*local)) else {
        return Ok(at.to_owned());
    };
    let is_snapshot = match resolve(client, folder, at).await {
        Ok(as_of) => as_of.snapshot.is_some(),
        // In UTC, the time is in the future or before the history.
        Err(error) if status(&error) == Some(400) => false,
        Err(error) => return Err(error),
    };
    Ok(if is_snapshot { at.to_owned() } else { UnixMillis::from(local).to_string() })
}

async fn resolve(client: &Client, folder: &str, at: &str) -> Result<AsOf> {
    let query = [("folder", &*folder_parameter(folder)?), ("as_of", at)];
    let history: FolderHistory =
        client.fetch(client.request(Method::GET, "/v1/history").query(&query)).await?;
    Ok(history.as_of.ok_or_else(|| Failure::Untrusted("its answer has no as_of".to_owned()))?)
}

/// A folder as the API names it: with its slash, which alone is the whole store.
fn folder_parameter(given: &str) -> Result<String> {
    if in_folder(given).is_empty() { Ok("/".to_owned()) } else { Ok(as_folder(given)?.to_string()) }
}

/// A caller in a table.
fn caller(by: Option<&CallerId>) -> String {
    by.map_or("-", CallerId::as_str).to_owned()
}
