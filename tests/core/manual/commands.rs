//! The page of all commands, from their help.

use anyhow::{Result, ensure};

use super::help::{Help, HelpEntry};
use super::markdown::{code_block, inline, link, paragraphs, table};

const INTRODUCTION: &str = "# Commands

This page is generated from `--help`. The options of `kepler` itself apply to all its commands.
[Command line rules](CLI.md) covers scripts, times and patterns.

";

pub fn page() -> Result<String> {
    let top = Help::of("kepler")?;
    let global: Vec<&HelpEntry> = top.sections.iter().flat_map(|section| &section.entries).collect();
    let mut page = INTRODUCTION.to_owned();
    page += &describe("kepler", &top, &[]);
    page += &describe_subcommands("kepler", &top, &global)?;
    page += &describe("kepler-node export", &Help::of("kepler-node export")?, &[]);
    ensure!(page.contains("## kepler key create\n"), "the subcommands were not found in the help");
    Ok(page)
}

fn describe_subcommands(command: &str, help: &Help, global: &[&HelpEntry]) -> Result<String> {
    let mut text = String::new();
    let lists = help.sections.iter().filter(|section| section.lists_commands());
    for entry in lists.flat_map(|section| &section.entries).filter(|entry| !is_help(entry)) {
        let subcommand = format!("{command} {}", entry.term);
        if subcommand == "kepler node" {
            text += "## kepler node\n\nRun `kepler-node` with [its settings](VARIABLES.md).\n\n";
            continue;
        }
        if entry.description.starts_with("Another name for") {
            text += &format!("## {subcommand}\n\n{}.\n\n", entry.description);
            continue;
        }
        let help = Help::of(&subcommand)?;
        text += &describe(&subcommand, &help, global);
        text += &describe_subcommands(&subcommand, &help, global)?;
    }
    Ok(text)
}

/// One command's section, without the entries in `global`.
fn describe(command: &str, help: &Help, global: &[&HelpEntry]) -> String {
    let mut text = format!("## {command}\n\n");
    text += &paragraphs(&help.about);
    text += &code_block("text", &help.start);
    text += &code_block("text", &help.usage);
    for section in &help.sections {
        let entries = section.entries.iter().filter(|entry| !is_help(entry) && !global.contains(entry));
        let rows = entries.map(|entry| {
            let term = if section.lists_commands() {
                link("", &format!("{command} {}", entry.term))
            } else {
                format!("`{}`", entry.term)
            };
            [term, inline(&entry.description)]
        });
        text += &table([section.title.to_lowercase().as_str(), "meaning"], rows);
    }
    text + &code_block("text", &help.examples)
}

fn is_help(entry: &HelpEntry) -> bool {
    entry.term == "help" || entry.term == "-h, --help"
}
