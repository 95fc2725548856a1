//! `kepler append`.

use anyhow::Result;
use kepler_protocol::attributes::Attributes;
use kepler_requests::given::parse;
use kepler_requests::{Cause, Client, Failure};
use kepler_terminal::output::Output;
use kepler_transfer::download::look_up;
use kepler_transfer::upload::{Condition, Source, Upload, store_stable};

use super::put::describe;
use super::target::is_folder;
use crate::args::Append;

/// So often somebody else may write in between before it is given up.
const ATTEMPTS: usize = 100;

/// So often it is tried again where too few nodes answered: among many who append at once they may only have been in one another's way.
const UNLUCKY: usize = 3;

/// Adds the bytes of a file to the end of one in the store, which is made if there is none.
///
/// # Errors
/// As [`store_stable`]. What others add at the same moment is never lost.
pub async fn run(client: &Client, output: &Output, append: Append) -> Result<()> {
    let name = parse(&append.name)?;
    let source = if append.file == "-" { Source::piped().await? } else { Source::File(append.file.into()) };
    let attempts = if source.is_kept() { ATTEMPTS } else { 1 };
    let mut upload = Upload {
        source,
        name,
        append: false,
        content_type: None,
        durability: append.durability.into(),
        condition: Condition::Absent,
        attributes: Attributes::default(),
    };
    let (mut attempt, mut unlucky) = (1, 0);
    let receipt = loop {
        let there = match look_up(client, &upload.name, None).await {
            Err(error) if Cause::of(&error) == Cause::NotFound => None,
            there => there?.version,
        };
        if upload.name.is_folder() || (there.is_none() && is_folder(client, &upload.name).await?) {
            return Err(
                Failure::Usage(format!("{} is a folder: name a file to append to", upload.name)).into()
            );
        }
        upload.append = there.is_some();
        upload.condition = there.map_or(Condition::Absent, Condition::Is);
        let bar = output.progress(upload.name.as_str(), None);
        let stored = store_stable(client, &upload, |_| Ok(Attributes::default()), &bar).await;
        bar.finish_and_clear();
        match stored {
            Err(error) if Cause::of(&error) == Cause::PreconditionFailed && attempt < attempts => {
                attempt += 1
            }
            Err(error) if is_undone(&error) && attempts > 1 && unlucky < UNLUCKY => unlucky += 1,
            stored => break stored?,
        }
    };
    output.print(&receipt, describe)
}

/// Whether a node refused for lack of answers, and nothing was changed.
fn is_undone(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Failure::Problem(problem)) if problem.kind == "no-quorum")
}
