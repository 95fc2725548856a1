//! The body of a page: its index as one line of JSON, followed by the content of each file.

use std::collections::BTreeSet;

use kepler_api::{MAX_PAGE_FILES, PagedFile};

use crate::error::Failure;
use crate::json_body;

const EXAMPLE: &str = r#"[{"name": "a", "size": 5}]"#;

/// The files of a page, each with its content.
pub(super) fn split(page: &[u8]) -> Result<Vec<(PagedFile, &[u8])>, Failure> {
    let mut parts = page.splitn(2, |byte| *byte == b'\n');
    let files: Vec<PagedFile> = json_body::parse(parts.next().unwrap_or_default(), EXAMPLE)?;
    let mut contents = parts.next().unwrap_or_default();
    check_index(&files, contents.len())?;
    let with_contents = files.into_iter().map(|file| {
        let (content, rest) = contents.split_at(file.size);
        contents = rest;
        (file, content)
    });
    Ok(with_contents.collect())
}

fn check_index(files: &[PagedFile], content_bytes: usize) -> Result<(), Failure> {
    if files.len() > MAX_PAGE_FILES {
        return Err(Failure::bad_parameter(format!("a page has at most {MAX_PAGE_FILES} files")));
    }
    let mut names = BTreeSet::new();
    if let Some(repeated) = files.iter().find(|file| !names.insert(&file.name)) {
        return Err(Failure::bad_parameter(format!("the page lists {} twice", repeated.name)));
    }
    let listed = files.iter().map(|file| file.size).fold(0, usize::saturating_add);
    if listed != content_bytes {
        return Err(Failure::bad_parameter(format!(
            "the sizes add up to {listed} bytes, but {content_bytes} follow the first line"
        )));
    }
    Ok(())
}
