//! Paths below the top of a mount: slashes between their parts, none around. That of the top is empty.

/// The most bytes of one part that programs expect.
pub const LONGEST_PART: usize = 255;

/// A path in a folder.
pub fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

/// The folder that a path is in, and its name there.
pub fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Whether a path is `other`, or in it at any depth. `other` is not the top.
pub fn is_within(path: &str, other: &str) -> bool {
    path.strip_prefix(other).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Where a file is kept beside one that somebody else wrote. Its name is shortened where the path would have more than
/// `longest` bytes, or the name more than programs expect.
pub fn conflict_path(path: &str, when: &str, longest: usize) -> String {
    let (folder, name) = split(path);
    let (stem, ending) = name.split_at(name.rfind('.').filter(|dot| *dot > 0).unwrap_or(name.len()));
    let rest = format!(" (conflict {when}){ending}");
    let room = LONGEST_PART.min(longest.saturating_sub(folder.len() + 1)).saturating_sub(rest.len());
    join(folder, &format!("{}{rest}", &stem[..stem.floor_char_boundary(room)]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_conflict_keeps_its_folder_and_ending() {
        for (path, expected) in [
            ("a/b.tar.gz", "a/b.tar (conflict now).gz"),
            ("notes", "notes (conflict now)"),
            ("a.b/.bashrc", "a.b/.bashrc (conflict now)"),
        ] {
            assert_eq!(conflict_path(path, "now", 1024), expected);
        }
        assert_eq!(conflict_path("a/ääää.c", "now", 24), "a/ää (conflict now).c");
        assert_eq!(conflict_path(&"x".repeat(255), "now", 1024).len(), 255);
    }
}
