//! What commands leave on the screen of a terminal.

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, binary};
use kepler_tests::command::user;
use kepler_tests::situations::for_member;
use kepler_tests::terminal::Screen;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_progress_bar_takes_one_line_and_erases_nothing_else() -> Result<()> {
    let cluster = for_member(1).await?;
    let node = &cluster.nodes[0];
    node.put("docs/lines", "first\nlast\n").await?;
    node.put("docs/unended", "first\nlast").await?;
    let folder = tempfile::tempdir()?;
    let mut anna = user(node, folder.path()).command(&[]);
    anna.env("kepler", binary("kepler")).env("HOME", folder.path());

    let mut wrong = Vec::new();
    // The expected lines are given by their beginnings.
    let mut check = |script: &str, typed: &str, expected: &[&str]| {
        let screen = Screen::after(script, typed, &anna)?;
        let lines = screen.lines();
        let begins = |(line, start): (&String, &&str)| line.starts_with(start) && !line.contains("B/s");
        if lines.len() != expected.len() || !lines.iter().zip(expected).all(begins) {
            wrong.push(format!("`{script}` left {lines:?}"));
        } else if screen.rows_used() > expected.len() + 1 {
            wrong.push(format!("the bar of `{script}` took several lines"));
        }
        anyhow::Ok(())
    };
    for file in ["anna/docs/lines", "anna/docs/unended"] {
        check(&format!("$kepler get {file} -"), "", &["first", "last"])?;
        check(&format!("$kepler get {file} - | cat"), "", &["first", "last"])?;
        check(&format!("$kepler get -q {file} /dev/tty"), "", &["first", "last"])?;
        check(&format!("$kepler cat {file}"), "", &["first", "last"])?;
    }
    check("$kepler get -q anna/docs/lines copy", "", &[])?;
    check("$kepler put -q - anna/typed", "typed\u{4}\u{4}", &["typed"])?;
    // The first program of a pipeline asks for a password, and waits for longer than a bar's tick.
    let asking = "(sleep 1; printf 'password:' >&2; sleep 1; echo >&2; echo secret)";
    check(&format!("{asking} | $kepler put -q - anna/piped"), "", &["password:"])?;
    check("printf 'a '; $kepler get anna/docs/unended -", "", &["a first", "last"])?;
    // Each file has a line, and the bar is drawn again after it.
    check("$kepler get -r anna/docs docs", "", &["fetched docs/", "fetched docs/", "2 files fetched"])?;
    check("$kepler put -q copy anna/typed", "y\n", &["y", "replace anna/typed (5 B)? (y)es"])?;
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everyday_commands_fit_the_screen_and_their_times_can_be_typed_back() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let long_name = "docs/Minutes of the meeting at 2026-03-01T12:00:00Z with all the neighbours";
    node.put("docs/a", "first").await?;
    node.put("docs/a", "second").await?;
    let folder = tempfile::tempdir()?;
    let mut owner = user(node, folder.path()).command(&[]);
    owner.env("kepler", binary("kepler")).env("HOME", folder.path()).env("TZ", "IST-5:30");
    owner.env("KEPLER_URL", node.url().trim_start_matches("http://"));
    let run = |line: &str| {
        let screen = Screen::after(&format!("$kepler {line}"), "", &owner)?;
        let text = screen.lines().join("\n");
        ensure!(screen.overflowed_lines().is_empty(), "{line}:\n{text}");
        let looks_like_an_error = text.contains("kepler: ");
        ensure!(looks_like_an_error == line.starts_with("get missing"), "{line}:\n{text}");
        Ok(text)
    };

    for (line, expected) in [
        ("|| true", "Start here:"),
        ("--help", "undelete"),
        ("sync --help", "kepler sync --status ~/Documents"),
        ("list || true", "'ls'"),
        ("get docs/a", "fetched "),
        (&format!("put a '{long_name}'"), long_name),
        ("ls docs", long_name),
        ("ls -l docs", long_name),
        ("stat docs/a", "written"),
        ("ls --deleted", "no deleted files"),
        ("get missing || true", "kepler: error: "),
        ("quota docs 10GB", "10 GB"),
        ("quota", "10 GB"),
        ("quota | cat", "9.3 GiB"),
        ("status", "files"),
        ("health || true", "NODE"),
        ("tasks", "TASK"),
        ("cluster members", "alive"),
    ] {
        let text = run(line)?;
        ensure!(text.contains(expected), "{line}:\n{text}");
    }

    let log = run("log docs/a")?;
    let mut times = log.lines().filter(|row| row.starts_with('2')).filter_map(|row| row.split("  ").next());
    for content in ["second", "first"] {
        let time = times.next().with_context(|| format!("too few versions:\n{log}"))?;
        let shown = run(&format!("get docs/a --at {time} -"))?;
        ensure!(!time.ends_with('Z') && shown.ends_with(content), "--at {time}:\n{shown}");
    }
    Ok(())
}
