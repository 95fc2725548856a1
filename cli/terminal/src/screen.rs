//! Whether a person reads the output, and the layout of text for that person.
//!
//! Commands write their text as a pipe gets it: in long lines, with times in UTC. On its way to a terminal it is wrapped,
//! and its times become local. [`literal`] exempts a part of it from both.

use std::io::{self, IsTerminal as _};
use std::sync::OnceLock;

use console::Term;
use jiff::tz::TimeZone;

use crate::layout::{self, Layout};

static TERMINALS: OnceLock<Terminals> = OnceLock::new();

struct Terminals {
    has_stdout: bool,
    has_stderr: bool,
    /// The program's arguments that the layout would otherwise break or change.
    typed_names: Vec<String>,
}

/// Turns the layout on for the streams that are terminals. Without this call, as in unit tests, both count as pipes.
pub fn detect() {
    let arguments = std::env::args_os().filter_map(|argument| argument.into_string().ok());
    TERMINALS.get_or_init(|| Terminals {
        has_stdout: io::stdout().is_terminal(),
        has_stderr: io::stderr().is_terminal(),
        typed_names: arguments.filter(|argument| layout::may_change(argument)).collect(),
    });
}

/// Whether results go to a terminal as text.
pub fn is_terminal() -> bool {
    Stream::Stdout.is_terminal()
}

/// Marks a name or a command in a result, so that it is shown as it is. The text must go to [`Output`](crate::output::Output).
pub fn literal(text: impl std::fmt::Display) -> String {
    let text = text.to_string();
    if is_terminal() { layout::mark_literal(&text) } else { text }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// Results.
    Stdout,
    /// Errors, notes and questions.
    Stderr,
}

impl Stream {
    /// Whether it goes to a terminal as text.
    pub fn is_terminal(self) -> bool {
        TERMINALS.get().is_some_and(|terminals| match self {
            Self::Stdout => terminals.has_stdout,
            Self::Stderr => terminals.has_stderr,
        })
    }

    /// The columns that its terminal has now; `None` for a pipe.
    pub fn width(self) -> Option<usize> {
        let terminal = match self {
            Self::Stdout => Term::stdout,
            Self::Stderr => Term::stderr,
        };
        self.is_terminal().then(|| terminal().size().1.into())
    }

    /// The text as this stream shows it.
    pub fn fit(self, text: &str) -> String {
        match self.layout() {
            Some(layout) => layout.fit(text),
            None if is_terminal() => layout::without_delimiters(text),
            None => text.to_owned(),
        }
    }

    pub(crate) fn layout(self) -> Option<Layout<'static>> {
        Some(Layout { width: self.width()?, zone: TimeZone::system(), names: &TERMINALS.get()?.typed_names })
    }
}
