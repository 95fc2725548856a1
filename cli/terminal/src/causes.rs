//! Failures of many files, with each cause stated once.

use std::collections::BTreeMap;

use kepler_requests::step::FileStep;

use crate::screen::{Stream, literal};

/// The text of a failure, and the file that it is about, if any.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Message {
    text: String,
    name: Option<String>,
}

impl Message {
    /// Shows as `NAME: CAUSE`.
    pub fn about(name: &str, cause: &str) -> Self {
        Self { text: format!("{name}: {cause}"), name: Some(name.to_owned()) }
    }

    /// An error is about the file of its [`FileStep`], or else about its outermost context.
    pub(crate) fn of(error: &anyhow::Error) -> Self {
        let name = match error.downcast_ref::<FileStep>() {
            Some(step) => Some(step.name.clone()),
            None => error.source().map(|_| error.to_string()),
        };
        Self { text: format!("{error:#}"), name }
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self { text, name: None }
    }
}

/// For a terminal, joins the messages that differ only in their file's name. A pipe gets each of them.
pub fn group<'a>(stream: Stream, messages: impl IntoIterator<Item = &'a Message>) -> Vec<String> {
    if stream.is_terminal() {
        return by_cause(messages);
    }
    messages.into_iter().map(|message| message.text.clone()).collect()
}

fn by_cause<'a>(messages: impl IntoIterator<Item = &'a Message>) -> Vec<String> {
    let mut texts = Vec::new();
    let mut groups: BTreeMap<String, Vec<(&str, &str)>> = BTreeMap::new();
    for Message { text, name } in messages {
        match name {
            Some(name) => groups.entry(without_name(text, name)).or_default().push((name, text)),
            None => texts.push(text.clone()),
        }
    }
    for (&(name, text), others) in groups.values().filter_map(|group| group.split_first()) {
        let first = if name.contains(' ') { text.replace(name, &literal(name)) } else { text.to_owned() };
        let mut lines = vec![first];
        if !others.is_empty() {
            lines.push(format!("  the same for {} more:", others.len()));
        }
        lines.extend(others.iter().map(|(name, _)| format!("    {}", literal(name))));
        texts.push(lines.join("\n"));
    }
    texts
}

/// Removes `name` wherever it is not part of a longer word.
fn without_name(text: &str, name: &str) -> String {
    let mut rest = text.to_owned();
    for (start, _) in text.rmatch_indices(name) {
        let end = start + name.len();
        if !text[..start].ends_with(char::is_alphanumeric) && !text[end..].starts_with(char::is_alphanumeric)
        {
            rest.replace_range(start..end, "");
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn each_cause_is_stated_once_and_no_file_is_left_out() {
        let refusal = |name: &str| anyhow!("ben may not write {name}").context(FileStep::new("put", &name));
        let messages = [
            Message::of(&refusal("a")),
            Message::about("c", "the disk is full"),
            Message::of(&refusal("Re: b")),
            Message::of(&anyhow!("the disk is full").context("d")),
            Message::of(&anyhow!("paused: the disk is full")),
        ];
        let full = "c: the disk is full\n  the same for 1 more:\n    d";
        let refused = "put a: ben may not write a\n  the same for 1 more:\n    Re: b";
        assert_eq!(by_cause(&messages), ["paused: the disk is full", full, refused]);
        let piped = group(Stream::Stderr, &messages);
        assert_eq!(piped, messages.map(|message| message.text));
    }
}
