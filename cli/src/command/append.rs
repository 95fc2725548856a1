//! `kepler append`.

use anyhow::Result;
use kepler_requests::given::parse;
use kepler_requests::{Cause, Client, ErrorExt as _, Failure};
use kepler_terminal::output::Output;
use kepler_transfer::head_of;
use kepler_transfer::upload::{self, Source, Upload};

use super::put::describe;
use super::target::is_folder;
use crate::args::Append;

/// How many attempts are made while other clients keep writing the file.
const MAX_ATTEMPTS: usize = 100;

/// How often an append is repeated after `no-quorum`. Concurrent appends can cause that by blocking each other.
const MAX_REFUSALS: usize = 3;

/// Adds the bytes of a file to the end of one in the store, which is created if there is none.
///
/// # Errors
/// As [`upload::append`]. What other clients add at the same moment is never lost.
pub async fn run(client: &Client, output: &Output, append: Append) -> Result<()> {
    let name = parse(&append.name)?;
    let source = if append.file == "-" { Source::piped().await? } else { Source::File(append.file.into()) };
    let can_repeat = source.is_kept();
    let upload = Upload { durability: append.durability.into(), ..Upload::new(source, name.clone()) };
    let mut attempts = 1;
    let mut refusals = 0;
    let mut was_absent = false;
    let receipt = loop {
        let base = head_of(client, &name).await?;
        if name.is_folder() || (base.is_none() && is_folder(client, &name).await?) {
            return Err(Failure::Usage(format!("{name} is a folder: name a file to append to")).into());
        }
        let is_still_absent = std::mem::replace(&mut was_absent, base.is_none()) && base.is_none();
        let bar = output.progress(name.as_str(), None);
        let stored = upload::append(client, &upload, base.as_ref(), &bar).await;
        bar.finish_and_clear();
        match stored {
            Err(error) if !can_repeat => return Err(error),
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed && is_still_absent => {
                return Err(
                    error.context(format!("{name} exists, and appending to it needs read permission"))
                );
            }
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed && attempts < MAX_ATTEMPTS => {
                attempts += 1
            }
            Err(error) if error.is_problem("no-quorum") && refusals < MAX_REFUSALS => refusals += 1,
            stored => break stored?,
        }
    };
    output.print(&receipt, describe)
}
