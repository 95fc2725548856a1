//! The one parser of `kepler.env`. The unit gets its environment from it, so systemd never reads that file.

use kepler_protocol::typed;

/// The rules of a file. Earlier releases had systemd read the package's file, and existing files keep their meaning.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// A user's file: a value ends with its line, and a backslash is an ordinary character.
    Plain,
    /// The package's file: a backslash escapes, a value may span lines, and a line with `export` has no effect.
    Packaged,
}

/// A line as it was written, together with the lines that continue its value.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct SettingsLine {
    pub text: String,
    pub variable: Option<Variable>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Variable {
    pub name: String,
    pub value: String,
    /// The value as systemd read it, which takes a trailing comment for a part of it.
    pub with_comment: String,
}

impl Variable {
    fn new(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), value: value.to_owned(), with_comment: value.to_owned() }
    }
}

impl SettingsLine {
    /// The line that sets a value, in both syntaxes and in a shell.
    pub fn assigning(name: &str, value: &str) -> Self {
        let text = if value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/@%+=".contains(c)) {
            format!("{name}={value}")
        } else {
            format!("{name}='{}'", value.replace('\'', r"'\''"))
        };
        Self { text, variable: Some(Variable::new(name, value)) }
    }

    pub fn name(&self) -> Option<&str> {
        self.variable.as_ref().map(|variable| variable.name.as_str())
    }
}

pub(super) fn parse(text: &str, syntax: Syntax) -> Vec<SettingsLine> {
    let lines: Vec<&str> = typed::every_line(text).collect();
    let mut rest = &lines[..];
    let mut parsed = Vec::new();
    while let Some(first) = rest.first() {
        let line = match syntax {
            Syntax::Plain => SettingsLine {
                text: (*first).to_owned(),
                variable: plain_variable(first.trim_start().trim_start_matches("export ")),
            },
            Syntax::Packaged => packaged_line(rest),
        };
        rest = &rest[line.text.split('\n').count()..];
        parsed.push(line);
    }
    parsed
}

/// A line that systemd reads as exactly this value.
pub(super) fn for_systemd(name: &str, value: &str) -> String {
    format!("{name}=\"{}\"\n", value.replace('\\', r"\\").replace('"', "\\\""))
}

fn split_name(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim();
    (!name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')).then_some((name, value))
}

fn plain_variable(line: &str) -> Option<Variable> {
    let (name, text) = split_name(line)?;
    Some(match text.trim().strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(inside) => Variable::new(name, &inside.replace(r"'\''", "'")),
        None => Variable::new(name, typed::value(text)),
    })
}

/// The first of `lines`, with as many more as its value needs. A quote that is never closed takes none.
fn packaged_line(lines: &[&str]) -> SettingsLine {
    if split_name(lines[0]).is_some() {
        let mut text = String::new();
        for line in lines {
            text.push_str(line);
            if let Some(variable) = packaged_variable(&text) {
                return SettingsLine { text, variable: Some(variable) };
            }
            text.push('\n');
        }
    }
    SettingsLine { text: lines[0].to_owned(), variable: plain_variable(lines[0]) }
}

/// `None` if the value goes on in the next line. A quote counts only before the first unquoted character.
fn packaged_variable(line: &str) -> Option<Variable> {
    let (name, mut rest) = split_name(line)?;
    let mut value = String::new();
    loop {
        if let Some(quoted) = rest.trim_start().strip_prefix('\'') {
            let (inside, after) = quoted.split_once('\'')?;
            value.push_str(inside);
            rest = after;
            if rest.starts_with(r"\''") {
                value.push('\'');
                rest = &rest[2..];
            }
        } else if let Some(quoted) = rest.trim_start().strip_prefix('"') {
            rest = read_double_quoted(quoted, &mut value)?;
        } else {
            break;
        }
    }
    let bare = unescape(rest.trim_start())?;
    let with_comment = format!("{value}{}", bare.trim_end());
    let is_comment =
        rest.starts_with(char::is_whitespace) && bare.starts_with(if value.is_empty() { "# " } else { "#" });
    if !is_comment {
        value.push_str(typed::value(&bare));
    }
    Some(Variable { name: name.to_owned(), value, with_comment })
}

/// Appends the text up to the closing quote to `value`, and returns what follows that quote.
fn read_double_quoted<'a>(text: &'a str, value: &mut String) -> Option<&'a str> {
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            '"' => return Some(chars.as_str()),
            '\\' => match chars.next()? {
                '\n' => {}
                escaped @ ('"' | '\\' | '`' | '$') => value.push(escaped),
                other => value.extend(['\\', other]),
            },
            other => value.push(other),
        }
    }
}

/// `None` if the text ends with a backslash.
fn unescape(text: &str) -> Option<String> {
    let mut chars = text.chars();
    let mut value = String::new();
    while let Some(next) = chars.next() {
        let meant = if next == '\\' { chars.next()? } else { next };
        if meant != '\n' {
            value.push(meant);
        }
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str, syntax: Syntax) -> Vec<String> {
        parse(text, syntax).into_iter().filter_map(|line| Some(line.variable?.value)).collect()
    }

    #[test]
    fn both_syntaxes_read_what_people_type() {
        for (line, value) in [
            ("A=\"attic\" # Anna's room", "attic"),
            ("A = attic # upstairs", "attic"),
            ("A=/mnt/Anna's disk", "/mnt/Anna's disk"),
            (r"A='/mnt/Anna'\''s disk'", "/mnt/Anna's disk"),
            ("A=/mnt/Disk #1", "/mnt/Disk #1"),
            ("A=#secret", "#secret"),
            ("A=\"unclosed", "\"unclosed"),
        ] {
            for syntax in [Syntax::Plain, Syntax::Packaged] {
                assert_eq!(values(&format!("{line}\r\nB=next"), syntax), [value, "next"], "{line}");
            }
        }
    }

    #[test]
    fn files_of_earlier_releases_keep_their_meaning() {
        for (text, packaged, plain) in [
            (r"A=/mnt/My\ Disk", &["/mnt/My Disk"][..], &[r"/mnt/My\ Disk"][..]),
            (r#"A="a\$b\c""#, &[r"a$b\c"], &[r"a\$b\c"]),
            ("A=a,\\\nb\nB=c", &["a,b", "c"], &["a,\\", "c"]),
            ("A='/a\n\n/b'", &["/a\n\n/b"], &["'/a"]),
            ("export A=1", &[], &["1"]),
        ] {
            assert_eq!(values(text, Syntax::Packaged), packaged, "{text}");
            assert_eq!(values(text, Syntax::Plain), plain, "{text}");
        }
    }

    #[test]
    fn written_values_are_read_back() {
        for value in ["", "''", "/mnt/Disk # 1", "it's", "$HOME `id` \\\"", "\\"] {
            assert_eq!(values(&SettingsLine::assigning("A", value).text, Syntax::Packaged), [value]);
            assert_eq!(values(&for_systemd("A", value), Syntax::Packaged), [value]);
        }
    }
}
