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

use anyhow::Result;
use kepler_protocol::access::CallerId;
use kepler_protocol::api::{AsOf, FolderHistory};
use reqwest::Method;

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
    let query = [("folder", &*folder_parameter(folder)?), ("as_of", at)];
    let history: FolderHistory =
        client.fetch(client.request(Method::GET, "/v1/history").query(&query)).await?;
    let AsOf { token, time, snapshot } =
        history.as_of.ok_or_else(|| Failure::Untrusted("its answer has no as_of".to_owned()))?;
    if snapshot.is_none() && token != at {
        output.note(&format!("as of {}", time.to_seconds_string()));
    }
    Ok(client.reading_as_of(token))
}

/// A folder as the API names it: with its slash, which alone is the whole store.
fn folder_parameter(given: &str) -> Result<String> {
    if in_folder(given).is_empty() { Ok("/".to_owned()) } else { Ok(as_folder(given)?.to_string()) }
}

/// A caller in a table.
fn caller(by: Option<&CallerId>) -> String {
    by.map_or("-", CallerId::as_str).to_owned()
}
