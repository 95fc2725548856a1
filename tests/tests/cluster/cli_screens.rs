//! What commands with a progress bar leave on the screen of a terminal.

use anyhow::{Result, ensure};
use kepler_tests::cluster::binary;
use kepler_tests::situations::for_member;
use kepler_tests::terminal::Screen;

use crate::cli::user;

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
    // Each file has a line that begins with its CID, and the bar is drawn again after it.
    check("$kepler get -r anna/docs docs", "", &["baf", "baf", "2 files fetched"])?;
    check("$kepler put -q copy anna/typed", "y\n", &["y", "replace anna/typed (5 B)? (y)es"])?;
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}
