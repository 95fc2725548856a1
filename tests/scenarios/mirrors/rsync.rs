//! Random changes to a tree, synchronized up and down, must give what `rsync -a` gives. `SEED=N SEEDS=1` runs one seed.
//!
//! Paths, types, contents, modes and the times of files are compared, and whether the command succeeded. The times of folders
//! and links are tested in `trees.rs`: rsync leaves them to the clock where it could not finish a folder.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use kepler_sim::seeds;
use kepler_tests::cluster::binary;
use kepler_tests::command::text;
use kepler_tests::programs::demand;

use super::Desk;

/// Twins by case and by Unicode form, and names that sort between `a` and `a/`.
const NAMES: [&str; 9] = ["a", "A", "a.o", "a b", "ab", "data", "caf\u{e9}", "cafe\u{301}", "{x}"];

const PATTERNS: [&str; 17] = [
    "*.o",
    "data",
    "/a",
    "a/data",
    "data/*",
    "data/**",
    "/data/***",
    "**/a/A",
    "a/**/a.o",
    "/*/ab",
    "[aA]",
    "caf*",
    "a?",
    "a**o",
    "{x}",
    "*/a b",
    "data/",
];

const ROUNDS: usize = 5;

/// The mode, time and contents or link target of each path.
type Tree = BTreeMap<PathBuf, (u32, i64, Vec<u8>)>;

#[tokio::test(flavor = "multi_thread")]
async fn sync_up_and_down_gives_what_rsync_gives() -> Result<()> {
    demand("rsync")?;
    let desk = Desk::new(&[]).await?;
    for seed in seeds(80, 4) {
        compare(&desk, seed).with_context(|| format!("seed {seed}"))?;
    }
    Ok(())
}

fn compare(desk: &Desk, seed: u64) -> Result<()> {
    let mut rng = Rng::with_seed(seed);
    let top = desk.folder.path().join(seed.to_string());
    let [source, up, down, mirror] = ["source", "up", "down", "mirror"].map(|name| format!("{seed}/{name}/"));
    let store = format!("kepler:anna/{seed}");
    fs::create_dir_all(top.join("source"))?;
    let mut clock = 1_000_000_000;
    for round in 0..ROUNDS {
        for _ in 0..if round == 0 { 25 } else { 8 } {
            clock += 2;
            change(&mut rng, &top.join("source"), clock)?;
        }
        // Up, with rules. The store is then fetched whole, to see what it holds.
        let flags = draw_flags(&mut rng, &top)?;
        both(desk, &flags, [&source, &store], [&source, &up])?;
        ensure!(
            run(
                desk,
                &binary("kepler"),
                &["--delete", "--force"].map(str::to_owned),
                ["sync", &store, &mirror]
            )?,
            "fetch"
        );
        equal(&top, "mirror", "up").with_context(|| format!("round {round}, up, {flags:?}"))?;

        // Down, with other rules.
        let flags = draw_flags(&mut rng, &top)?;
        let expected = format!("{seed}/expected/");
        both(desk, &flags, [&store, &down], [&mirror, &expected])?;
        equal(&top, "down", "expected").with_context(|| format!("round {round}, down, {flags:?}"))?;
    }
    Ok(())
}

/// Runs both programs, which must agree on success.
fn both(desk: &Desk, flags: &[String], ours: [&str; 2], theirs: [&str; 2]) -> Result<()> {
    // The rules may exclude every file of the source.
    let force = flags.contains(&"--delete".to_owned()).then(|| "--force".to_owned());
    let our_flags: Vec<String> = flags.iter().cloned().chain(force).collect();
    let kepler = run(desk, &binary("kepler"), &our_flags, ["sync", ours[0], ours[1]])?;
    let rsync = run(desk, Path::new("rsync"), flags, ["-a", theirs[0], theirs[1]])?;
    ensure!(kepler == rsync, "{ours:?} {flags:?}: kepler succeeded: {kepler}, rsync: {rsync}");
    Ok(())
}

fn run(desk: &Desk, program: &Path, flags: &[String], args: [&str; 3]) -> Result<bool> {
    let out = desk.command(program).args(args).args(flags).output()?;
    if !out.status.success() {
        println!("{} {args:?} {flags:?}: {}", program.display(), text(&out.stderr));
    }
    Ok(out.status.success())
}

fn draw_flags(rng: &mut Rng, top: &Path) -> Result<Vec<String>> {
    let mut flags: Vec<String> = (rng.u8(..3) > 0).then(|| "--delete".to_owned()).into_iter().collect();
    for index in 0..rng.usize(..4) {
        let pattern = PATTERNS[rng.usize(..PATTERNS.len())];
        let file = top.join(format!("rules{index}"));
        fs::write(&file, format!("# a comment\n{pattern}\n"))?;
        let path = file.display().to_string();
        let (flag, value) = match rng.u8(..8) {
            0 => ("--include", pattern),
            1 => ("--include-from", &*path),
            2 => ("--exclude-from", &*path),
            _ => ("--exclude", pattern),
        };
        flags.push(format!("{flag}={value}"));
    }
    Ok(flags)
}

/// Makes one random path a file, a link, a folder or nothing, or changes its mode or name.
fn change(rng: &mut Rng, root: &Path, clock: u64) -> Result<()> {
    let mut path = root.to_owned();
    let is_folder = |path: &Path| path.symlink_metadata().is_ok_and(|found| found.is_dir());
    while is_folder(&path) && (path == root || rng.u8(..4) > 0) {
        path.push(NAMES[rng.usize(..NAMES.len())]);
    }
    let clear = |path: &Path| match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    };
    let other = path.with_file_name(NAMES[rng.usize(..NAMES.len())]);
    let exists = path.symlink_metadata().is_ok_and(|found| !found.is_symlink());
    match rng.u8(..12) {
        0 if exists => fs::set_permissions(&path, Permissions::from_mode(0o700 | rng.u32(..0o100)))?,
        // Rules for folders only match `data`. It stays a folder, since we keep an excluded folder that rsync replaces.
        0 | 1 | 3.. if path.ends_with("data") => fs::create_dir_all(&path)?,
        1 if exists && other != path && !other.ends_with("data") => {
            clear(&other).and_then(|()| fs::rename(&path, &other))?
        }
        2 => clear(&path)?,
        3 => clear(&path).and_then(|()| symlink(NAMES[rng.usize(..NAMES.len())], &path))?,
        4..=7 => clear(&path).and_then(|()| fs::create_dir(&path))?,
        _ => {
            clear(&path)?;
            fs::write(&path, rng.alphabetic().to_string().repeat(rng.usize(..3)))?;
            File::open(&path)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(clock))?;
        }
    }
    Ok(())
}

fn equal(top: &Path, ours: &str, theirs: &str) -> Result<()> {
    let (ours, theirs) = (tree(&top.join(ours))?, tree(&top.join(theirs))?);
    let differs = |path: &&PathBuf| ours.get(*path) != theirs.get(*path);
    match ours.keys().chain(theirs.keys()).find(differs) {
        Some(path) => {
            anyhow::bail!("{path:?}: kepler has {:?}, rsync has {:?}", ours.get(path), theirs.get(path))
        }
        None => Ok(()),
    }
}

fn tree(root: &Path) -> Result<Tree> {
    let (mut found, mut folders) = (Tree::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let metadata = path.symlink_metadata()?;
            let bytes = match metadata.file_type() {
                kind if kind.is_symlink() => fs::read_link(&path)?.into_os_string().into_encoded_bytes(),
                kind if kind.is_dir() => Vec::new(),
                _ => fs::read(&path)?,
            };
            let time = if metadata.is_file() { metadata.mtime() } else { 0 };
            found.insert(path.strip_prefix(root)?.to_owned(), (metadata.mode(), time, bytes));
            folders.extend(metadata.is_dir().then_some(path));
        }
    }
    Ok(found)
}
