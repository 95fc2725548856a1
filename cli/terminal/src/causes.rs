//! Failures of many files, with each cause stated once.

use std::collections::BTreeMap;

use crate::screen::{Stream, literal};

/// The steps that come before a file's name in an error.
const VERBS: [&str; 4] = ["put ", "get ", "delete ", "open "];

/// For a terminal, joins the messages of the form `NAME: CAUSE` that differ only in their name. A pipe gets each of them.
pub fn group<'a>(stream: Stream, messages: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    if stream.is_terminal() { by_cause(messages) } else { messages.into_iter().cloned().collect() }
}

fn by_cause<'a>(messages: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut texts = Vec::new();
    let mut groups: BTreeMap<String, Vec<FileFailure<'_>>> = BTreeMap::new();
    for message in messages {
        match FileFailure::parse(message) {
            Some(failure) => groups.entry(failure.cause_without_name()).or_default().push(failure),
            None => texts.push(message.clone()),
        }
    }
    for (first, others) in groups.values().filter_map(|group| group.split_first()) {
        let mut lines = vec![first.text()];
        if !others.is_empty() {
            lines.push(format!("  the same for {} more:", others.len()));
        }
        lines.extend(others.iter().map(|failure| format!("    {}", literal(failure.name()))));
        texts.push(lines.join("\n"));
    }
    texts
}

struct FileFailure<'a> {
    /// The name, which may follow one of [`VERBS`].
    subject: &'a str,
    cause: &'a str,
}

impl<'a> FileFailure<'a> {
    fn parse(message: &'a str) -> Option<Self> {
        let (subject, cause) = message.split_once(": ")?;
        Some(match cause.split_once(": ") {
            // A sync puts the local path before a step that names the file again.
            Some((step, cause)) if without_verb(step).is_some_and(|name| name.ends_with(subject)) => {
                Self { subject: step, cause }
            }
            _ => Self { subject, cause },
        })
    }

    fn name(&self) -> &str {
        without_verb(self.subject).unwrap_or(self.subject)
    }

    fn cause_without_name(&self) -> String {
        self.cause.replace(self.name(), "")
    }

    fn text(&self) -> String {
        let text = format!("{}: {}", self.subject, self.cause);
        match without_verb(self.subject) {
            Some(name) if name.contains(' ') => text.replace(name, &literal(name)),
            _ => text,
        }
    }
}

fn without_verb(step: &str) -> Option<&str> {
    VERBS.iter().find_map(|verb| step.strip_prefix(verb))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_stated_once_and_no_file_is_left_out() {
        let messages = [
            "a: put d/a: ben may not write d/a: ask anna",
            "c: the disk is full",
            "put d/b: ben may not write d/b: ask anna",
            "no colon",
        ]
        .map(str::to_owned);
        let refused = "put d/a: ben may not write d/a: ask anna\n  the same for 1 more:\n    d/b";
        assert_eq!(by_cause(&messages), ["no colon", refused, "c: the disk is full"]);
        assert_eq!(group(Stream::Stderr, &messages), messages);
    }
}
