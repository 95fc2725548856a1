//! `kepler cp` and `mv`.

use std::cmp::Ordering;
use std::pin::pin;

use anyhow::{Context as _, Result};
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use kepler_protocol::api::endpoint::{CopyFile, Json, MoveFile};
use kepler_protocol::api::{CopyRequest, FileEntry, FolderRequest, Receipt};
use kepler_protocol::file_meta::pinned;
use kepler_protocol::name::Name;
use kepler_requests::given::{as_folder, in_folder, no_such, parse};
use kepler_requests::{Call, Cause, Client, Condition, ErrorExt as _, Failure};
use kepler_terminal::confirm::{Confirm, Policy};
use kepler_terminal::output::Output;
use kepler_transfer::TRANSFERS;

use super::caller::reads_everything;
use super::folders::{self, is_there};
use super::put::{condition, describe_as};
use super::target::{explain_folder, explain_missing, explain_no_clobber, is_folder, last_segment};
use crate::args::{Copy, Replace};

/// What `kepler cp` says beside from and to.
#[derive(Default)]
pub struct Of {
    /// Folders too.
    pub recursive: bool,
    /// A surviving version.
    pub version: Option<String>,
    /// From is a CID.
    pub cid: bool,
    /// Of the copy of a CID.
    pub content_type: Option<String>,
}

/// Copies a file or folder.
pub async fn copy(client: &Client, output: &Output, copy: Copy, of: Of) -> Result<()> {
    let usage = |e: &dyn std::fmt::Display| Failure::Usage(format!("{:?}: {e}", copy.from));
    if of.recursive && (copy.from.ends_with('/') || is_there(client, &as_folder(&copy.from)?).await?) {
        return folder(client, output, &copy, true).await;
    }
    if copy.from.ends_with('/') {
        return Err(usage(&"it is a folder: add -r to copy its contents").into());
    }
    let (name, cid) = match of.cid {
        true => (None, Some(copy.from.parse().map_err(|e| usage(&e))?)),
        false => (Some(parse(&copy.from)?), None),
    };
    let copy = into_existing_folder(client, &copy).await?;
    if cid.is_some() && copy.to.ends_with('/') {
        return Err(usage(&"the source has no name: give the target a file name").into());
    }
    let request = CopyRequest {
        from: name,
        version: of.version,
        cid,
        content_type: of.content_type,
        to: parse(&target(&copy))?,
        durability: copy.durability.into(),
    };
    match (file(client, output, &request, true, copy.replace).await, &request.from) {
        (Err(error), Some(from)) => Err(explain_folder(client, error, from, "add -r to copy it").await),
        (Err(error), None) if error.status() == Some(404) && !reads_everything(client).await => {
            let detail =
                "--cid needs the permission to read everything: copy the file by its name, with --version";
            Err(explain_missing(error, detail.to_owned()))
        }
        (copied, _) => copied,
    }
}

/// Moves a file or folder.
pub async fn rename(client: &Client, output: &Output, copy: Copy) -> Result<()> {
    if copy.from.ends_with('/') {
        return folder(client, output, &copy, false).await;
    }
    let request = CopyRequest {
        from: Some(parse(&copy.from)?),
        version: None,
        cid: None,
        content_type: None,
        to: parse(&target(&into_existing_folder(client, &copy).await?))?,
        durability: copy.durability.into(),
    };
    match file(client, output, &request, false, copy.replace).await {
        // No file: perhaps a folder.
        Err(error)
            if Cause::of(&error) == Cause::NotFound && is_there(client, &as_folder(&copy.from)?).await? =>
        {
            folder(client, output, &copy, false).await
        }
        // A key for the folder `a/` may not write the file `a`, and that is checked before the source is looked up.
        Err(error) if error.status() == Some(403) && is_folder(client, &parse(&copy.from)?).await? => {
            folder(client, output, &copy, false).await
        }
        moved => moved,
    }
}

/// The new name: the source's last segment inside the target, if that ends in a slash.
fn target(copy: &Copy) -> String {
    match copy.to.ends_with('/') {
        true => format!("{}{}", in_folder(&copy.to), last_segment(&copy.from)),
        false => copy.to.clone(),
    }
}

/// Adds the slash to a target that is an existing folder, so that a file goes into it, as with `cp`.
async fn into_existing_folder(client: &Client, copy: &Copy) -> Result<Copy> {
    let needs_slash = !copy.to.ends_with('/') && is_folder(client, &parse(&copy.to)?).await?;
    Ok(Copy {
        to: if needs_slash { in_folder(&copy.to) } else { copy.to.clone() },
        from: copy.from.clone(),
        ..*copy
    })
}

/// Copies or moves a file. What is there is replaced only as `replace` or a person says.
async fn file(
    client: &Client,
    output: &Output,
    request: &CopyRequest,
    copies: bool,
    replace: Replace,
) -> Result<()> {
    let confirm = Confirm::new(replace, output.is_json());
    let policy = confirm.policy();
    let mut condition_of_to = if policy == Policy::Replace { Condition::None } else { Condition::Absent };
    let receipt = loop {
        match call(client, request, copies).condition(&condition_of_to).send().await {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed && policy == Policy::Ask => {
                match condition(client, &confirm, &request.to).await? {
                    Some(next) => condition_of_to = next,
                    None => return Ok(()),
                }
            }
            Err(error) if replace.no_clobber => return Err(explain_no_clobber(error, &request.to)),
            answer => break answer?,
        }
    };
    output.print(&receipt, |receipt| describe_as(if copies { "copied to" } else { "moved to" }, receipt))
}

/// The call that copies or moves one file. The durability is in its body, where every release reads it.
fn call<'a>(client: &'a Client, request: &CopyRequest, copies: bool) -> Call<'a, Json<Receipt>> {
    match copies {
        true => client.call_with(CopyFile::default(), &request.clone().into()),
        false => client.call_with(MoveFile::default(), request),
    }
}

/// Copies or moves a folder. If the target exists, the two are merged and files with the same names replaced, once `replace` or
/// the user has agreed.
async fn folder(client: &Client, output: &Output, copy: &Copy, copies: bool) -> Result<()> {
    let (from, to): (Name, Name) = (as_folder(&copy.from)?, as_folder(&target(copy))?);
    let confirm = Confirm::new(copy.replace, output.is_json());
    let asks = confirm.policy() != Policy::Replace && is_there(client, &to).await?;
    if asks {
        let what = format!("files in {to} with those in {from}");
        if !confirm.replace(&what).await? {
            return match copy.replace.no_clobber {
                true => Err(Failure::Exists(format!("folder {to} already exists")).into()),
                false => Ok(()),
            };
        }
    }
    let mut request = FolderRequest { from, to, overwrite: asks || confirm.policy() == Policy::Replace };
    let names = match folders::relocate(client, output, &request, copies, 0).await {
        // An older node refuses the field with 400, and a node beside older members refuses the job with 409.
        Err(error) if request.overwrite && matches!(error.status(), Some(400 | 409)) => {
            request.overwrite = false;
            let replaced = replace_files(client, copy, &request.from, &request.to, copies).await?;
            // A copied file is still in the source, and is counted with the others.
            folders::relocate(client, output, &request, copies, if copies { 0 } else { replaced }).await?
        }
        names => names?,
    };
    if names == 0 { Err(no_such(&copy.from)) } else { Ok(()) }
}

/// Replaces the files in `to` that `from` has too, one by one, for a cluster that cannot do so itself. Returns how many.
async fn replace_files(client: &Client, copy: &Copy, from: &Name, to: &Name, copies: bool) -> Result<u64> {
    if from.as_str().starts_with(to.as_str()) || to.as_str().starts_with(from.as_str()) {
        // What one file replaced could be another that is yet to go: nodes refuse that, name by name.
        return Ok(0);
    }
    let replace = async |from: Name, to: Name| {
        let request = CopyRequest {
            from: Some(from),
            version: None,
            cid: None,
            content_type: None,
            to,
            durability: copy.durability.into(),
        };
        match call(client, &request, copies).send().await {
            // Somebody deleted it meanwhile.
            Err(error) if Cause::of(&error) == Cause::NotFound => Ok(0),
            sent => sent.map(|_| 1).with_context(|| format!("replace {}", request.to)),
        }
    };
    let mut running = FuturesUnordered::new();
    let mut replaced = 0;
    let mut theirs = pin!(client.files(to.as_str()));
    let mut ours = pin!(client.files(from.as_str()));
    let mut old = theirs.try_next().await?;
    let mut new = if old.is_some() { ours.try_next().await? } else { None };
    while let (Some(there), Some(file)) = (&old, &new) {
        match below(file, from).cmp(&below(there, to)) {
            Ordering::Less => new = ours.try_next().await?,
            Ordering::Greater => old = theirs.try_next().await?,
            Ordering::Equal => {
                if running.len() == TRANSFERS {
                    replaced += running.try_next().await?.unwrap_or(0);
                }
                if !file.name.is_folder() && !is_same(file, there) {
                    running.push(replace(file.name.clone(), there.name.clone()));
                }
                new = ours.try_next().await?;
            }
        }
    }
    while let Some(one) = running.try_next().await? {
        replaced += one;
    }
    Ok(replaced)
}

/// The name of a file in a folder.
fn below<'a>(file: &'a FileEntry, folder: &Name) -> Option<&'a str> {
    file.name.as_str().strip_prefix(folder.as_str())
}

/// Whether nothing is lost where one replaces the other.
fn is_same(a: &FileEntry, b: &FileEntry) -> bool {
    a.cid == b.cid
        && a.content_type == b.content_type
        && pinned::without(&a.attributes) == pinned::without(&b.attributes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Durability;

    #[test]
    fn a_slash_at_the_end_means_into() {
        let to = |from: &str, to: &str| {
            let (from, to) = (from.to_owned(), to.to_owned());
            target(&Copy { from, to, replace: Replace::default(), durability: Durability::default() })
        };
        assert_eq!(to("a/b", "c"), "c");
        assert_eq!(to("a/b", "c/"), "c/b");
        assert_eq!(to("a/b/", "c/"), "c/b");
        assert_eq!(to("a/b", "/"), "b");
    }
}
