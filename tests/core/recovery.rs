//! The disasters of the page "When the worst has happened", each resolved by the commands that are printed there.

mod damaged;
mod export;
mod rejoining;
mod restores;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, Node, binary};
use kepler_tests::command::text;
use kepler_tests::programs::search_path;
use kepler_tests::repository::read;
use kepler_tests::waits::eventually;

/// An operator in a folder of their own.
struct Operator {
    folder: tempfile::TempDir,
    url: String,
}

impl Operator {
    fn of(node: &Node) -> Result<Self> {
        Ok(Self { folder: tempfile::tempdir()?, url: node.url() })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs a script that must end with this exit code.
    fn run(&self, code: i32, script: &str) -> Result<Output> {
        let programs = binary("kepler").parent().context("a folder")?.display().to_string();
        let mut bash = Command::new("bash");
        bash.args(["-euo", "pipefail", "-c", script]).current_dir(self.folder.path()).env_clear();
        bash.env("HOME", self.folder.path()).env("PATH", format!("{programs}:{}", search_path()));
        let out = bash.env("KEPLER_URL", &self.url).output()?;
        let (stdout, stderr) = (text(&out.stdout), text(&out.stderr));
        ensure!(out.status.code() == Some(code), "{script} ended with {}:\n{stdout}\n{stderr}", out.status);
        Ok(out)
    }

    /// Runs the page's block with this label. Its example paths are replaced, and so are its names of nodes.
    fn follow(&self, code: i32, label: &str, paths: &[(&str, &Path)]) -> Result<Output> {
        let page = read("docs/guide/RECOVERY.md")?;
        let block = page.split_once(&format!("<!-- tested by: {label} -->\n```sh\n"));
        let (block, _) =
            block.and_then(|(_, rest)| rest.split_once("```")).context("the page has no such block")?;
        let script = block.replace("attic pi", "node-b node-c").replace("nas-", "node-a-");
        self.run(
            code,
            &paths.iter().fold(script, |script, (from, to)| script.replace(from, &to.to_string_lossy())),
        )
    }

    /// The name, type, mode, time, link target and content of everything in a folder.
    fn describe(&self, folder: &Path) -> Result<String> {
        let list = "find . -mindepth 1 -printf '%p %y %m %T@ %l\\n' -type f -exec cksum {} + | sort";
        Ok(text(&self.run(0, &format!("cd '{}'; {list}", folder.display()))?.stdout).to_owned())
    }
}

/// Gives a node that has not started a chunk disk, which gets a copy of the database every second.
fn add_disk(node: &mut Node) -> Result<PathBuf> {
    let disk = node.data.with_extension("disk");
    std::fs::create_dir(&disk)?;
    node.set("CHUNK_DIRS", &disk.to_string_lossy());
    node.set("DATABASE_COPY_INTERVAL_SECS", "1");
    Ok(disk)
}

/// Waits until the database copy on a disk has this many versions, and the bytes of these small files.
async fn await_copy(operator: &Operator, disk: &Path, versions: usize, small: &[&str]) -> Result<()> {
    let has_small: String = small.iter().map(|name| format!("; test -f probe/{name}")).collect();
    let export = format!("kepler-node export {} --to probe --json > probe.json || true", disk.display());
    let script = format!("rm -rf probe; {export}; grep -q '\"versions\":{versions}}}' probe.json{has_small}");
    eventually("a copy of the database", async || operator.run(0, &script).is_ok()).await
}

fn kill_all(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(Node::kill);
}
