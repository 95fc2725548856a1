//! Paths below the top of a mount or a synchronized folder: slashes between their parts, none around. That of the top is empty.

/// The most bytes of one part that programs expect.
pub const LONGEST_PART: usize = 255;

/// What follows a dot with more bytes than this is no ending.
const LONGEST_ENDING: usize = 16;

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
/// `longest` bytes, or the name more than programs expect; where that is not enough it goes into a folder above.
pub fn conflict_path(path: &str, when: &str, longest: usize) -> String {
    let (mut folder, name) = split(path);
    let dot = name.rfind('.').filter(|dot| *dot > 0 && name.len() - dot <= LONGEST_ENDING);
    let (stem, ending) = name.split_at(dot.unwrap_or(name.len()));
    let rest = format!(" (conflict {when}){ending}");
    while !folder.is_empty() && folder.len() + 1 + rest.len() >= longest {
        folder = split(folder).0;
    }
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
        assert_eq!(conflict_path("a/long-folder/b", "now", 24), "a/b (conflict now)");
        assert_eq!(conflict_path(&format!("a.{}", "x".repeat(253)), "now", 1024).len(), 255);
    }
}
