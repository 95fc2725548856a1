//! Reduces a copy of a HEIC file to its primary image (ISO/IEC 23008-12).
//!
//! Since iOS 18, a photo's masks and metadata refer both to the photo and to its HDR form. libheif before 1.18 refuses such a
//! file. A thumbnail needs none of them. Bytes are only overwritten, so all offsets in the file stay valid.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// How much of a file's start is searched. A photo's `meta` box has some tens of kilobytes.
const START_BYTES: u64 = 1 << 20;

/// The references from an auxiliary image, from metadata and from a preview to their image.
const ATTACHMENTS: [&[u8]; 3] = [b"auxl", b"cdsc", b"thmb"];

/// A type of reference that means nothing to a decoder.
const IGNORED: &[u8] = b"skip";

/// The length of the version and the flags with which the content of most boxes begins.
const FULL_HEADER: usize = 4;

/// The flag of an item that is not to be displayed.
const HIDDEN: u8 = 1;

/// Detaches and hides all other items. A file that is not understood is left to the decoder.
pub(crate) fn keep_primary_image(file: &File) -> io::Result<()> {
    let mut start = vec![0; file.metadata()?.len().min(START_BYTES) as usize];
    file.read_exact_at(&mut start, 0)?;
    match reduce(&mut start) {
        Some(()) => file.write_all_at(&start, 0),
        None => Ok(()),
    }
}

fn reduce(start: &mut [u8]) -> Option<()> {
    let meta = find(start, b"meta")?.get_mut(FULL_HEADER..)?;
    let primary = first_number(find(meta, b"pitm")?, 1)?;
    let items = find(meta, b"iinf")?;
    let after_count = FULL_HEADER + number_bytes(items, 1)?;
    for item in boxes(items.get_mut(after_count..)?) {
        if first_number(item.content, 3)? != primary {
            item.content[FULL_HEADER - 1] |= HIDDEN;
        }
    }
    if let Some(references) = find(meta, b"iref") {
        for reference in boxes(references.get_mut(FULL_HEADER..)?) {
            if ATTACHMENTS.contains(&&*reference.kind) {
                reference.kind.copy_from_slice(IGNORED);
            }
        }
    }
    Some(())
}

struct IsoBox<'a> {
    kind: &'a mut [u8],
    content: &'a mut [u8],
}

/// The boxes in `bytes`, up to the first that is not whole or has no 32-bit length.
fn boxes(mut bytes: &mut [u8]) -> impl Iterator<Item = IsoBox<'_>> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*bytes.first_chunk()?);
        let (whole, rest) = std::mem::take(&mut bytes).split_at_mut_checked(length as usize)?;
        let (kind, content) = whole.get_mut(4..)?.split_at_mut_checked(4)?;
        bytes = rest;
        Some(IsoBox { kind, content })
    })
}

fn find<'a>(bytes: &'a mut [u8], kind: &[u8]) -> Option<&'a mut [u8]> {
    boxes(bytes).find(|found| *found.kind == *kind).map(|found| found.content)
}

/// The number that follows a box's version and flags.
fn first_number(content: &[u8], wide_from: u8) -> Option<u32> {
    let bytes = content.get(FULL_HEADER..FULL_HEADER + number_bytes(content, wide_from)?)?;
    Some(bytes.iter().fold(0, |number, byte| (number << 8) | u32::from(*byte)))
}

/// The length of that number, which doubles with version `wide_from` of the box.
fn number_bytes(content: &[u8], wide_from: u8) -> Option<usize> {
    Some(if *content.first()? < wide_from { 2 } else { 4 })
}
