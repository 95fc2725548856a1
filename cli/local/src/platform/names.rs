//! Converts between names in the store and local file names.
//!
//! Invariants: a local name that is made here is one entry of its folder, never a path, drive, stream or device. No two
//! stored names get the same local name.
//!
//! A character that Windows forbids or ignores becomes U+F000 plus that character, as in WSL.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

const ESCAPES: u32 = 0xF000;

/// A name exists on the disk although its folder did not list it.
#[derive(Debug, thiserror::Error)]
#[error(
    "another file or folder has taken this name: the disk ignores case or Unicode form, or it was created just now; \
     rename or remove one of the two"
)]
pub struct NameTaken;

/// The local name for one segment of a stored name.
///
/// # Errors
/// It is not a single segment, or this system cannot represent it.
pub fn local(segment: &[u8]) -> io::Result<OsString> {
    let is_segment =
        !matches!(segment, b"" | b"." | b"..") && !segment.iter().any(|byte| b"/\0".contains(byte));
    #[cfg(unix)]
    let name = Some(<OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(segment).to_owned());
    #[cfg(windows)]
    let name = str::from_utf8(segment).ok().and_then(to_windows).map(OsString::from);
    name.filter(|_| is_segment).ok_or_else(|| {
        let why = format!("{:?} cannot be a file name on this system", String::from_utf8_lossy(segment));
        io::Error::new(io::ErrorKind::InvalidFilename, why)
    })
}

/// The place of a stored `path` below `root`. The path may be empty, or end in a slash.
pub fn below(root: &Path, path: &[u8]) -> io::Result<PathBuf> {
    let mut place = root.to_owned();
    for segment in path.split_inclusive(|byte| *byte == b'/') {
        place.push(local(segment.strip_suffix(b"/").unwrap_or(segment))?);
    }
    Ok(place)
}

/// The segment under which a local name is stored.
pub fn stored(name: &OsStr) -> Vec<u8> {
    match name.to_str() {
        Some(text) if cfg!(windows) => from_windows(text).into_bytes(),
        _ => name.as_encoded_bytes().to_vec(),
    }
}

/// The stored form of a relative local path; `None` if it is not Unicode.
pub fn stored_path(relative: &Path) -> Option<String> {
    String::from_utf8(relative.iter().map(stored).collect::<Vec<_>>().join(&b'/')).ok()
}

/// `None` for a name that looks like the escaped form of another.
#[cfg(any(windows, test))]
fn to_windows(segment: &str) -> Option<String> {
    Some(escape(segment)).filter(|name| from_windows(name) == segment)
}

fn from_windows(name: &str) -> String {
    let unescape = |c: char| match u32::from(c).checked_sub(ESCAPES) {
        Some(code @ 0x20..0x7f) => char::from(code as u8),
        _ => c,
    };
    let plain: String = name.chars().map(unescape).collect();
    if escape(&plain) == name && plain != "." && plain != ".." { plain } else { name.to_owned() }
}

fn escape(segment: &str) -> String {
    let trailing = segment.trim_end_matches(['.', ' ']).len();
    let stem = segment.split('.').next().unwrap_or_default().trim_end_matches(' ');
    let device_end = stem.rfind(|c: char| c.is_ascii()).filter(|_| is_device(stem));
    let escaped = |(at, c): (usize, char)| {
        let is_special = at >= trailing || Some(at) == device_end || r#"\:*?"<>|"#.contains(c);
        char::from_u32(ESCAPES + u32::from(c)).filter(|_| is_special).unwrap_or(c)
    };
    segment.char_indices().map(escaped).collect()
}

fn is_device(stem: &str) -> bool {
    let stem = stem.to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT"));
    matches!(stem.as_str(), "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$")
        || port.is_some_and(|port| matches!(port.parse(), Ok('0'..='9' | '¹' | '²' | '³')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leaves_its_folder() {
        for bad in ["..", ".", "/a", "a/../b", "a//b", "a\0"] {
            assert!(below(Path::new("root"), bad.as_bytes()).is_err(), "{bad}");
        }
        assert!(local(b"a/b").is_err() && local(b"").is_err());
        assert_eq!(below(Path::new("root"), b"a/b/").unwrap(), Path::new("root/a/b"));
    }

    #[test]
    fn names_that_windows_would_misread_are_escaped() {
        for (stored, local) in [
            (r"..\x", "..\u{f05c}x"),
            ("C:x", "C\u{f03a}x"),
            ("con.tar.gz", "co\u{f06e}.tar.gz"),
            ("NUL .txt", "NU\u{f04c} .txt"),
            ("COM²", "CO\u{f04d}²"),
            ("dot. ", "dot\u{f02e}\u{f020}"),
            ("COM10", "COM10"),
            ("a\u{f02f}b", "a\u{f02f}b"),
            ("\u{f02e}\u{f02e}", "\u{f02e}\u{f02e}"),
        ] {
            assert_eq!(to_windows(stored).as_deref(), Some(local));
            assert_eq!(from_windows(local), stored);
        }
        assert_eq!(to_windows("C\u{f03a}x"), None, "it would replace C:x");
    }
}
