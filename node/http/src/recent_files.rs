//! `GET /v1/recent-files`

use std::collections::BTreeSet;

use kepler_api::endpoint::ListRecentFiles;
use kepler_api::{Authors, RecentFile, RecentFiles};
use kepler_service::{RecentCursor, SavedFile};
use kepler_types::access::KeyId;
use kepler_types::version::Version;

use crate::Call;
use crate::answer::WithHeaders;
use crate::error::Failure;
use crate::files::{file_entry, page_limit, with_consistency};

/// The files of a page, unless the client asks for another number.
const DEFAULT_LIMIT: usize = 100;

/// Saves this soon after the first are part of adding a file. Drives write an empty file first, and set its time last.
const ADDING_MILLIS: u64 = 3_600_000;

pub(crate) async fn list(call: Call, params: ListRecentFiles) -> Result<WithHeaders<RecentFiles>, Failure> {
    let cursor = match params.after.as_deref() {
        None | Some("") => RecentCursor::default(),
        Some(text) => {
            text.parse::<RecentCursor>().map_err(|error| Failure::bad_parameter(error.to_string()))?
        }
    };
    let limit = page_limit(params.limit, DEFAULT_LIMIT)?;
    let (page, consistency) = call.services.recent_files(cursor, limit).await?;
    let authors = call.services.authors(author_keys(&page.files)).await?;
    let files = page.files.into_iter().filter_map(|file| recent_file(file, &authors)).collect();
    let next = page.next.map(|cursor| cursor.to_string());
    Ok(with_consistency(RecentFiles { files, next }, consistency))
}

/// The keys that saved these files, each once.
fn author_keys(files: &[SavedFile]) -> Vec<KeyId> {
    let saves = files.iter().flat_map(|file| file.first_save.iter().chain([&file.last_save]));
    let keys: BTreeSet<&KeyId> = saves.filter_map(author_key).collect();
    keys.into_iter().cloned().collect()
}

fn author_key(save: &Version) -> Option<&KeyId> {
    save.by.as_ref()?.key()
}

fn recent_file(
    SavedFile { live, last_save, first_save }: SavedFile,
    authors: &Authors,
) -> Option<RecentFile> {
    let author = |save: &Version| authors.names.get(author_key(save)?).cloned();
    let is_new = first_save.as_ref().is_some_and(|first| {
        first.by == last_save.by && first.created_at.0.abs_diff(last_save.created_at.0) <= ADDING_MILLIS
    });
    Some(RecentFile {
        file: file_entry(live.head, live.conflicts)?,
        saved_at: last_save.created_at,
        saved_by: author(&last_save),
        is_new,
        added_by: first_save.as_ref().and_then(author),
    })
}
