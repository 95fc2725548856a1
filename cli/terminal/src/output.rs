//! Results, errors, notes and progress bars.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use console::{Color, style};
use indicatif::{ProgressBar, ProgressStyle};
use kepler_protocol::node_id::NodeId;
use kepler_requests::Listener;
pub use kepler_types::wording::count;
use serde::Serialize;
use serde_json::json;

use crate::bar_line::{self, print_above};
use crate::escaping::plain_json;
pub use crate::escaping::visible;
use crate::exit;
use crate::screen::Stream;
pub use crate::screen::{is_terminal, literal};
pub use crate::sizes::{limit, size, size_beside};
pub use crate::table::{table, table_with_optional};

const COUNTER_TEMPLATE: &str = "{msg:30!} {spinner} {bytes:>10} {binary_bytes_per_sec:>12}";

/// Where results go: for people or for scripts.
#[derive(Clone, Copy)]
pub struct Output {
    json: bool,
}

impl Output {
    /// JSON for scripts, or text for people.
    pub const fn new(json: bool) -> Self {
        Self { json }
    }

    /// Whether scripts are to read it.
    pub const fn is_json(&self) -> bool {
        self.json
    }

    /// Prints a value as one line of JSON, or what `text` makes of it.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn print<T: Serialize>(&self, value: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
        let line = if self.json {
            plain_json(&serde_json::to_string(value)?)
        } else {
            Stream::Stdout.fit(&visible(&text(value)))
        };
        if !line.is_empty() {
            print_above(Stream::Stdout, line)?;
        }
        Ok(())
    }

    /// The same for a stream of results: off a terminal it is JSON unasked, for a program reads it.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn stream<T: Serialize>(&self, value: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
        let json = self.json || !std::io::stdout().is_terminal();
        Self::new(json).print(value, text)
    }

    /// Says what went wrong, with its causes.
    pub fn error(&self, error: &anyhow::Error) {
        if self.json {
            complain(&plain_json(&exit::to_json(error).to_string()));
        } else {
            message("kepler: error: ", &format!("{error:#}"));
        }
    }

    /// Tells a person something beside the result; scripts are spared.
    pub fn note(&self, text: &str) {
        if !self.json {
            message("", text);
        }
    }

    /// Warns of something that scripts must know too: they get `line`, and people get `text`.
    pub fn warn(&self, line: &serde_json::Value, text: &str) {
        if self.json {
            complain(&plain_json(&line.to_string()))
        } else {
            self.note(&format!("warning: {text}"))
        }
    }

    /// Prints a client's notices as warnings.
    pub fn listener(self) -> Listener {
        Arc::new(move |notice| self.warn(&json!(notice), &notice.to_string()))
    }

    /// A bar over `total` bytes, or a counter where the total is unknown; silent off a terminal.
    pub fn progress(&self, label: &str, total: Option<u64>) -> ProgressBar {
        let template = match total {
            Some(_) => {
                "{msg:24!} {wide_bar} {bytes:>10} / {total_bytes:10} {binary_bytes_per_sec:>12} {eta:>3}"
            }
            None => COUNTER_TEMPLATE,
        };
        let bar = self.bar(template, total).with_message(visible(label));
        if !bar.is_hidden() {
            bar.tick();
            bar.enable_steady_tick(Duration::from_millis(200));
        }
        bar
    }

    /// A counter that is drawn only when bytes arrive, because the program that sends them may first ask for a password.
    pub fn stream_progress(&self, label: &str) -> ProgressBar {
        self.bar(COUNTER_TEMPLATE, None).with_message(visible(label))
    }

    /// A bar that counts what is called so, with whatever its message says; silent off a terminal.
    pub fn counter(&self, what: &str) -> ProgressBar {
        self.bar(&format!("{{bar:12}} {{human_pos}} / {{human_len}} {what}  {{msg}}"), Some(0))
    }

    fn bar(&self, template: &str, length: Option<u64>) -> ProgressBar {
        if self.json {
            return ProgressBar::hidden();
        }
        let style = ProgressStyle::with_template(template).expect("the template is ours");
        ProgressBar::with_draw_target(length, bar_line::draw_target()).with_style(style)
    }
}

/// Prints a line to standard error. If that is closed, the failure cannot be reported.
pub fn complain(line: &str) {
    let _ = print_above(Stream::Stderr, with_coloured_label(Stream::Stderr.fit(line)));
}

fn with_coloured_label(line: String) -> String {
    for (label, colour) in
        [("kepler: error:", Color::Red), ("error:", Color::Red), ("warning:", Color::Yellow)]
    {
        if Stream::Stderr.is_terminal()
            && let Some(rest) = line.strip_prefix(label)
        {
            return format!("{}{rest}", style(label).for_stderr().fg(colour).bold());
        }
    }
    line
}

/// Prints a message to standard error. In a log it begins with the program's name. On a terminal that would make every
/// note look like an error, so it begins with `label` there.
fn message(label: &str, text: &str) {
    let prefix = if Stream::Stderr.is_terminal() { label } else { "kepler: " };
    complain(&visible(&format!("{prefix}{text}")));
}

/// A state as its JSON spells it, such as `alive`.
pub fn word(status: &impl serde::Serialize) -> String {
    serde_json::to_value(status).ok().and_then(|v| v.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Seconds in the largest unit that divides them.
pub fn period(secs: u64) -> String {
    let units =
        [(31_557_600, "year"), (2_630_016, "month"), (86_400, "day"), (3_600, "hour"), (60, "minute")];
    let (length, unit) = units
        .into_iter()
        .find(|(length, _)| secs > 0 && secs.is_multiple_of(*length))
        .unwrap_or((1, "second"));
    let number = secs / length;
    format!("{number} {unit}{}", if number == 1 { "" } else { "s" })
}

/// Nodes in a sentence.
pub fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::as_str).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_shown_exactly_in_its_largest_unit() {
        for (secs, shown) in [
            (31_557_600, "1 year"),
            (2_592_000, "30 days"),
            (86_400, "1 day"),
            (129_600, "36 hours"),
            (61, "61 seconds"),
        ] {
            assert_eq!(period(secs), shown);
        }
    }
}
