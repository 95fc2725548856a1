//! Reads what a command prints for `--help`.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::binary;

pub struct Help {
    /// The commands for new users, which only `kepler` itself has.
    pub start: String,
    pub about: String,
    pub usage: String,
    pub sections: Vec<HelpSection>,
    /// Everything from the heading of the examples on.
    pub examples: String,
}

/// A list of subcommands, arguments or flags.
pub struct HelpSection {
    pub title: String,
    pub entries: Vec<HelpEntry>,
}

#[derive(PartialEq)]
pub struct HelpEntry {
    /// Such as `put` or `-n, --limit <N>`.
    pub term: String,
    pub description: String,
}

impl Help {
    /// The help of a command such as `kepler key create`.
    pub fn of(command: &str) -> Result<Self> {
        let mut words = command.split(' ');
        let program = binary(words.next().context("a program")?);
        // The width keeps long examples on one line.
        let out =
            Command::new(program).args(words).arg("--help").env_clear().env("COLUMNS", "1000").output()?;
        ensure!(out.status.success(), "{command} --help ended with {}", out.status);
        Self::parse(&String::from_utf8(out.stdout)?).with_context(|| format!("read {command} --help"))
    }

    fn parse(text: &str) -> Result<Self> {
        let (start, text) = match text.split_once("\n\n") {
            Some(parts) if text.starts_with("Start here:") => parts,
            _ => ("", text),
        };
        let (about, rest) = text.split_once("\nUsage: ").context("no usage")?;
        let (usage, rest) = rest.split_once("\n\n").context("nothing after the usage")?;
        let (lists, examples) = rest.split_at(rest.find("\nExample").unwrap_or(rest.len()));
        let mut sections = Vec::new();
        for line in lists.lines().filter(|line| !line.trim().is_empty()) {
            if line.starts_with(' ') {
                let section: &mut HelpSection = sections.last_mut().context("an entry before any heading")?;
                section.add_line(line)?;
            } else {
                let title = line.strip_suffix(':').with_context(|| format!("not a heading: {line}"))?;
                sections.push(HelpSection { title: title.to_owned(), entries: Vec::new() });
            }
        }
        Ok(Self {
            start: start.to_owned(),
            about: about.trim().to_owned(),
            usage: usage.to_owned(),
            sections,
            examples: examples.trim().to_owned(),
        })
    }
}

impl HelpSection {
    pub fn lists_commands(&self) -> bool {
        self.title.to_lowercase().ends_with("commands")
    }

    fn add_line(&mut self, line: &str) -> Result<()> {
        let text = line.trim();
        // A term is indented by two spaces, or by six if it is a flag without a short form.
        if !line.starts_with("   ") || line.starts_with("      --") {
            let (term, description) = text.split_once("  ").unwrap_or((text, ""));
            self.entries
                .push(HelpEntry { term: term.to_owned(), description: description.trim().to_owned() });
            return Ok(());
        }
        let description = &mut self.entries.last_mut().context("a description before any term")?.description;
        if text == "Possible values:" {
            description.truncate(description.trim_end_matches('.').len());
            description.push('.');
        } else if let Some((value, meaning)) = text.strip_prefix("- ").and_then(|item| item.split_once(": "))
        {
            description.push_str(&format!(" `{value}`: {}.", meaning.trim()));
        } else {
            *description = format!("{description} {text}").trim().to_owned();
        }
        Ok(())
    }
}
