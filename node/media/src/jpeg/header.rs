//! Reads a JPEG's header as browsers do, where the decoder differs from them.

use image::metadata::Orientation;

/// EXIF tags.
const ORIENTATION: usize = 0x112;
const EXIF_DIRECTORY: usize = 0x8769;

/// The EXIF type of a 16-bit number.
const SHORT: usize = 3;

/// The orientation in the first EXIF segment.
pub fn orientation(jpeg: &[u8]) -> Option<Orientation> {
    let tiff = segments(jpeg)
        .find(|segment| segment[1] == 0xe1 && segment[4..].starts_with(b"Exif\0"))?
        .get(10..)?;
    let number = |at: usize, width: usize| {
        let bytes = tiff.get(at..)?.get(..width)?.iter();
        let append = |sum, byte: &u8| sum << 8 | usize::from(*byte);
        Some(if tiff.starts_with(b"II") { bytes.rfold(0, append) } else { bytes.fold(0, append) })
    };
    let find = |directory: usize, tag: usize| {
        (0..number(directory, 2)?)
            .map(|n| directory + 2 + 12 * n)
            .find(|entry| number(*entry, 2) == Some(tag))
    };
    let first = number(4, 4)?;
    let entry = find(first, ORIENTATION)
        .or_else(|| find(number(find(first, EXIF_DIRECTORY)? + 8, 4)?, ORIENTATION))
        .filter(|entry| number(entry + 2, 2) == Some(SHORT))?;
    Orientation::from_exif(number(entry + 8, 2)?.try_into().ok()?)
}

/// A copy without the metadata that decoding does not need. The decoder refuses a file in which some of it is malformed.
pub fn without_metadata(jpeg: &[u8]) -> Vec<u8> {
    let needed = segments(jpeg).filter(|segment| match (segment[1], &segment[4..]) {
        (0xe0, content) => content.starts_with(b"JFIF\0") && content.len() >= 14,
        (0xe2, content) => content.starts_with(b"ICC_PROFILE\0"),
        (0xee, content) => content.starts_with(b"Adobe") && content.len() >= 12,
        (marker, _) => marker < 0xe0,
    });
    let mut copy = Vec::with_capacity(jpeg.len());
    copy.extend_from_slice(b"\xff\xd8");
    needed.for_each(|segment| copy.extend_from_slice(segment));
    copy
}

/// Each segment with its marker and length. The first scan extends to the end of the file, and stray bytes are skipped.
fn segments(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            match rest {
                [] => return None,
                [0xff, 0xda, _, _, ..] => return Some(std::mem::take(&mut rest)),
                [0xff, 0xc0..=0xcf | 0xdb..=0xfe, high, low, ..] => {
                    return rest.split_off(..2 + usize::from(u16::from_be_bytes([*high, *low])).max(2));
                }
                [_, after @ ..] => rest = after,
            }
        }
    })
}
