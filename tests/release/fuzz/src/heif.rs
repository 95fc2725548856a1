//! Reduces a HEIC file to its primary image. That may only hide items and rename references, and only once.
#![no_main]

#[path = "../../../../node/media/src/heif.rs"]
mod heif;

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use kepler_fuzz::in_bounded_memory;
use rustix::fs::{MemfdFlags, memfd_create};

libfuzzer_sys::fuzz_target!(|original: &[u8]| {
    let reduced = reduce(original);
    assert_eq!(reduced.len(), original.len());
    let mut at = 0;
    while at < original.len() {
        if reduced[at..].starts_with(b"skip") && is_attachment(&original[at..at + 4]) {
            at += 4;
        } else {
            assert!(reduced[at] == original[at] || reduced[at] == original[at] | 1, "byte {at} has changed");
            at += 1;
        }
    }
    assert_eq!(reduce(&reduced), reduced);
});

fn is_attachment(kind: &[u8]) -> bool {
    matches!(kind, b"auxl" | b"cdsc" | b"thmb")
}

fn reduce(bytes: &[u8]) -> Vec<u8> {
    let file = File::from(memfd_create("heif", MemfdFlags::CLOEXEC).unwrap());
    file.write_all_at(bytes, 0).unwrap();
    in_bounded_memory(bytes, || heif::keep_primary_image(&file)).unwrap();
    let mut reduced = vec![0; file.metadata().unwrap().len() as usize];
    file.read_exact_at(&mut reduced, 0).unwrap();
    reduced
}
