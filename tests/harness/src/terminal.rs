//! A terminal of 80 columns, judged by what stays on its screen.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

/// The width of the terminal.
const COLUMNS: usize = 80;

/// The screen after a program has ended. It never scrolls.
#[derive(Debug, Default)]
pub struct Screen {
    rows: Vec<Vec<char>>,
    row: usize,
    /// At [`COLUMNS`], the next character begins a new row.
    column: usize,
    /// The rows whose text did not fit.
    overflowed: Vec<usize>,
}

impl Screen {
    /// Runs a shell script that must succeed in a pseudo-terminal, where a person types `typed`.
    ///
    /// The script gets the folder and the environment of `like`.
    pub fn after(script: &str, typed: &str, like: &Command) -> Result<Self> {
        let mut command = Command::new("script");
        command.args(["-qec", &format!("set -e; stty cols {COLUMNS} rows 24; {script}"), "/dev/null"]);
        command.current_dir(like.get_current_dir().context("the command has no folder")?);
        for (key, value) in like.get_envs() {
            match value {
                Some(value) => command.env(key, value),
                None => command.env_remove(key),
            };
        }
        command.env("TERM", "xterm").env("SHELL", "/bin/sh");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("run script")?;
        // It stays open, because its end would type a Ctrl-D.
        let mut keyboard = child.stdin.take().context("no input")?;
        keyboard.write_all(typed.as_bytes())?;
        let output = child.wait_with_output()?;
        let screen = Self::render(&String::from_utf8_lossy(&output.stdout))?;
        ensure!(output.status.success(), "`{script}` ended with {}: {:#?}", output.status, screen.lines());
        Ok(screen)
    }

    /// The rows down to the last one with text, without trailing blanks.
    pub fn lines(&self) -> Vec<String> {
        let text: Vec<String> = self.rows.iter().map(String::from_iter).collect();
        text.join("\n").trim_end().lines().map(|line| line.trim_end().to_owned()).collect()
    }

    /// The rows that the terminal had to wrap.
    pub fn overflowed_lines(&self) -> Vec<String> {
        self.overflowed.iter().map(|row| String::from_iter(&self.rows[*row])).collect()
    }

    /// How many rows have ever had text, erased or not.
    pub const fn rows_used(&self) -> usize {
        self.rows.len()
    }

    fn render(output: &str) -> Result<Self> {
        let mut screen = Self::default();
        let mut rest = output;
        while let Some(character) = rest.chars().next() {
            rest = &rest[character.len_utf8()..];
            match character {
                '\r' => screen.column = 0,
                '\n' => screen.row += 1,
                '\u{1b}' => {
                    let code = rest.strip_prefix('[').context("an unknown escape code")?;
                    let end = code.find(char::is_alphabetic).context("an unfinished escape code")?;
                    screen.obey(&code[..end], &code[end..=end])?;
                    rest = &code[end + 1..];
                }
                _ => screen.print(character),
            }
        }
        Ok(screen)
    }

    fn print(&mut self, character: char) {
        if self.column == COLUMNS {
            self.overflowed.push(self.row);
            self.row += 1;
            self.column = 0;
        }
        if self.rows.len() <= self.row {
            self.rows.resize(self.row + 1, vec![' '; COLUMNS]);
        }
        self.rows[self.row][self.column] = character;
        self.column += 1;
    }

    /// Moves the cursor or erases text. Colours are ignored.
    fn obey(&mut self, argument: &str, command: &str) -> Result<()> {
        let steps = argument.parse().unwrap_or(1);
        match (command, argument) {
            ("A", _) => self.row = self.row.saturating_sub(steps),
            ("B", _) => self.row += steps,
            ("K", "" | "2") => {
                let from = if argument.is_empty() { self.column } else { 0 };
                if let Some(row) = self.rows.get_mut(self.row) {
                    row[from..].fill(' ');
                }
            }
            ("m", _) => {}
            _ => bail!("the test's terminal does not know the escape code [{argument}{command}"),
        }
        Ok(())
    }
}
