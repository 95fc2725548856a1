//! Questions to a person at a terminal before something is replaced or deleted. Scripts are never asked.

use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use tokio::sync::{Mutex, oneshot};

use crate::bar_line::OpenQuestion;
use crate::flags::Replace;
use crate::output::visible;
use crate::screen::Stream;

/// How one program run decides it, for any number of files.
pub struct Confirm {
    policy: Policy,
    /// "All" was the answer to an earlier question.
    all: AtomicBool,
    /// One question at a time.
    turn: Mutex<()>,
}

/// What happens where something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    Replace,
    /// It stays.
    Leave,
    /// A person is asked.
    Ask,
}

impl Confirm {
    /// By the flags; without any, a person at a terminal is asked.
    pub fn new(flags: Replace, json: bool) -> Self {
        let policy = match flags {
            Replace { force: true, .. } => Policy::Replace,
            Replace { no_clobber: true, .. } => Policy::Leave,
            _ if is_interactive(json) => Policy::Ask,
            _ => Policy::Replace,
        };
        Self { policy, all: AtomicBool::new(false), turn: Mutex::new(()) }
    }

    /// What happens where something is, as far as it is known by now.
    pub fn policy(&self) -> Policy {
        if self.all.load(Ordering::Relaxed) { Policy::Replace } else { self.policy }
    }

    /// Whether `what` is replaced.
    pub async fn replace(&self, what: &str) -> Result<bool> {
        let _turn = self.turn.lock().await;
        if self.policy() != Policy::Ask {
            return Ok(self.policy() == Policy::Replace);
        }
        let answer = ask(&format!("replace {what}? (y)es, (n)o, (a)ll:")).await?;
        let all = matches!(answer.as_str(), "a" | "all");
        self.all.fetch_or(all, Ordering::Relaxed);
        Ok(all || matches!(answer.as_str(), "y" | "yes"))
    }
}

/// Whether a person is there to answer a question.
pub fn is_interactive(json: bool) -> bool {
    !json && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Asks whether to go on.
///
/// # Errors
/// The answer is not yes, or standard input cannot be read.
pub async fn require_yes(question: &str) -> Result<()> {
    anyhow::ensure!(is_yes(question).await?, "cancelled: nothing was changed");
    Ok(())
}

/// Asks a question whose default answer is no.
pub async fn is_yes(question: &str) -> Result<bool> {
    Ok(matches!(ask(&format!("{question} [y/N]")).await?.as_str(), "y" | "yes"))
}

/// Prints a prompt and returns the answer in lower case.
pub async fn ask(prompt: &str) -> Result<String> {
    let _question = OpenQuestion::new();
    let prompt = format!("{} ", Stream::Stderr.fit(&visible(prompt)));
    // A detached thread: transfers continue meanwhile, and the program can exit without an answer.
    let (sender, answer) = oneshot::channel();
    std::thread::spawn(move || {
        let mut line = String::new();
        let asked = std::io::stderr().write_all(prompt.as_bytes());
        let read = asked.and_then(|()| std::io::stdin().lock().read_line(&mut line));
        let _ = sender.send(read.map(|_| line));
    });
    Ok(answer.await??.trim().to_lowercase())
}
