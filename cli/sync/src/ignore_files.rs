//! `.keplerignore` files, in gitignore syntax, and the clutter that a newly set-up folder skips.
//!
//! The walk reads a folder's file before it looks at the folder's names, so a scan never uses outdated rules.

mod former_names;
mod rules;

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::Path;

use kepler_local::platform::files;
use parking_lot::RwLock;

pub use self::former_names::{FormerName, MAX_FORMER_NAMES};
use self::rules::{IgnoreFile, Reading};
use crate::rule_files::decode;

/// The name of a file with rules.
pub const NAME: &str = ".keplerignore";

/// The largest file.
const MAX_FILE_BYTES: usize = 64 << 10;

/// How much of all files together is read.
const MAX_TOTAL_BYTES: usize = 1 << 20;

/// The most files that are used.
const MAX_FILES: usize = 1_000;

/// The custom icon of a folder on macOS. No stored name can have its last character.
const FOLDER_ICON: &str = "Icon\r";

/// What the file managers of macOS, Windows and Linux note about a folder, in any case.
const METADATA: [&str; 11] = [
    ".DS_Store",
    ".localized",
    ".VolumeIcon.icns",
    ".apdisk",
    FOLDER_ICON,
    "Thumbs.db",
    "Thumbs.db:encryptable",
    "ehthumbs.db",
    "ehthumbs_vista.db",
    "desktop.ini",
    ".directory",
];

/// Where file servers and image viewers keep notes on the files beside them. Some of those are the user's work.
const SIDECAR_FOLDERS: [&str; 3] = [".AppleDouble/", ".comments/", "@eaDir/"];

/// Lock files of editors and Git, and what desktops and file systems keep for themselves.
const CLUTTER: &str = "\
.DS_Store/
._*/
[Tt]humbs.db/
[Dd]esktop.ini/
.Spotlight-V100/
.fseventsd/
.TemporaryItems/
.Trashes/
.Trash-*/
$RECYCLE.BIN/
System Volume Information/
/lost+found/
.fuse_hidden*
.nfs[0-9a-f][0-9a-f][0-9a-f][0-9a-f]*
~$*
.~lock.*#
.#*
.*.sw[op]
**/.git/**/*.lock
";

/// The rules that the scans have found so far.
#[derive(Debug)]
pub struct IgnoreFiles {
    /// By their folders, each with its slash. The top's is empty.
    by_folder: RwLock<BTreeMap<String, IgnoreFile>>,
    former_names: RwLock<Vec<FormerName>>,
    clutter: IgnoreFile,
    skips_clutter: bool,
}

/// Whether `path` is that of a file with rules.
pub fn is_ignore_file(path: &str) -> bool {
    path.strip_suffix(NAME).is_some_and(|folder| folder.is_empty() || folder.ends_with('/'))
}

/// Whether `path` is that of a file manager's metadata file.
pub fn is_metadata(path: &str) -> bool {
    let name = file_name(path);
    name.starts_with("._") || METADATA.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether `path` is a folder with a program's notes on other files, or lies in one.
pub fn is_sidecar(path: &str) -> bool {
    path.split_inclusive('/').any(|part| SIDECAR_FOLDERS.contains(&part))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

impl IgnoreFiles {
    /// No rules yet, other than the built-in ones for clutter.
    pub fn new(skips_clutter: bool) -> Self {
        let clutter = if skips_clutter { CLUTTER } else { "" };
        Self {
            by_folder: RwLock::default(),
            former_names: RwLock::default(),
            clutter: IgnoreFile::parse(clutter.into()).expect("the built-in rules are valid"),
            skips_clutter,
        }
    }

    /// Whether `path` is ignored, given that its folder is not. The innermost file with a matching rule decides. The files
    /// themselves always travel.
    pub fn ignores(&self, path: &str, is_folder: bool) -> bool {
        if is_ignore_file(path) {
            return false;
        }
        match self.decide(path, is_folder) {
            Some((_, is_ignored)) => is_ignored,
            None if !is_folder && is_metadata(path) => self.skips_clutter || file_name(path) == FOLDER_ICON,
            None => self.clutter.ignores(Reading::Exact, path, is_folder) == Some(true),
        }
    }

    /// The folder of the innermost file with a rule for `path`, and whether that rule ignores it. What is ignored under a
    /// former name stays so, unless a file in the renamed folder decides.
    pub fn decide(&self, path: &str, is_folder: bool) -> Option<(String, bool)> {
        let present = self.decide_from(path, path, is_folder);
        for name in self.former_names.read().iter() {
            let is_decided = present
                .as_ref()
                .is_some_and(|(folder, is_ignored)| *is_ignored || folder.starts_with(&name.to));
            if !is_decided && let Some(folder) = self.formerly_ignoring_folder(name, path, is_folder) {
                return Some((folder, true));
            }
        }
        present
    }

    /// Asks only the files in the folders on the way to `head`, with which `path` begins.
    fn decide_from(&self, head: &str, path: &str, is_folder: bool) -> Option<(String, bool)> {
        let by_folder = self.by_folder.read();
        let decide = |reading| {
            head.rmatch_indices('/').map(|(at, _)| at + 1).chain([0]).find_map(|start| {
                let (folder, inside) = path.split_at(start);
                Some((folder.to_owned(), by_folder.get(folder)?.ignores(reading, inside, is_folder)?))
            })
        };
        match decide(Reading::Exact) {
            ignored @ Some((_, true)) => ignored,
            exact => decide(Reading::Lenient).filter(|(_, is_ignored)| *is_ignored).or(exact),
        }
    }

    /// Takes the rules of `folder`, which is at `place`. `has` tells whether it holds a name; a subfolder's ends in a slash.
    ///
    /// # Errors
    /// The folder's file cannot be read or has a rule that cannot be used, or there are too many rules.
    pub fn enter(&self, folder: &str, place: &Path, has: impl Fn(&str) -> bool) -> io::Result<()> {
        let in_file = |error: io::Error| io::Error::new(error.kind(), format!("read its {NAME}: {error}"));
        let text = if has(NAME) { Some(read(&place.join(NAME)).map_err(in_file)?) } else { None };
        let mut by_folder = self.by_folder.write();
        let below = by_folder.range(folder.to_owned()..).map_while(|(path, _)| path.strip_prefix(folder));
        let is_gone = |rest: &&str| rest.split_inclusive('/').next().is_some_and(|name| !has(name));
        let gone: Vec<String> = below.filter(is_gone).map(|rest| format!("{folder}{rest}")).collect();
        for path in gone {
            by_folder.remove(&path);
        }
        let Some(text) = text else {
            by_folder.remove(folder);
            return Ok(());
        };
        if by_folder.get(folder).is_some_and(|known| known.text == text) {
            return Ok(());
        }
        let file = IgnoreFile::parse(text).map_err(in_file)?;
        by_folder.remove(folder);
        let total: usize = by_folder.values().map(|file| file.text.len()).sum();
        if by_folder.len() >= MAX_FILES || total + file.text.len() > MAX_TOTAL_BYTES {
            return Err(io::Error::other(format!(
                "there are more than {MAX_FILES} {NAME} files, or they have more than 1 MiB together"
            )));
        }
        by_folder.insert(folder.to_owned(), file);
        Ok(())
    }

    /// The exceptions that may have no effect: where they are, and why.
    pub fn problems(&self) -> BTreeMap<String, String> {
        let by_folder = self.by_folder.read();
        let problem = |(folder, file): (&String, &IgnoreFile)| {
            Some((format!("rules of {folder}{NAME}"), file.problem.clone()?))
        };
        by_folder.iter().filter_map(problem).collect()
    }
}

/// `None` unless it is a regular file.
fn read(path: &Path) -> io::Result<String> {
    // A link may come from another user, and lead to a private file whose lines an error would show.
    if !path.symlink_metadata()?.is_file() {
        return Err(io::Error::other("it is a symbolic link or a special file: replace it by a copy"));
    }
    let mut bytes = Vec::new();
    files::open_without_blocking(path)?.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(io::Error::other("it is larger than 64 KiB"));
    }
    decode(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enter(files: &IgnoreFiles, folder: &str, text: impl AsRef<[u8]>) -> io::Result<()> {
        let place = tempfile::tempdir()?;
        std::fs::write(place.path().join(NAME), text)?;
        files.enter(folder, place.path(), |_| true)
    }

    #[test]
    fn the_innermost_rule_decides_and_clutter_comes_last() -> io::Result<()> {
        let files = IgnoreFiles::new(true);
        enter(&files, "", "\u{feff}*.log\r\n/build/\r\n!Thumbs.db\r\n.k*\r\n")?;
        enter(&files, "a/", "!keep.log\n/top\n")?;
        for path in ["x.log", "a/x.log", "keep.log", "a/top", "a/.DS_Store", "~$a.docx", "a/.git/index.lock"]
        {
            assert!(files.ignores(path, false), "{path}");
        }
        for path in ["a/b/keep.log", "top", "a/b/top", "build", "Thumbs.db", "Cargo.lock", "a/.keplerignore"]
        {
            assert!(!files.ignores(path, false), "{path}");
        }
        assert!(files.ignores("build", true) && !files.ignores("a/build", true));
        assert!(files.problems().is_empty());
        assert_eq!(IgnoreFile::parse(CLUTTER.into())?.problem, None);
        files.enter("", Path::new(""), |_| false)?;
        assert!(!files.ignores("x.log", false) && !files.ignores("a/top", false));
        Ok(())
    }

    #[test]
    fn rules_work_however_they_were_saved() -> io::Result<()> {
        let texts: [(&[u8], bool); 7] = [
            (b"*.log\r\nMy Priv\xc3\xa9\\*\r\n", false),
            (b"*.log\nMy Prive\xcc\x81/a", false),
            (b"*.log\rMy Priv\xc3\xa9/a\r", false),
            (b"*.log\t\n  ./My\xc2\xa0Priv\xc3\xa9/a\n", false),
            (b"*.log # noise\n  # a comment\n\"My Priv\xc3\xa9\\a\"", false),
            (b"\xff\xfe*\0.\0l\0o\0g\0\r\0*\0\xe9\0/\0a\0", false),
            (b"*.log\n*/a\n !b.log", true),
        ];
        for (text, has_problem) in texts {
            let files = IgnoreFiles::new(false);
            enter(&files, "", text)?;
            let paths = ["a.log", "My Priv\u{e9}/a", "My Prive\u{301}/a", "keep"];
            let text = text.escape_ascii();
            assert_eq!(paths.map(|path| files.ignores(path, false)), [true, true, true, false], "{text}");
            assert_eq!(!files.problems().is_empty(), has_problem, "{text}");
        }
        Ok(())
    }

    #[test]
    fn the_syntax_stays_that_of_git() -> io::Result<()> {
        let files = IgnoreFiles::new(false);
        enter(&files, "", ";a\n- b\nc\\ \n\\#d\n\\*\n{1F}\n e\n*.o\r!keep.o\r")?;
        for path in [";a", "- b", "c ", "#d", "*", "{1F}", " e", "x.o"] {
            assert!(files.ignores(path, true), "{path}");
        }
        for path in ["b", "c", "x", "keep.o"] {
            assert!(!files.ignores(path, true), "{path}");
        }
        Ok(())
    }

    #[test]
    fn no_other_spelling_includes_what_the_exact_one_ignores() -> io::Result<()> {
        let files = IgnoreFiles::new(true);
        enter(&files, "", "*.key\n!\u{e9}.key\n!a.key # public\n")?;
        enter(&files, "in/", "x\r!b.key\r!Thumbs.db\r")?;
        for path in ["a.key", "in/b.key", "in/Thumbs.db"] {
            assert!(files.ignores(path, false), "{path}");
        }
        assert!(!files.ignores("\u{e9}.key", false) && !files.ignores("e\u{301}.key", false));
        Ok(())
    }

    #[test]
    fn a_path_stays_ignored_through_renames_until_its_rule_is_dropped() -> anyhow::Result<()> {
        let files = IgnoreFiles::new(false);
        enter(&files, "", "!key\na/b/key\n")?;
        assert!(files.has_rule_for("a/", "x/a/", false) && !files.has_rule_for("x/", "y/", false));
        let name = FormerName { from: "a/".to_owned(), to: "c/".to_owned(), is_whole: false };
        assert!(files.set_former_names(vec![name.clone(); MAX_FORMER_NAMES + 1]).is_err());
        files.set_former_names(vec![name])?;
        for (from, to, key) in [("c/", "d/", "d/b/key"), ("d/b/", "e/", "e/key"), ("e/", "e/e/", "e/e/key")] {
            files.set_former_names(files.former_names_after(from, to))?;
            assert!(files.ignores(key, false) && !files.ignores(&format!("{key}s"), false), "{key}");
            assert_eq!(files.former_names_after(from, to), files.former_names());
        }
        enter(&files, "", "")?;
        assert!(!files.ignores("e/e/key", false));
        Ok(())
    }

    #[test]
    fn a_file_is_used_whole_or_refused() -> io::Result<()> {
        let files = IgnoreFiles::new(false);
        let long = "#".repeat(MAX_FILE_BYTES);
        let too_long = format!("{long}\n");
        for (text, why) in [
            (&b"x\n[z-a]\n"[..], "line 2 is not a valid pattern"),
            (b"Priv\xe9", "save it as UTF-8"),
            (too_long.as_bytes(), "larger than 64 KiB"),
        ] {
            let error = enter(&files, "a/", text).expect_err(why);
            assert!(error.to_string().ends_with(why), "{error}");
        }
        assert!((0..MAX_FILES).any(|number| enter(&files, &format!("{number}/"), &long).is_err()));
        assert!((0..MAX_FILES).any(|number| enter(&files, &format!("e{number}/"), "").is_err()));
        Ok(())
    }
}
