//! A target without tests has `test = false` or `doctest = false`, which saves a program or a pass of rustdoc. A new test
//! in it would be left out silently.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::files::{rust_files, workspace};

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    kind: Vec<String>,
    src_path: PathBuf,
    test: bool,
    doctest: bool,
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).expect("a source file is readable")
}

/// A target's root file, and the files of the modules below it.
fn files_of(root: &Path) -> Vec<PathBuf> {
    let mut files = vec![root.to_owned()];
    for line in read(root).lines() {
        let Some((_, name)) = line.strip_suffix(';').and_then(|line| line.split_once("mod ")) else {
            continue;
        };
        let folder = root.with_file_name(name);
        files.push(folder.with_extension("rs"));
        if folder.is_dir() {
            files.extend(rust_files(&folder));
        }
    }
    files.retain(|file| file.exists());
    files
}

fn has_test(source: &str) -> bool {
    let starts = ["#[test]", "#[tokio::test", "#[cfg(test)]"];
    source.lines().any(|line| starts.iter().any(|start| line.trim_start().starts_with(start)))
}

/// Whether a doc comment may have a block that rustdoc runs. Only a block that is marked as `text` is known not to be one.
fn has_example(source: &str) -> bool {
    let mut is_in_text = false;
    let mut follows_paragraph = false;
    for line in source.lines().map(str::trim_start) {
        if ["/**", "/*!", "#[doc = include", "#![doc = include"].iter().any(|start| line.starts_with(start)) {
            return true;
        }
        let doc = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")).unwrap_or("");
        match doc.trim_start().strip_prefix("```").or_else(|| doc.trim_start().strip_prefix("~~~")) {
            Some(_) if is_in_text => is_in_text = false,
            Some("text") => is_in_text = true,
            Some(_) => return true,
            None if doc.starts_with("     ") && !is_in_text && !follows_paragraph => return true,
            None => {}
        }
        follows_paragraph = !doc.is_empty();
    }
    false
}

#[test]
fn no_test_or_example_is_in_a_target_that_does_not_run_it() {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let output =
        Command::new(env!("CARGO")).args(arguments).current_dir(workspace()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Metadata = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let mut files_read = 0;
    for target in metadata.packages.iter().flat_map(|package| &package.targets) {
        let is_library = target.kind == ["lib"];
        for file in files_of(&target.src_path) {
            let source = read(&file);
            let file = file.display();
            assert!(
                target.test || !has_test(&source),
                "{file} has a test: remove `test = false` from its Cargo.toml"
            );
            assert!(
                target.doctest || !is_library || !has_example(&source),
                "{file} has an example: remove `doctest = false` from its Cargo.toml, or mark the block as `text`"
            );
            files_read += 1;
        }
    }
    assert!(files_read > 500, "only {files_read} files were read");
}

#[test]
fn tests_and_examples_are_recognized() {
    assert!(has_test("mod tests {\n    #[tokio::test(start_paused = true)]\n"));
    assert!(!has_test("/// Like `#[test]`.\nfn f() {}"));
    for (source, is_example) in [
        ("/// ```\n/// f();\n/// ```", true),
        ("//! ```text\n//! a\n//! ```\n    /// ```no_run", true),
        ("/// Use it so:\n///\n///     f();", true),
        ("#![doc = include_str!(\"../README.md\")]", true),
        ("//! ```text\n//!\n//!      a\n//! ```", false),
        ("// ```\n/// - one\n///      and more", false),
    ] {
        assert_eq!(has_example(source), is_example, "{source}");
    }
}
