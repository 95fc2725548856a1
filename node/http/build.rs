//! Embeds the browser UI: a table of files with their compressed forms, which `assets` serves.
//!
//! The UI comes from `frontend/build`, where `make ui` leaves it. If it is not there, an optimised build or
//! `cargo install --git` builds it with npm. Otherwise the table is empty and the node shows a plain page:
//! compiling never requires Node.js.

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// What building the UI reads, relative to the workspace.
const UI_SOURCES: [&str; 11] = [
    "docs",
    "frontend/.npmrc",
    "frontend/package.json",
    "frontend/package-lock.json",
    "frontend/scripts",
    "frontend/src",
    "frontend/static",
    "frontend/svelte.config.js",
    "frontend/tsconfig.json",
    "frontend/vite.config.ts",
    "node/http/src/assets.rs",
];

fn main() -> io::Result<()> {
    let workspace = Path::new(&env::var("CARGO_MANIFEST_DIR").expect("cargo sets it")).join("../..");
    let out = PathBuf::from(env::var("OUT_DIR").expect("cargo sets it"));
    println!("cargo:rerun-if-changed=build.rs");
    // A folder that does not exist yet cannot be watched, so the UI's build touches this file when it ends.
    let touched = workspace.join("frontend/svelte.config.js");
    if touched.exists() {
        println!("cargo:rerun-if-changed={}", touched.display());
    }
    let mut build = workspace.join("frontend/build");
    // Cargo marks its own checkouts with `.cargo-ok`. A developer's debug build never waits for npm.
    let is_for_use =
        env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_none() || workspace.join(".cargo-ok").exists();
    if build.join("index.html").exists() {
        println!("cargo:rerun-if-changed={}", build.display());
    } else if is_for_use {
        match build_ui(&workspace, &out.join("ui")) {
            Ok(built) => build = built,
            Err(error) => println!(
                "cargo:warning=the browser UI is left out: {error}. To get it, install Node.js 20.19 or later with \
                 npm and build again from the Git repository, or install a package that `make package` built"
            ),
        }
    }
    let mut table = String::from("pub(super) static ASSETS: &[Asset] = &[\n");
    match fs::read_to_string(build.join("index.html")) {
        Ok(page) if page.contains("<script>") => {
            println!("cargo:warning=frontend/build is not finished and is left out: run make ui");
        }
        Ok(_) => {
            let mut files = Vec::new();
            walk(&build, &mut files)?;
            files.sort();
            for (number, file) in files.iter().enumerate() {
                entry(&mut table, &build, file, &out.join(format!("asset-{number}")))?;
            }
        }
        Err(_) => {}
    }
    table.push_str("];\n");
    fs::write(out.join("assets.rs"), table)
}

/// Builds a copy of the UI's sources in `scratch`, because a build script must not write among the sources.
/// Returns the folder with the result.
fn build_ui(workspace: &Path, scratch: &Path) -> io::Result<PathBuf> {
    if !workspace.join("frontend").is_dir() {
        return Err(io::Error::other("its sources are not part of this crate"));
    }
    if scratch.exists() {
        fs::remove_dir_all(scratch)?;
    }
    for source in UI_SOURCES {
        println!("cargo:rerun-if-changed={}", workspace.join(source).display());
        copy(&workspace.join(source), &scratch.join(source))?;
    }
    let frontend = scratch.join("frontend");
    for arguments in [["ci", "--include=dev"], ["run", "build"]] {
        let output = Command::new("npm").args(arguments).current_dir(&frontend).output();
        let output = output.map_err(|error| io::Error::other(format!("cannot run npm: {error}")))?;
        if !output.status.success() {
            // Cargo shows a warning's first line only, and `cargo install` deletes the scratch folder.
            let errors = String::from_utf8_lossy(&output.stderr);
            let errors: Vec<&str> = errors.lines().filter(|line| !line.is_empty()).take(5).collect();
            return Err(io::Error::other(format!(
                "npm {} failed ({})",
                arguments.join(" "),
                errors.join("; ")
            )));
        }
    }
    fs::remove_dir_all(frontend.join("node_modules"))?;
    Ok(frontend.join("build"))
}

/// Copies a file, or a folder with everything in it.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        return fs::read_dir(from)?.try_for_each(|entry| {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))
        });
    }
    fs::create_dir_all(to.parent().expect("it is inside the scratch folder"))?;
    fs::copy(from, to).map(drop)
}

fn walk(folder: &Path, into: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            walk(&path, into)?;
        } else {
            into.push(path);
        }
    }
    Ok(())
}

/// A row of the table; compressed forms are columns of the file they are forms of. The bytes are copied to
/// `copy`: a UI that is built anew while the node compiles would pull them away.
fn entry(table: &mut String, build: &Path, file: &Path, copy: &Path) -> io::Result<()> {
    if file.extension().is_some_and(|extension| extension == "br" || extension == "gz") {
        return Ok(());
    }
    let name = file.strip_prefix(build).expect("it was found there").to_string_lossy().replace('\\', "/");
    let mut hasher = DefaultHasher::new();
    hasher.write(&fs::read(file)?);
    fs::copy(file, copy)?;
    let form = |extension: &str| -> io::Result<String> {
        let form = PathBuf::from(format!("{}.{extension}", file.display()));
        if !form.exists() {
            return Ok("None".to_owned());
        }
        let copy = format!("{}.{extension}", copy.display());
        fs::copy(form, &copy)?;
        Ok(format!("Some(include_bytes!({copy:?}))"))
    };
    writeln!(
        table,
        "    Asset {{ path: {:?}, etag: \"\\\"{:016x}\\\"\", plain: include_bytes!({:?}), brotli: {}, gzip: {} }},",
        format!("/{name}"),
        hasher.finish(),
        copy.display().to_string(),
        form("br")?,
        form("gz")?,
    )
    .expect("a string takes everything");
    Ok(())
}
