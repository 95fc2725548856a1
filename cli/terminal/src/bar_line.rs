//! The line of the terminal on which progress bars are drawn.
//!
//! A bar is cut to one line, so erasing it never touches a line above. Other output goes through [`print_above`].

use std::io::{self, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use console::{Term, truncate_str};
use indicatif::{ProgressDrawTarget, TermLike};

use crate::screen::Stream;

/// The most lines that wait for the answer to a question.
const MAX_HELD: usize = 10_000;

/// Draws a second, at most.
const REFRESH_RATE: u8 = 20;

static BAR_LINE: Mutex<BarLine> =
    Mutex::new(BarLine { shown: String::new(), open_questions: 0, held: Vec::new() });

struct BarLine {
    /// The bar that is on the screen; empty if there is none.
    shown: String,
    open_questions: usize,
    /// The lines that wait until no question is open.
    held: Vec<(Stream, String)>,
}

impl BarLine {
    fn lock() -> MutexGuard<'static, Self> {
        BAR_LINE.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Holds a line back. Above the limit it returns all lines, because a disturbed question is better than lost output.
    fn hold(&mut self, stream: Stream, text: String) -> Vec<(Stream, String)> {
        self.held.push((stream, text));
        if self.held.len() > MAX_HELD { std::mem::take(&mut self.held) } else { Vec::new() }
    }

    /// Replaces the bar, and returns the old one. A line without a bar is not erased, because it may hold output.
    fn show(&mut self, bar: String) -> String {
        let terminal = Term::buffered_stderr();
        let erased = if self.shown.is_empty() { Ok(()) } else { terminal.clear_line() };
        // A bar that cannot be drawn must not fail the command.
        let _ = erased.and_then(|()| terminal.write_str(&bar)).and_then(|()| terminal.flush());
        std::mem::replace(&mut self.shown, bar)
    }
}

/// Prints a line, and draws the bar again below it. While a question is open, a line for the screen waits for the answer.
pub(crate) fn print_above(stream: Stream, text: String) -> io::Result<()> {
    let mut line = BarLine::lock();
    if line.open_questions > 0 && stream.is_terminal() {
        return line.hold(stream, text).iter().try_for_each(|(stream, text)| write_line(*stream, text));
    }
    if line.shown.is_empty() {
        drop(line);
        return write_line(stream, &text);
    }
    let bar = line.show(String::new());
    let result = write_line(stream, &text);
    line.show(bar);
    result
}

fn write_line(stream: Stream, text: &str) -> io::Result<()> {
    match stream {
        Stream::Stdout => writeln!(io::stdout(), "{text}"),
        Stream::Stderr => writeln!(io::stderr(), "{text}"),
    }
}

/// Keeps bars and other output off the screen until it is dropped.
pub(crate) struct OpenQuestion(());

impl OpenQuestion {
    pub(crate) fn new() -> Self {
        let mut line = BarLine::lock();
        line.open_questions += 1;
        line.show(String::new());
        Self(())
    }
}

impl Drop for OpenQuestion {
    fn drop(&mut self) {
        let mut line = BarLine::lock();
        line.open_questions -= 1;
        if line.open_questions == 0 {
            for (stream, text) in line.held.drain(..) {
                // This fails only if the terminal is gone, which the next result reports.
                let _ = write_line(stream, &text);
            }
        }
    }
}

/// Where a new bar draws itself: nowhere if standard error is no terminal, or a dumb one.
pub(crate) fn draw_target() -> ProgressDrawTarget {
    if ProgressDrawTarget::stderr().is_hidden() {
        return ProgressDrawTarget::hidden();
    }
    ProgressDrawTarget::term_like_with_hz(Box::<Frame>::default(), REFRESH_RATE)
}

/// Collects the text of a bar until it is flushed. A single line needs no cursor movements.
#[derive(Debug, Default)]
struct Frame(Mutex<String>);

impl Frame {
    fn text(&self) -> MutexGuard<'_, String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TermLike for Frame {
    fn width(&self) -> u16 {
        Term::stderr().size().1
    }

    /// A bar that is taller than this would not be drawn at all.
    fn height(&self) -> u16 {
        u16::MAX
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.text().push_str(text);
        Ok(())
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(text)
    }

    fn flush(&self) -> io::Result<()> {
        let text = std::mem::take(&mut *self.text());
        let mut line = BarLine::lock();
        if line.open_questions == 0 {
            line.show(truncate_str(&text, self.width().into(), "").into_owned());
        }
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_up(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_down(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_right(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_left(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_above_the_limit_are_released_in_order() {
        let mut line = BarLine { shown: String::new(), open_questions: 1, held: Vec::new() };
        assert!((0..MAX_HELD).all(|number| line.hold(Stream::Stdout, number.to_string()).is_empty()));
        let released = line.hold(Stream::Stdout, MAX_HELD.to_string());
        assert!(
            released.into_iter().map(|(_, text)| text).eq((0..=MAX_HELD).map(|number| number.to_string()))
        );
        assert!(line.held.is_empty());
    }
}
