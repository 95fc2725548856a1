//! Where names of the store go on a disk.
//!
//! A disk takes no segment of more than 255 bytes, and no file `a` beside a folder `a`; the store has both. Such names get
//! another place, which no other name has: a text that looks like a shortened one is shortened too.

use std::borrow::Cow;

use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_protocol::name::Name;

/// The longest segment that disks take, in bytes.
const MAX_SEGMENT: usize = 255;

/// How much of a segment that is too long stays, in bytes.
const KEPT: usize = 150;

/// What follows the name of a folder beside a file of the same name.
const FOLDER: &str = " (folder)";

/// Finds the places of names that come in byte order.
#[derive(Default)]
pub struct Places {
    /// The files met so far whose names the last one begins with, the shortest first. As names are sorted, a file is
    /// among them whenever something in a folder of its name comes.
    files: Vec<Above>,
}

struct Above {
    name: Name,
    /// Whether the store has something called `NAME (folder)` already.
    taken: bool,
}

impl Places {
    /// The path of the next name: relative, without empty, `.` or `..` segments. The first `skip` bytes of the name, which are
    /// whole segments with their slash, are left out.
    pub fn place(&mut self, name: &Name, skip: usize) -> String {
        let text = name.as_str();
        self.files.retain(|file| text.starts_with(file.name.as_str()));
        let mut path = String::new();
        let mut end = skip;
        for segment in text[skip..].split('/') {
            end += segment.len();
            let is_folder = end < text.len();
            let file = self.files.iter().find(|file| is_folder && file.name.as_str().len() == end);
            path.push_str(&match file {
                None => shorten(segment),
                Some(file) if file.taken || segment.len() + FOLDER.len() > MAX_SEGMENT => {
                    Cow::Owned(hashed(segment, &format!("{segment}/")))
                }
                Some(_) => Cow::Owned(format!("{segment}{FOLDER}")),
            });
            if is_folder {
                path.push('/');
            }
            end += 1;
        }
        for file in &mut self.files {
            let rest = text[file.name.as_str().len()..].strip_prefix(FOLDER);
            file.taken |= rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        }
        self.files.push(Above { name: name.clone(), taken: false });
        path
    }
}

/// A segment as a disk takes it.
fn shorten(segment: &str) -> Cow<'_, str> {
    let looks_hashed = segment.rsplit_once('~').is_some_and(|(_, hash)| hash.parse::<ChunkId>().is_ok());
    match segment.len() > MAX_SEGMENT || looks_hashed {
        true => Cow::Owned(hashed(segment, segment)),
        false => Cow::Borrowed(segment),
    }
}

/// The beginning of a segment and the CID of a text.
fn hashed(segment: &str, text: &str) -> String {
    let start = &segment[..segment.floor_char_boundary(KEPT)];
    format!("{start}~{}", ChunkId::of(Codec::Raw, text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(names: &[&str], skip: usize) -> Vec<String> {
        let mut places = Places::default();
        assert!(names.is_sorted());
        names.iter().map(|name| places.place(&name.parse().expect("a name"), skip)).collect()
    }

    #[test]
    fn ordinary_names_stay_as_they_are() {
        let names = ["a b/c", "a.txt", "a/b", "a/b.txt", "ab/c (folder)", "b~c"];
        assert_eq!(places(&names, 0), names);
        assert_eq!(places(&["in/a", "in/b/c"], 3), ["a", "b/c"]);
    }

    #[test]
    fn a_folder_beside_a_file_of_its_name_says_what_it_is() {
        assert_eq!(
            places(&["d/a", "d/a b", "d/a.txt", "d/a/b", "d/a/b/c", "d/a/x", "d/b/a/x"], 2),
            ["a", "a b", "a.txt", "a (folder)/b", "a (folder)/b (folder)/c", "a (folder)/x", "b/a/x"]
        );
    }

    #[test]
    fn no_two_names_have_one_place() {
        let long = "é".repeat(200);
        let other = format!("{long}x");
        let first = places(&[&long], 0).remove(0);
        assert!(first.len() <= MAX_SEGMENT && first.starts_with("éé"), "{first}");
        let mut names = vec!["a", "a (folder)", "a (folder)/c", "a/c", &first, &long, &other];
        names.sort_unstable();
        let mut placed = places(&names, 0);
        assert!(placed.iter().all(|place| place.split('/').all(|segment| segment.len() <= MAX_SEGMENT)));
        // Neither twice, nor a file where another has a folder.
        placed.sort_unstable();
        for pair in placed.windows(2) {
            assert!(pair[0] != pair[1] && !pair[1].starts_with(&format!("{}/", pair[0])), "{placed:?}");
        }
    }
}
