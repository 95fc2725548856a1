//! Paths that unpack below the target folder on Linux, macOS and Windows, without replacing one another.
//!
//! The result depends only on the names, so every node lays an archive out in the same way.

use std::collections::HashSet;

use unicode_normalization::UnicodeNormalization as _;

use super::Entry;

/// The longest file name that common file systems store.
const MAX_SEGMENT_BYTES: usize = 255;

/// The longest ending that counts as an extension, with its dot.
const MAX_EXTENSION_BYTES: usize = 16;

/// Percent-encodes what Windows forbids in a relative path, and shortens segments that are too long.
pub fn portable(path: &str) -> String {
    path.split('/').map(|segment| shorten(escape(segment))).collect::<Vec<_>>().join("/")
}

/// Sorts the entries, and numbers each file whose path a disk could take for a folder's or another file's. Folders that
/// differ only in case keep their names, and merge on such a disk.
pub fn make_distinct(entries: &mut Vec<Entry>) {
    entries.sort_by(|a, b| a.member.path.cmp(&b.member.path));
    entries.dedup_by(|a, b| a.member.is_folder() && a.member.path == b.member.path);
    let mut keys: Vec<(String, usize)> =
        entries.iter().map(|entry| fold(&entry.member.path)).zip(0..).collect();
    keys.sort_unstable();
    let first_from = |key: &str| {
        let at = keys.partition_point(|(other, _)| other.as_str() < key);
        keys.get(at).map_or("", |(key, _)| key.as_str())
    };
    let is_folder = |key: &str| {
        let folder = format!("{key}/");
        first_from(&folder).starts_with(&folder)
    };
    let mut given = HashSet::new();
    for twins in keys.chunk_by(|a, b| a.0 == b.0).filter(|twins| !twins[0].0.ends_with('/')) {
        let mut numbers = 2..=usize::MAX;
        for (_, at) in twins.iter().skip(usize::from(!is_folder(&twins[0].0))) {
            let entry = &mut entries[*at];
            entry.stored_path = Some(entry.stored_path().into());
            let path = &mut entry.member.path;
            let free = numbers.by_ref().map(|number| numbered(path, number)).find(|candidate| {
                let key = fold(candidate);
                first_from(&key) != key && !is_folder(&key) && given.insert(key)
            });
            *path = free.expect("there are more numbers than entries");
        }
    }
}

fn escape(segment: &str) -> String {
    let mut escaped = String::with_capacity(segment.len());
    for (at, c) in segment.char_indices() {
        let is_dropped = matches!(c, '.' | ' ') && at + 1 == segment.len();
        if is_dropped || r#"\:*?"<>|"#.contains(c) || at == 0 && is_device(segment) {
            escaped.push_str(&format!("%{:02X}", u32::from(c)));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Whether Windows opens a device for this name. It ignores the extension.
fn is_device(segment: &str) -> bool {
    let stem = segment.split('.').next().unwrap_or_default().trim_end_matches(' ').to_ascii_uppercase();
    match stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT")) {
        Some(port) => matches!(port.parse(), Ok('0'..='9' | '¹' | '²' | '³')),
        None => matches!(stem.as_str(), "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$"),
    }
}

/// Replaces the end of a long name by a checksum, and keeps its extension.
fn shorten(segment: String) -> String {
    if segment.len() <= MAX_SEGMENT_BYTES {
        return segment;
    }
    let (stem, extension) = split_extension(&segment);
    let end = format!("~{:08x}{extension}", crc_fast::crc32_iso_hdlc(segment.as_bytes()));
    format!("{}{end}", &stem[..stem.floor_char_boundary(MAX_SEGMENT_BYTES - end.len())])
}

fn numbered(path: &str, number: usize) -> String {
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    let (stem, extension) = split_extension(name);
    format!("{folder}{}", shorten(format!("{stem} ({number}){extension}")))
}

fn split_extension(name: &str) -> (&str, &str) {
    let dot = name.rfind('.').filter(|&dot| dot > 0 && name.len() - dot <= MAX_EXTENSION_BYTES);
    name.split_at(dot.unwrap_or(name.len()))
}

/// A key that is equal for paths that differ only in case or in Unicode normalization.
fn fold(path: &str) -> String {
    if path.is_ascii() {
        return path.to_ascii_uppercase();
    }
    path.nfd().flat_map(char::to_lowercase).flat_map(char::to_uppercase).nfc().collect()
}

#[cfg(test)]
mod tests {
    use super::super::zip::Member;
    use super::*;

    fn distinct(names: &[&str]) -> Vec<String> {
        let entry = |name: &&str| Entry {
            stored_path: None,
            member: Member { path: portable(name), size: 0, modified: 0, is_executable: false },
            source: None,
        };
        let mut entries = names.iter().map(entry).collect();
        make_distinct(&mut entries);
        entries.into_iter().map(|entry| entry.member.path).collect()
    }

    #[test]
    fn only_names_that_windows_forbids_are_changed() {
        for kept in ["a/b", "a..b/..c", " a", "é/", "100%", "console.txt", "COM10", "com", "a.nul"] {
            assert_eq!(portable(kept), kept);
        }
        for (name, path) in [
            ("..\\..\\x", "..%5C..%5Cx"),
            (".. /x", "..%20/x"),
            ("C:/x", "C%3A/x"),
            ("*?\"<>|.jpg", "%2A%3F%22%3C%3E%7C.jpg"),
            ("etc./...", "etc%2E/..%2E"),
            ("aux/Nul .tar.gz", "%61ux/%4Eul .tar.gz"),
            ("COM1/lpt²", "%43OM1/%6Cpt²"),
        ] {
            assert_eq!(portable(name), path);
        }
    }

    #[test]
    fn no_entry_replaces_another() {
        assert_eq!(
            distinct(&["a/b", "a", "a (2)", "a (3)/", "c", "c", "c", "d/", "d/"]),
            ["a (4)", "a (2)", "a (3)/", "a/b", "c", "c (2)", "c (3)", "d/"]
        );
        assert_eq!(distinct(&["A (2).jpg", "A.JPG", "a.jpg"]), ["A (2).jpg", "A.JPG", "a (3).jpg"]);
        assert_eq!(distinct(&["e\u{301}", "É", "é"]), ["e\u{301}", "É (2)", "é (3)"]);
        assert_eq!(distinct(&["A.b/.x", "a.B", "a.b/.x"]), ["A.b/.x", "a (2).B", "a.b/.x (2)"]);
        assert_eq!(distinct(&["a%3F", "a?"]), ["a%3F", "a%3F (2)"]);
    }

    #[test]
    fn long_names_are_shortened_and_keep_their_extension() {
        let names = [("a", 251), ("A", 251), ("é", 200), ("é", 201), ("?", 100)];
        let names = names.map(|(letter, count)| letter.repeat(count) + ".jpg");
        let paths = distinct(&names.each_ref().map(String::as_str));
        assert!(paths.iter().all(|path| path.len() <= MAX_SEGMENT_BYTES && path.ends_with(".jpg")));
        assert_eq!(paths.iter().map(|path| fold(path)).collect::<HashSet<_>>().len(), names.len());
        assert!(paths.contains(&names[1]));
    }
}
