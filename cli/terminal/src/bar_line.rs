//! The line of the terminal on which progress bars are drawn.
//!
//! A bar is cut to one line, so erasing it never touches a line above. Other output goes through [`print_above`].

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use console::{Term, truncate_str};
use indicatif::{ProgressDrawTarget, TermLike};

/// Draws a second, at most.
const REFRESH_RATE: u8 = 20;

static BAR_LINE: Mutex<BarLine> = Mutex::new(BarLine { shown: String::new(), open_questions: 0 });

struct BarLine {
    /// The bar that is on the screen; empty if there is none.
    shown: String,
    open_questions: usize,
}

impl BarLine {
    fn lock() -> MutexGuard<'static, Self> {
        BAR_LINE.lock().unwrap_or_else(PoisonError::into_inner)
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

/// Runs `print`, which writes whole lines, and draws the bar again below them.
pub(crate) fn print_above<T>(print: impl FnOnce() -> T) -> T {
    let mut line = BarLine::lock();
    if line.shown.is_empty() {
        drop(line);
        return print();
    }
    let bar = line.show(String::new());
    let result = print();
    line.show(bar);
    result
}

/// Keeps all bars off the screen until it is dropped.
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
        BarLine::lock().open_questions -= 1;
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
