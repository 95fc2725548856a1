//! Parses the command line, and lists the commands of `kepler --help` under headings.
//!
//! clap has only one heading for subcommands, so the list is rendered into the help template.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _};

use super::Args;

/// Headings and their commands, in the order shown. Any other command is listed under [`OTHER`].
const GROUPS: [(&str, &[&str]); 6] = [
    ("Transfer commands", &["put", "get", "cat", "append", "sync", "mount"]),
    ("File commands", &["ls", "find", "stat", "du", "mkdir", "cp", "mv", "rm", "watch"]),
    ("History commands", &["log", "restore", "snapshot", "history"]),
    ("Access commands", &["login", "logout", "open", "share", "access", "user", "key", "quota"]),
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

/// The definition of the command line, for help and manual pages.
///
/// clap lists the flags without a heading first. So in a command that has headings, the global flags get a last one.
pub fn command() -> Command {
    let command = Args::command();
    let global_flags = command.get_arguments().filter(|flag| flag.is_global_set());
    let global_flags: Vec<Arg> =
        global_flags.map(|flag| flag.clone().help_heading("Global options")).collect();
    command.mut_subcommands(|verb| {
        let has_headings = verb.get_arguments().any(|flag| flag.get_help_heading().is_some());
        if has_headings { verb.args(&global_flags) } else { verb }
    })
}

/// Parses the program's arguments.
///
/// # Errors
/// The arguments are invalid, or they ask for help or the version.
pub fn parse(arguments: Vec<OsString>) -> Result<Args, clap::Error> {
    let command = command();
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

    /// Checks a command and its subcommands, and returns how many of them have flags of their own.
    fn check_order_of_flags(command: &mut Command) -> usize {
        let long_flags = |is_global| -> Vec<String> {
            let flags = command
                .get_arguments()
                .filter(|flag| flag.is_global_set() == is_global && !flag.is_hide_set());
            flags
                .filter(|flag| flag.get_id() != "help")
                .filter_map(|flag| Some(format!("--{}", flag.get_long()?)))
                .collect()
        };
        let own = long_flags(false);
        let global = long_flags(true);
        let mut manual = Vec::new();
        clap_mangen::Man::new(command.clone()).render_options_section(&mut manual).expect("a page");
        let manual =
            String::from_utf8_lossy(&manual).replace(r"\fB", "").replace(r"\fR", " ").replace(r"\-", "-");
        for text in [command.render_help().to_string(), command.render_long_help().to_string(), manual] {
            let defines = |line: &str, flag: &str| {
                line.split([' ', ',']).find(|word| word.len() > 2).is_some_and(|word| word == flag)
                    && !line.starts_with("       ")
            };
            let line_of = |flag: &String| {
                text.lines()
                    .position(|line| defines(line, flag))
                    .unwrap_or_else(|| panic!("no {flag} in {text}"))
            };
            let first_global = global.iter().map(line_of).min().unwrap_or(usize::MAX);
            assert!(own.iter().all(|flag| line_of(flag) < first_global), "{text}");
        }
        usize::from(!own.is_empty()) + command.get_subcommands_mut().map(check_order_of_flags).sum::<usize>()
    }

    #[test]
    fn a_commands_own_flags_come_before_the_global_ones() {
        let mut command = command();
        command.build();
        assert!(command.get_subcommands_mut().map(check_order_of_flags).sum::<usize>() > 30);
    }

    #[test]
    fn global_flags_work_on_both_sides_of_a_command_with_headings() {
        for line in ["kepler --json --url u sync a b", "kepler sync a b --json --node u"] {
            let args = parse(line.split(' ').map(OsString::from).collect()).expect(line);
            assert!(args.json && args.url.as_deref() == Some("u"), "{line}");
        }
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
