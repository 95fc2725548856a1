//! The page of all settings, from the help of `kepler-node`.

use anyhow::{Result, ensure};

use super::help::{Help, HelpEntry};
use super::markdown::{inline, table};

const INTRODUCTION: &str = "# List of settings

This page is generated from `kepler-node --help`. [Settings](SETTINGS.md) says where to put them and how they are read.

";

pub fn page() -> Result<String> {
    let mut page = INTRODUCTION.to_owned();
    for section in Help::of("kepler-node")?.sections {
        let settings = table(["variable", "default", "meaning"], section.entries.iter().filter_map(row));
        if !settings.is_empty() {
            page += &format!("## {}\n\n{settings}", section.title);
        }
    }
    ensure!(page.contains("| `HTTP_PORT` | 3000 |"), "the settings were not found in the help");
    Ok(page)
}

/// The row of a setting, which the help shows as `--flag <VARIABLE>`. Other entries have none.
fn row(entry: &HelpEntry) -> Option<[String; 3]> {
    let (_, variable) = entry.term.strip_suffix('>')?.split_once(" <")?;
    let description = entry.description.as_str();
    let (meaning, default) = description.split_once(" [default: ").unwrap_or((description, ""));
    Some([format!("`{variable}`"), inline(default.trim_end_matches([']', '.'])), inline(meaning)])
}
