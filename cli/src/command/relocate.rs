//! `kepler cp` and `mv`.

use anyhow::Result;
use kepler_protocol::api::endpoint::{CopyFile, Json, MoveFile};
use kepler_protocol::api::{CopyRequest, FolderRequest, Receipt};
use kepler_protocol::name::Name;
use kepler_requests::given::{as_folder, in_folder, no_such, parse};
use kepler_requests::{Call, Cause, Client, Condition, ErrorExt as _, Failure};
use kepler_terminal::confirm::{Confirm, Policy};
use kepler_terminal::output::Output;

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
        durability: copy.durability.into(),
        ..CopyRequest::new(parse(&target(&copy))?)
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
        durability: copy.durability.into(),
        ..CopyRequest::new(parse(&target(&into_existing_folder(client, &copy).await?))?)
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

/// The call that copies or moves one file.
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
    let mut unchanged_since = None;
    if asks {
        unchanged_since = Some(client.cursor().await?);
        let what = format!("files in {to} with those in {from}");
        if !confirm.replace(&what).await? {
            return match copy.replace.no_clobber {
                true => Err(Failure::Exists(format!("folder {to} already exists")).into()),
                false => Ok(()),
            };
        }
    }
    let overwrite = asks || confirm.policy() == Policy::Replace;
    let request = FolderRequest { from, to, overwrite, unchanged_since };
    let names = folders::relocate(client, output, &request, copies).await?;
    if names == 0 { Err(no_such(&copy.from)) } else { Ok(()) }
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
