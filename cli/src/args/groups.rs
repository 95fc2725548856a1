//! Parses the command line, and lists the commands of `kepler --help` under headings.
//!
//! clap has only one heading for subcommands, so the list is rendered into the help template.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory as _, FromArgMatches as _};

use super::Args;

/// Headings and their commands, in the order shown. Any other command is listed under [`OTHER`].
const GROUPS: [(&str, &[&str]); 6] = [
    ("Transfer commands", &["put", "get", "cat", "append", "sync", "mount"]),
    ("File commands", &["ls", "find", "stat", "du", "mkdir", "cp", "mv", "rm", "watch"]),
    ("History commands", &["log", "restore", "snapshot", "history"]),
    ("Access commands", &["login", "logout", "open", "share", "user", "key", "quota"]),
    ("Setup commands", &["init", "invite", "join", "https", "start", "stop", "reset", "node", "dev"]),
    (
        "Operator commands",
        &[
            "status", "health", "tasks", "doctor", "cluster", "disk", "backup", "alert", "verify", "scrub",
            "repair", "locate", "events",
        ],
    ),
];
const OTHER: &str = "Other commands";

/// Parses the program's arguments.
///
/// # Errors
/// The arguments are invalid, or they ask for help or the version.
pub fn parse(arguments: Vec<OsString>) -> Result<Args, clap::Error> {
    let command = Args::command();
    let template = template(&command);
    let matches = command.help_template(template).try_get_matches_from(&arguments);
    Args::from_arg_matches(&matches.map_err(|error| suggest_parent(error, &arguments))?)
}

/// Points from a subcommand that was typed without its parent to the whole command, such as `kepler cluster status`.
fn suggest_parent(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    // This succeeds only if the unknown word is at the top level.
    let lenient = Args::command().allow_external_subcommands(true).try_get_matches_from(arguments);
    let Some(word) = lenient.as_ref().ok().and_then(|matches| matches.subcommand_name()) else {
        return error;
    };
    let mut commands: Vec<String> = Args::command()
        .get_subcommands()
        .filter(|parent| parent.find_subcommand(word).is_some())
        .map(|parent| format!("kepler {} {word}", parent.get_name()))
        .collect();
    // A word that several parents have, such as `list`, may as well stand for a similar command, such as `ls`.
    if commands.len() != 1
        && let Some(ContextValue::Strings(similar)) = error.get(ContextKind::SuggestedSubcommand)
    {
        commands.extend_from_slice(similar);
    }
    if !commands.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
    }
    error
}

fn template(command: &Command) -> String {
    let heading = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let visible = || command.get_subcommands().filter(|verb| !verb.is_hide_set());
    let width = visible().map(|verb| verb.get_name().len()).max().unwrap_or(0);
    let grouped = GROUPS.iter().map(|(title, names)| {
        (*title, names.iter().filter_map(|name| command.find_subcommand(name)).collect::<Vec<_>>())
    });
    let others = visible().filter(|verb| !GROUPS.iter().any(|(_, names)| names.contains(&verb.get_name())));

    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, verbs) in grouped.chain([(OTHER, others.collect())]) {
        let _ = writeln!(text, "\n{heading}{title}:{heading:#}");
        for verb in verbs {
            let about = verb.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(text, "  {literal}{:width$}{literal:#}  {about}", verb.get_name());
        }
    }
    text + &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subcommand_without_its_parent_points_to_the_whole_command() {
        let refusal =
            |line: &str| parse(line.split(' ').map(OsString::from).collect()).expect_err(line).to_string();
        for (line, tip) in [
            ("kepler redundancy", "exists: 'kepler cluster redundancy'"),
            ("kepler --json redundancy 4+2 --wait", "exists: 'kepler cluster redundancy'"),
            ("kepler drain /mnt/a", "exists: 'kepler disk drain'"),
            ("kepler forget", "'kepler cluster forget', 'kepler disk forget'"),
            ("kepler list", "'kepler key list'"),
            ("kepler list", "'ls'"),
            ("kepler helth", "'health'"),
        ] {
            assert!(refusal(line).contains(tip), "{line}: {}", refusal(line));
        }
        assert!(!refusal("kepler cluster list").contains("kepler key list"));
    }

    #[test]
    fn help_lists_every_command_once_under_a_heading() {
        let help = parse(vec!["kepler".into(), "--help".into()]).expect_err("help").to_string();
        for verb in Args::command().get_subcommands().filter(|verb| !verb.is_hide_set()) {
            let line = format!("\n  {} ", verb.get_name());
            assert_eq!(help.matches(&line).count(), 1, "{line:?} in {help}");
        }
        assert!(help.contains("Transfer commands:\n  put "), "{help}");
        assert!(help.contains("Other commands:\n  completions "), "{help}");
    }
}
