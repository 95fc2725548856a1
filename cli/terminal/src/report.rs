//! What a verb says that handles many files: a line each, then what failed, then a total.
//!
//! On a terminal the first [`LINES`] files have a line each; of more, the bar and the total tell. Off a terminal and in JSON
//! every file has one.

use std::io::IsTerminal as _;
use std::time::Instant;

use anyhow::Result;
use indicatif::ProgressBar;
use kepler_requests::ErrorExt as _;
use serde::Serialize;
use serde_json::json;

use crate::output::{Output, count, size};
use crate::screen::Stream;
use crate::{causes, exit};

/// The most files that have a line of their own on a terminal.
pub const LINES: usize = 20;

/// The most failures that are kept for the end; those beyond are told at once.
const KEPT: usize = 1_000;

/// What happened to many files so far.
pub struct Report<'a> {
    output: &'a Output,
    /// What is done with a file: "stored".
    verb: &'static str,
    /// Nothing but failures is told.
    pub quiet: bool,
    /// How many files still get a line.
    lines: usize,
    /// Runs while files do; hidden off a terminal.
    pub bar: ProgressBar,
    since: Instant,
    done: u64,
    bytes: u64,
    left: u64,
    deleted: u64,
    /// Whether scripts are told the total too.
    with_total: bool,
    failed: u64,
    failures: Vec<causes::Message>,
}

impl<'a> Report<'a> {
    /// A report of files that are `verb`: "stored", say. `many`: on a terminal the bar speaks for all of them.
    pub fn new(output: &'a Output, verb: &'static str, quiet: bool, many: bool) -> Self {
        let lines = match std::io::stdout().is_terminal() && !output.is_json() {
            true if many => 0,
            true => LINES,
            false => usize::MAX,
        };
        let bar = if quiet { ProgressBar::hidden() } else { output.progress(verb, None) };
        let since = Instant::now();
        Self {
            output,
            verb,
            quiet,
            lines,
            bar,
            since,
            done: 0,
            bytes: 0,
            left: 0,
            deleted: 0,
            with_total: false,
            failed: 0,
            failures: Vec::new(),
        }
    }

    /// Tells scripts the total too, on a line of its own.
    pub const fn with_total(mut self) -> Self {
        self.with_total = true;
        self
    }

    /// Reports a dry run: every file gets its line, and there is no bar, since no bytes move.
    pub fn dry_run(output: &'a Output, verb: &'static str, quiet: bool) -> Self {
        Self { quiet, lines: usize::MAX, ..Self::new(output, verb, true, false) }
    }

    /// A file of so many bytes is done.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn done<T: Serialize>(
        &mut self,
        bytes: u64,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> Result<()> {
        self.done += 1;
        self.bytes += bytes;
        self.bar.set_message(format!("{} {}", count(self.done, "file"), self.verb));
        self.line(value, text)
    }

    /// Something was deleted.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn deleted<T: Serialize>(&mut self, value: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
        self.deleted += 1;
        self.line(value, text)
    }

    /// Tells something, if there still are lines for it.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn line<T: Serialize>(&mut self, value: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
        if self.quiet || self.lines == 0 {
            return Ok(());
        }
        self.lines -= 1;
        self.output.print(value, text)
    }

    /// As [`Output::warn`], also if it is quiet.
    pub fn warn(&self, line: &serde_json::Value, text: &str) {
        self.output.warn(line, text);
    }

    /// Whether anything was done or deleted.
    pub const fn has_changes(&self) -> bool {
        self.done + self.deleted > 0
    }

    pub const fn has_failures(&self) -> bool {
        self.failed > 0
    }

    /// Something was there, and stays.
    pub fn left(&mut self) {
        self.left += 1;
    }

    /// A file could not be done; the others go on.
    pub fn failed(&mut self, error: &anyhow::Error) {
        self.failed += 1;
        if self.output.is_json() || self.failures.len() >= KEPT {
            self.output.error(error);
        } else {
            self.failures.push(causes::Message::of(error));
        }
    }

    fn print_failures(&self) {
        self.bar.finish_and_clear();
        for failure in causes::group(Stream::Stderr, &self.failures) {
            self.output.error(&anyhow::Error::msg(failure));
        }
    }

    /// Says what failed, without a total.
    pub fn end_quietly(self) {
        self.print_failures();
    }

    /// Says what failed, and the total.
    ///
    /// # Errors
    /// When a file failed, or standard output is closed.
    pub fn finish(self) -> Result<()> {
        self.print_failures();
        let all = self.done + self.left + self.failed;
        let verb = self.verb;
        let failed = self.failed;
        if !self.quiet && (!self.output.is_json() || self.with_total) {
            let Self { done, bytes, deleted, left, .. } = self;
            let total = json!({ "type": "total", "done": done, "bytes": bytes, "deleted": deleted, "failed": failed });
            self.output.print(&total, |_| {
                let seconds = self.since.elapsed().as_secs_f64();
                let mut text = format!("{} {verb}, {} in {seconds:.1} s", count(done, "file"), size(bytes));
                for (number, what) in [(deleted, "deleted"), (left, "left unchanged")] {
                    if number > 0 {
                        text.push_str(&format!("; {number} {what}"));
                    }
                }
                text
            })?;
        }
        match failed {
            0 => Ok(()),
            _ => Err(anyhow::anyhow!(
                "{failed} of {} not {verb}, for the reasons above{}",
                if all == 1 { "1 file was".to_owned() } else { format!("{all} files were") },
                if all == failed { "" } else { "; all others succeeded" },
            )),
        }
    }

    /// Ends early, for a reason that would stop the other files too.
    pub fn stop(self, error: anyhow::Error) -> anyhow::Error {
        let done = count(self.done, "file");
        match self.finish() {
            Err(closed) if exit::reader_left(&closed) => closed,
            _ => error.context(format!("stopped after {done}")),
        }
    }
}

/// Whether what one file failed of would stop the others too. A name that the disk cannot hold does not: it may be
/// anybody's.
pub fn ends_all(error: &anyhow::Error) -> bool {
    error.is_outage() || exit::reader_left(error) || is_disk_full(error)
}

/// Whether a disk of this machine, or this user's quota on it, is full.
pub fn is_disk_full(error: &anyhow::Error) -> bool {
    let full = |cause: &std::io::Error| {
        matches!(cause.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
    };
    error.chain().filter_map(|cause| cause.downcast_ref()).any(full)
}
