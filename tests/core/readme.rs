//! Runs the commands of the README as they are written, and checks the links of all documents.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api;
use kepler_tests::cluster::{binary, client};
use kepler_tests::programs::demand;
use kepler_tests::repository::{pages_in, read, root, runnable_blocks};
use kepler_tests::terminal::Screen;
use kepler_tests::waits::eventually;
use tempfile::TempDir;

/// The flag of a variable, as `--help` shows it: every variable is also a flag.
pub fn flag(variable: &str) -> String {
    format!("--{} <", variable.to_lowercase().replace('_', "-"))
}

/// The README's ports are fixed: whoever uses them holds this, in this process or another.
fn fixed_ports() -> Result<File> {
    // To lock it, reading is enough: it may be another user's.
    let path = std::env::temp_dir().join("kepler-fixed-ports.lock");
    let lock = File::open(&path).or_else(|_| File::create(&path))?;
    lock.lock()?;
    Ok(lock)
}

/// A folder as after `make build`: the README and `dist/`.
fn as_built() -> Result<TempDir> {
    let folder = tempfile::tempdir()?;
    std::fs::create_dir(folder.path().join("dist"))?;
    for program in ["kepler-node", "kepler"] {
        std::os::unix::fs::symlink(binary(program), folder.path().join("dist").join(program))?;
    }
    std::fs::copy(root().join("README.md"), folder.path().join("README.md"))?;
    Ok(folder)
}

/// The shell blocks of the README, in order.
fn blocks() -> Result<Vec<String>> {
    let readme = read("README.md")?;
    Ok(runnable_blocks(&readme).into_iter().map(str::to_owned).collect())
}

/// Processes that are stopped by SIGTERM when the test ends, and waited for.
struct Running(Vec<Child>);

impl Drop for Running {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = Command::new("kill").args(["-TERM", &child.id().to_string()]).status();
        }
        for child in &mut self.0 {
            let _ = child.wait();
        }
    }
}

/// The environment of a newcomer: nothing of ours.
fn shell(folder: &Path, line: &str) -> Command {
    let mut command = Command::new("bash");
    command.args(["-euo", "pipefail", "-c", line]).current_dir(folder).env_clear();
    command.envs(std::env::vars().filter(|(key, _)| matches!(key.as_str(), "PATH" | "HOME" | "TMPDIR")));
    command
}

async fn all_see_each_other(ports: &[u16]) -> Result<()> {
    let client = client();
    eventually("the README's nodes see each other", async || {
        for port in ports {
            let url = format!("http://127.0.0.1:{port}/v1/cluster");
            let Ok(answer) = client.get(url).send().await else { return false };
            let Ok(bytes) = answer.bytes().await else { return false };
            let Ok(cluster) = serde_json::from_slice::<api::Cluster>(&bytes) else { return false };
            if cluster.members.iter().filter(|m| m.status == api::Status::Alive).count() < ports.len() {
                return false;
            }
            let ready = client.get(format!("http://127.0.0.1:{port}/readyz")).send().await;
            if !ready.is_ok_and(|answer| answer.status().is_success()) {
                return false;
            }
        }
        true
    })
    .await
}

#[tokio::test]
async fn every_command_of_the_readme_does_what_it_says() -> Result<()> {
    let _ports = fixed_ports()?;
    let folder = as_built()?;
    let blocks = blocks()?;
    let nodes: Vec<&String> = blocks.iter().filter(|block| block.contains("kepler-node")).collect();
    ensure!(nodes.len() == 3, "the README has three terminals, not {}", nodes.len());
    let mut running = Running(Vec::new());
    let mut ports = Vec::new();
    for block in nodes {
        let line = block.trim();
        let port = line.split_whitespace().find_map(|word| word.strip_prefix("HTTP_PORT="));
        ports.push(port.context("each has its HTTP_PORT")?.parse::<u16>()?);
        let log = File::create(folder.path().join(format!("{}.log", running.0.len())))?;
        let mut command = shell(folder.path(), &format!("exec env {line}"));
        running.0.push(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
    }
    all_see_each_other(&ports).await?;

    for block in blocks.iter().filter(|block| !block.contains("kepler-node")) {
        // `make test` runs this test, and the next one covers `make run`.
        let is_covered = block.lines().all(|line| line.is_empty() || line.starts_with("make "));
        ensure!(is_covered, "no test runs this block of the README:\n{block}");
    }
    check_transcript(folder.path(), running.0[0].id())
}

/// Runs the README's transcript on a terminal, and looks for its output in order. `…` stands for any text.
fn check_transcript(folder: &Path, node_a_pid: u32) -> Result<()> {
    let readme = read("README.md")?;
    let transcript =
        readme.split("```").find_map(|block| block.strip_prefix("console\n")).context("a transcript")?;
    let commands: Vec<&str> = transcript.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    let script = commands.join("\n").replace("NODE_A_PID", &node_a_pid.to_string());
    let printed = Screen::after(&script, "", &shell(folder, ""))?.lines().join("\n");
    let mut rest = printed.as_str();
    for shown in transcript.lines().filter(|line| !line.starts_with("$ ")).flat_map(|line| line.split('…'))
    {
        rest = rest.split_once(shown).with_context(|| format!("{shown:?} is missing in:\n{printed}"))?.1;
    }
    Ok(())
}

#[tokio::test]
async fn make_run_starts_what_it_says_to_open_and_type() -> Result<()> {
    demand("curl")?;
    let _ports = fixed_ports()?;
    let folder = as_built()?;
    let makefile = std::fs::read_to_string(root().join("Makefile"))?;
    let recipe = makefile.split("\nrun:").nth(1).and_then(|rest| rest.lines().nth(1));
    ensure!(makefile.contains("\nDIST ?= dist\n"), "dist is where make build leaves the binaries");
    let line = recipe.context("the recipe of run")?.trim().replace("$(DIST)", "dist");
    let log = folder.path().join("said");
    let said = File::create(&log)?;
    let child = shell(folder.path(), &format!("exec {line}"))
        .stdin(Stdio::null())
        .stdout(said.try_clone()?)
        .stderr(said)
        .spawn()?;
    let running = Running(vec![child]);
    eventually("it says that it is ready", async || {
        std::fs::read_to_string(&log).is_ok_and(|text| text.contains("Ctrl-C"))
    })
    .await?;
    let text = std::fs::read_to_string(&log)?;
    // What it says to type, typed.
    let typed: Vec<&str> =
        text.lines().filter(|l| l.starts_with("  export ") || l.starts_with("  kepler ")).collect();
    ensure!(typed.len() == 5, "{text}");
    // The last two are for clients of S3, which see what was stored.
    let s3 = "curl --fail --aws-sigv4 aws:amz:$AWS_DEFAULT_REGION:s3 --user $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY \
              --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' $AWS_ENDPOINT_URL/docs | grep readme.md";
    let path = "PATH=$PWD/dist:$PATH";
    let out = shell(folder.path(), &format!("{path}\n{}\n{s3}", typed.join("\n"))).output()?;
    ensure!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    // What it says to open, opened.
    let url = text.split_whitespace().find(|word| word.starts_with("http://")).context("an address")?;
    let page = client().get(url).send().await?;
    ensure!(page.status().is_success(), "{url} answers {}", page.status());
    drop(running);
    for port in 3001..=3003 {
        ensure!(std::net::TcpListener::bind(("127.0.0.1", port)).is_ok(), "port {port} is still in use");
    }
    println!("readme: make run, what it says to open and type");
    Ok(())
}

#[test]
fn the_readme_knows_the_variables_and_their_defaults() -> Result<()> {
    let readme = read("README.md")?;
    let help = Command::new(binary("kepler-node")).arg("--help").env_clear().output()?;
    let help = String::from_utf8(help.stdout)?;
    let defaults = Command::new(binary("kepler-node"))
        .args(["--node-id", "some-node", "--print-config"])
        .env_clear()
        .output()?;
    let defaults = String::from_utf8(defaults.stdout)?;
    let (mut variables, mut checked) = (0, 0);
    let rows = readme.lines().filter_map(|line| line.strip_prefix("| `"));
    for row in rows.filter(|row| row.starts_with(|c: char| c.is_ascii_uppercase())) {
        let mut cells = row.split(" | ");
        let (names, default) = (cells.next().unwrap_or_default(), cells.next().unwrap_or_default());
        for name in names.split(", ").map(|name| name.trim_matches('`')) {
            ensure!(help.contains(&flag(name)), "kepler-node does not know {name}");
            variables += 1;
            if default.parse::<u64>().is_ok() {
                let line = defaults.lines().find(|line| line.starts_with(name));
                let line = line.with_context(|| format!("--print-config does not show {name}"))?;
                ensure!(
                    line.split(|c: char| !c.is_ascii_digit()).any(|word| word == default),
                    "{name}: {line}"
                );
                checked += 1;
            }
        }
    }
    ensure!(variables >= 12 && checked >= 6, "{variables} variables and {checked} defaults found");
    println!("readme: {variables} variables, {checked} defaults");
    Ok(())
}

/// The lines of a page that are outside its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

/// The targets of a page's links and pictures, except those on the web.
fn local_links(page: &str) -> Vec<&str> {
    let mut targets = Vec::new();
    for line in prose(page) {
        for (opening, closing) in [("](", ')'), (" src=\"", '"'), (" srcset=\"", '"')] {
            targets.extend(line.split(opening).skip(1).filter_map(|rest| rest.split(closing).next()));
        }
    }
    targets.retain(|target| !target.contains("://"));
    targets
}

/// The anchor that GitHub gives a heading, or `None` for any other line.
pub fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    Some(title.chars().filter(|&c| c.is_alphanumeric() || c == '-' || c == '_').collect())
}

#[test]
fn links_between_documents_lead_somewhere() -> Result<()> {
    let top =
        ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "tests/README.md"].map(PathBuf::from);
    let (mut links, mut broken) = (0, Vec::new());
    for page in top.into_iter().chain(pages_in("docs")?) {
        let text = read(&page)?;
        for link in local_links(&text) {
            let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() { page.clone() } else { page.with_file_name(path) };
            let exists = root().join(&target).exists()
                && (fragment.is_empty() || prose(&read(&target)?).filter_map(anchor).any(|a| a == fragment));
            if !exists {
                broken.push(format!("{}: {link}", page.display()));
            }
            links += 1;
        }
    }
    ensure!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    ensure!(links > 200, "only {links} links were found");
    println!("documents: {links} links");
    Ok(())
}

#[test]
fn every_page_is_two_clicks_from_the_readme() -> Result<()> {
    let (readme, contents) = (read("README.md")?, read("docs/README.md")?);
    ensure!(local_links(&readme).contains(&"docs/README.md"), "the README does not link to the manual");
    let mut listed: Vec<PathBuf> =
        local_links(&contents).iter().map(|link| Path::new("docs").join(link)).collect();
    listed.push(PathBuf::from("docs/README.md"));
    for page in pages_in("docs")? {
        ensure!(listed.contains(&page), "docs/README.md does not list {}", page.display());
    }
    Ok(())
}
