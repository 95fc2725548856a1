//! `CHUNK_DIRS`: further folders for chunks, of which no two may overlap.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kepler_types::typed;

use super::parse::quoted;

/// The most folders. Each is probed every second.
const MAX_FOLDERS: usize = 64;

/// The listed folders as absolute paths. They need not exist.
pub fn parse(text: &str, home: Option<&Path>, data_dir: &Path) -> Result<Vec<PathBuf>, String> {
    let listed = typed::folders(text, home).map_err(|(entry, error)| format!("{} {error}", quoted(entry)))?;
    if listed.is_empty() && !text.is_empty() {
        return Err(format!("{} lists no folder", quoted(text)));
    } else if listed.len() > MAX_FOLDERS {
        return Err(format!("lists more than {MAX_FOLDERS} folders"));
    }
    let mut taken = vec![("the data directory".to_owned(), resolved(data_dir))];
    for folder in &listed {
        let name = quoted(&folder.to_string_lossy());
        let real = resolved(folder);
        for (other, place) in &taken {
            let relation = match (real.starts_with(place), place.starts_with(&real)) {
                (true, true) if *other == name => return Err(format!("{name} is listed twice")),
                (true, true) => "is the same folder as",
                (true, false) => "is inside",
                (false, true) => "contains",
                (false, false) => continue,
            };
            return Err(format!("{name} {relation} {other}: list one separate folder for each further disk"));
        }
        taken.push((name, real));
    }
    let absolute = |folder: &PathBuf| {
        std::path::absolute(folder).map_err(|error| format!("{}: {error}", quoted(&folder.to_string_lossy())))
    };
    listed.iter().map(absolute).collect()
}

/// Why a start would leave this folder out of use, as far as its metadata shows. The node starts all the same.
pub fn warning(folder: &Path) -> Option<String> {
    let problem = match folder.metadata() {
        Ok(found) if found.is_dir() => return None,
        Ok(_) => "is not a folder".to_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => "does not exist".to_owned(),
        Err(error) => format!("cannot be examined ({error})"),
    };
    Some(format!(
        "CHUNK_DIRS: {} {problem}: the node would start without it",
        quoted(&folder.to_string_lossy())
    ))
}

/// A path with the links in its existing part resolved.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real =
        path.ancestors().find_map(|part| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?)));
    real.unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_that_overlap_are_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().to_str().unwrap();
        std::fs::create_dir(dir.path().join("a")).unwrap();
        std::os::unix::fs::symlink("a", dir.path().join("link")).unwrap();
        let parsed = |text: &str| parse(&text.replace('@', root), None, &dir.path().join("x/data"));
        assert_eq!(parsed("@/a/ @/ab").unwrap(), [dir.path().join("a"), dir.path().join("ab")]);
        for (text, expected) in [
            ("@/a,@/a/", "is listed twice"),
            ("@/a,@/link", "/link\" is the same folder as"),
            ("@/a,@/link/b", "/link/b\" is inside"),
            ("@/x/data/", "is the same folder as the data directory"),
            ("@/x/data/more", "is inside the data directory"),
            ("@/x", "contains the data directory"),
        ] {
            let error = parsed(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        let many = |count: usize| parsed(&(0..count).map(|n| format!("@/{n},")).collect::<String>());
        assert!(many(MAX_FOLDERS).is_ok());
        assert_eq!(many(MAX_FOLDERS + 1).unwrap_err(), "lists more than 64 folders");
    }
}
