//! The progress bar, and the output as text or JSON lines.

use std::cell::Cell;
use std::io::Write as _;
use std::path::Path;

use bytesize::ByteSize;
use indicatif::{ProgressBar, ProgressStyle};
use kepler_types::chunk::ChunkId;
use kepler_types::holes::Holes;
use kepler_types::wording::count;
use serde::Serialize;

/// The most read errors that are printed: a dying disk has one for each chunk.
const MAX_WARNINGS: u64 = 100;

/// One line of the output. A `path` of a file is relative to the target.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Line {
    /// A database was read.
    Database { path: String, node: Option<String>, versions: u64 },
    /// A database could not be read, or only in part.
    DamagedDatabase { path: String, error: String, names_may_be_missing: bool },
    /// A file or link is complete.
    File { name: String, path: String, size: u64, cid: ChunkId },
    /// A file has holes. It has no path if nothing of it was found.
    Incomplete {
        name: String,
        path: Option<String>,
        size: u64,
        #[serde(flatten)]
        holes: Holes,
    },
    /// A name could not be exported.
    Failed { name: String, error: String },
    /// A read error that other sources may make up for.
    Warning { error: String },
    /// The last line.
    Total(Total),
}

/// The sums of an export.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Total {
    /// Nothing is known to be missing.
    complete: bool,
    files: u64,
    bytes: u64,
    /// Those of the files that an earlier export has written.
    pub already_there: u64,
    incomplete: u64,
    failed: u64,
    /// Chunks that were saved without a name.
    pub unnamed: u64,
    /// Chunks that no exported file uses, and that were not saved.
    pub unused: u64,
    read_errors: u64,
    pub names_may_be_missing: bool,
}

pub struct Report {
    json: bool,
    bar: ProgressBar,
    warnings: Cell<u64>,
    pub total: Total,
}

impl Report {
    pub fn new(json: bool) -> Self {
        // The bar hides itself if standard error is no terminal.
        let bar = if json { ProgressBar::hidden() } else { ProgressBar::no_length() };
        Self { json, bar, warnings: Cell::new(0), total: Total::default() }
    }

    /// Shows how many entries of a source were read.
    pub fn begin_counting(&self, source: &Path) {
        self.begin("reading {wide_msg} {human_pos}");
        self.bar.set_message(source.display().to_string());
    }

    /// Shows how many of these bytes were written.
    pub fn begin_writing(&self, bytes: u64) {
        self.begin("{wide_bar} {bytes:>10} / {total_bytes:10} {binary_bytes_per_sec:>12} {eta:>5}");
        self.bar.set_length(bytes);
    }

    fn begin(&self, template: &str) {
        self.bar.set_style(ProgressStyle::with_template(template).expect("the template is ours"));
        self.bar.reset();
    }

    pub fn advance(&self, by: u64) {
        self.bar.inc(by);
    }

    pub fn warn(&self, error: &anyhow::Error) {
        if self.warnings.replace(self.warnings.get() + 1) < MAX_WARNINGS {
            self.print(&Line::Warning { error: format!("{error:#}") });
        }
    }

    pub fn line(&mut self, line: &Line) {
        let total = &mut self.total;
        match line {
            Line::File { size, .. } => (total.files, total.bytes) = (total.files + 1, total.bytes + size),
            Line::Incomplete { .. } => total.incomplete += 1,
            Line::Failed { .. } => total.failed += 1,
            Line::DamagedDatabase { names_may_be_missing, .. } => {
                total.names_may_be_missing |= names_may_be_missing
            }
            Line::Database { .. } | Line::Warning { .. } | Line::Total(_) => {}
        }
        self.print(line);
    }

    /// Prints the sums, and returns whether the export is complete.
    pub fn finish(self) -> bool {
        self.bar.finish_and_clear();
        let complete = self.total.incomplete + self.total.failed == 0 && !self.total.names_may_be_missing;
        self.print(&Line::Total(Total { complete, read_errors: self.warnings.get(), ..self.total }));
        complete
    }

    /// Prints why the export has ended early.
    pub fn fail(self, error: &anyhow::Error) {
        self.bar.finish_and_clear();
        let line = match self.json {
            true => serde_json::json!({ "error": format!("{error:#}"), "exit": 1 }).to_string(),
            false => format!("kepler-node: {error:#}"),
        };
        let _ = writeln!(std::io::stderr(), "{line}");
    }

    /// A closed pipe does not end a rescue.
    fn print(&self, line: &Line) {
        let text = if self.json { serde_json::to_string(line).ok() } else { describe(line) };
        if let Some(text) = text {
            let _ = self.bar.suspend(|| writeln!(std::io::stdout(), "{text}"));
        }
    }
}

/// The line for people; none for a file that is where its name says.
fn describe(line: &Line) -> Option<String> {
    Some(match line {
        Line::Database { path, node, versions } => {
            format!(
                "read {path}: {} of {}",
                count(*versions, "version"),
                node.as_deref().unwrap_or("an unknown node")
            )
        }
        Line::DamagedDatabase { path, error, names_may_be_missing } => {
            let result =
                if *names_may_be_missing { "files may be missing" } else { "the others make up for it" };
            format!("damaged: {path} ({error}); {result}")
        }
        Line::File { name, path, .. } if name == path => return None,
        Line::File { name, path, .. } => format!("saved {name} as {path}"),
        Line::Incomplete { name, path: None, size, .. } => format!("lost: {name} ({})", ByteSize(*size)),
        Line::Incomplete { name, path: Some(path), size, holes } => {
            let missing = ByteSize(holes.missing);
            let size = ByteSize(*size);
            let ranges = holes.ranges();
            format!("incomplete: {name} lacks {missing} of {size}, at bytes {ranges}; saved as {path}")
        }
        Line::Failed { name, error } => format!("failed: {name}: {error}"),
        Line::Warning { error } => format!("warning: {error}"),
        Line::Total(total) => summary(total),
    })
}

fn summary(total: &Total) -> String {
    let mut text = format!("exported {} ({})", count(total.files, "file"), ByteSize(total.bytes));
    for (number, noun, what) in [
        (total.already_there, "file", "already there, and verified"),
        (
            total.incomplete,
            "file",
            "incomplete or lost: if more disks are left, export again with all of them",
        ),
        (total.failed, "name", "failed"),
        (total.read_errors, "read", "failed"),
        (total.unnamed, "chunk", "without a name saved in kepler-unnamed/"),
        (
            total.unused,
            "chunk",
            "not used, of past versions or of files that no database lists: --unnamed saves them",
        ),
    ] {
        if number > 0 {
            text += &format!("\n{} {what}", count(number, noun));
        }
    }
    if total.names_may_be_missing {
        text += "\nfiles may be missing, because a database is damaged or none was found";
    }
    text
}
