//! Splits the body of `POST /v1/pages` into its files.
#![no_main]

#[path = "../../../../node/http/src/pages/format.rs"]
mod format;
#[path = "../../../../node/http/src/json_body.rs"]
mod json_body;

/// Stands in for the gateway's errors, which need the whole node.
mod error {
    #[derive(Debug)]
    pub struct Failure;

    impl Failure {
        pub fn bad_parameter(_: String) -> Self {
            Self
        }
    }
}

use std::collections::BTreeSet;

use kepler_api::MAX_PAGE_FILES;
use kepler_fuzz::in_bounded_memory;

libfuzzer_sys::fuzz_target!(|page: &[u8]| {
    let Ok(files) = in_bounded_memory(page, || format::split(page)) else { return };
    assert!(files.len() <= MAX_PAGE_FILES);
    let mut names = BTreeSet::new();
    let mut index = Vec::new();
    let mut contents = Vec::new();
    for (file, content) in &files {
        assert!(names.insert(&file.name));
        assert!(!file.name.is_system());
        assert_eq!(file.size, content.len());
        index.push(file);
        contents.extend_from_slice(content);
    }
    assert!(page.ends_with(&contents));

    let written = [serde_json::to_vec(&index).unwrap(), b"\n".to_vec(), contents].concat();
    assert_eq!(format::split(&written).unwrap(), files);
});
