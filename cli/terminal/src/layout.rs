//! Wraps text at words, and makes its times local.
//!
//! A word is never broken, so that it can be copied: the terminal wraps one that is wider than the screen. Text in backticks
//! or double quotes, a marked literal and a shell command on its own line or after `run:` each count as one word.

use console::measure_text_width;
use jiff::tz::TimeZone;

use crate::local_time;

/// Stands on both sides of a literal. Unicode reserves this character for a program's internal use.
const DELIMITER: char = '\u{fdd0}';

/// The first words of lines that are shell commands.
const PROGRAMS: [&str; 5] = ["kepler", "kepler-node", "sudo", "export", "restic"];

/// The units that stay on the line of their number.
const UNITS: [&str; 11] = ["%", "s", "B", "kB", "MB", "GB", "TB", "KiB", "MiB", "GiB", "TiB"];

/// The rules of one terminal.
pub(crate) struct Layout<'a> {
    pub(crate) width: usize,
    pub(crate) zone: TimeZone,
    /// Names that count as one word wherever they appear.
    pub(crate) names: &'a [String],
}

struct Word<'a> {
    blanks_before: &'a str,
    text: String,
}

impl Layout<'_> {
    /// Wraps each line, and makes times local.
    pub(crate) fn fit(&self, text: &str) -> String {
        text.split('\n').map(|line| self.wrap(line)).collect::<Vec<_>>().join("\n")
    }

    /// Makes the times of a line local, without wrapping it.
    pub(crate) fn localize(&self, line: &str) -> String {
        self.words(line).iter().flat_map(|word| [word.blanks_before, &word.text]).collect()
    }

    fn wrap(&self, line: &str) -> String {
        if is_command(line) {
            return without_delimiters(line);
        }
        let words = self.words(line);
        let indent = self.hanging_indent(&words);
        let mut wrapped = String::new();
        let mut column = 0;
        for Word { blanks_before, text } in &words {
            let length = measure_text_width(text);
            if column == 0 || column + blanks_before.len() + length <= self.width {
                wrapped.push_str(blanks_before);
                column += blanks_before.len();
            } else {
                column = indent.min(self.width.saturating_sub(length));
                wrapped.push('\n');
                wrapped.push_str(&" ".repeat(column));
            }
            wrapped.push_str(text);
            column += length;
        }
        wrapped
    }

    /// A row such as `label  text` continues below its text. Any other line continues two columns in.
    fn hanging_indent(&self, words: &[Word<'_>]) -> usize {
        let mut column = 0;
        for (index, word) in words.iter().enumerate() {
            column += word.blanks_before.len();
            if index > 0 && word.blanks_before.len() > 1 && column <= self.width / 3 {
                return column;
            }
            column += measure_text_width(&word.text);
        }
        words.first().map_or(0, |word| word.blanks_before.len()) + 2
    }

    fn words<'a>(&self, line: &'a str) -> Vec<Word<'a>> {
        let mut words = Vec::new();
        let mut rest = line;
        while let Some(start) = rest.find(|c| c != ' ') {
            let (blanks_before, from_word) = rest.split_at(start);
            let follows_colon = words.last().is_some_and(|word: &Word<'_>| word.text.ends_with(':'));
            let length = if follows_colon && from_word.starts_with("kepler ") {
                from_word.len()
            } else {
                self.word_length(from_word)
            };
            let (word, after) = from_word.split_at(length);
            let text = match local_time::convert(word, &self.zone) {
                Some(local) if self.name_length(word).is_none() => local,
                _ => without_delimiters(word),
            };
            words.push(Word { blanks_before, text });
            rest = after;
        }
        words
    }

    /// The bytes of the word that `text` starts with.
    fn word_length(&self, text: &str) -> usize {
        let mut end = 0;
        while let Some(next) = text[end..].chars().next() {
            let (word, rest) = text.split_at(end);
            if next == ' ' && !is_quantity(word, rest) {
                break;
            }
            end += self.name_length(rest).or_else(|| quoted_length(rest)).unwrap_or(next.len_utf8());
        }
        end
    }

    fn name_length(&self, text: &str) -> Option<usize> {
        self.names.iter().filter(|name| text.starts_with(name.as_str())).map(String::len).max()
    }
}

/// The bytes of the quotation or literal that `text` starts with.
fn quoted_length(text: &str) -> Option<usize> {
    let quote = text.chars().next().filter(|first| ['`', '"', DELIMITER].contains(first))?;
    let inner = text[quote.len_utf8()..].find(quote)?;
    Some(inner + 2 * quote.len_utf8())
}

/// Whether `word` is a number, and `rest` starts with a blank and a unit.
fn is_quantity(word: &str, rest: &str) -> bool {
    let next = rest.split([' ', ',', ';', ':', '.', ')']).nth(1);
    word.ends_with(|c: char| c.is_ascii_digit()) && next.is_some_and(|next| UNITS.contains(&next))
}

fn is_command(line: &str) -> bool {
    let first_after_variables = line.split_whitespace().find(|word| !word.contains('='));
    first_after_variables.is_some_and(|program| PROGRAMS.contains(&program))
}

/// Whether the layout could break this name, or take it for a time.
pub(crate) fn may_change(name: &str) -> bool {
    name.trim().contains(' ') || local_time::convert(name, &TimeZone::UTC).is_some()
}

/// Makes each line of `text` one word.
pub(crate) fn mark_literal(text: &str) -> String {
    let escaped = text.replace(DELIMITER, &DELIMITER.escape_unicode().to_string());
    escaped.lines().map(|line| format!("{DELIMITER}{line}{DELIMITER}")).collect::<Vec<_>>().join("\n")
}

pub(crate) fn without_delimiters(text: &str) -> String {
    text.replace(DELIMITER, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fit(text: &str) -> String {
        let names = ["My Best Photos".to_owned(), "2020-01-01T00:00:00Z".to_owned()];
        Layout { width: 24, zone: TimeZone::fixed(jiff::tz::offset(1)), names: &names }.fit(text)
    }

    #[test]
    fn a_line_continues_with_a_hanging_indent() {
        assert_eq!(fit("one two three four fives six\n\nend\n"), "one two three four fives\n  six\n\nend\n");
        assert_eq!(fit("  one two three four five"), "  one two three four\n    five");
        assert_eq!(fit("files  one two three four five"), "files  one two three\n       four five");
        assert_eq!(fit("文文文文文文 文文文文文文"), "文文文文文文\n  文文文文文文");
        assert_eq!(fit("a 5\" disk and one stray ` here"), "a 5\" disk and one stray\n  ` here");
    }

    #[test]
    fn text_that_people_copy_is_never_broken() {
        for whole in ["`kepler key list`.", "\"a b c d e f\"", "My Best Photos/a", "(1.5 GiB)"] {
            assert_eq!(fit(&format!("now have a look at {whole}")), format!("now have a look at\n  {whole}"));
        }
        assert_eq!(fit("free it with: kepler rm -r a"), "free it with:\n  kepler rm -r a");
        assert_eq!(fit("if so, run: kepler rm -r a"), "if so, run:\n  kepler rm -r a");
        let link = "http://nas:3000/share#0123456789";
        assert_eq!(fit(&format!("open {link} now")), format!("open\n{link}\n  now"));
        let command = "  AWS_REGION=eu kepler backup restore s3:bucket";
        assert_eq!(fit(command), command);
        let names = " a  name with 2026-03-01T12:00:00Z in it \nb";
        assert_eq!(fit(&mark_literal(names)), names);
        assert_eq!(fit(&mark_literal("a\u{fdd0}")), r"a\u{fdd0}");
    }

    #[test]
    fn a_time_becomes_local_unless_it_was_typed() {
        assert_eq!(fit("valid until 2026-03-01T12:00:00Z."), "valid until\n  2026-03-01 13:00:00.");
        assert_eq!(fit("rm 2020-01-01T00:00:00Z:"), "rm 2020-01-01T00:00:00Z:");
    }
}
