//! The layout of `--help`.
//!
//! clap has only one heading for subcommands, and would wrap an example in the middle of its command. So both are rendered
//! into the help template.

use std::fmt::Write as _;

use clap::Command;
use kepler_terminal::screen::Stream;

/// The first commands that a new user needs.
const START: [(&str, &str); 9] = [
    ("init", "set up your first machine (package: sudo)"),
    ("join", "add this machine, after `kepler invite`"),
    ("login ADDRESS --user NAME", "use your files from this computer"),
    ("open", "get a link that signs your browser in"),
    ("status", "see whether your files are safe"),
    ("put FILE", "upload a file"),
    ("ls", "list your files"),
    ("get NAME", "download a file"),
    ("undelete NAME", "bring back a deleted file"),
];

/// Headings and their commands, in the order shown.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Setup", &["init", "invite", "join", "https", "start", "stop", "reset", "run", "node", "dev"]),
    ("Transfer", &["put", "get", "cat", "append", "sync", "mount"]),
    ("File", &["ls", "find", "stat", "cid", "du", "mkdir", "cp", "mv", "rm", "watch"]),
    ("History", &["log", "restore", "undelete", "snapshot", "history"]),
    ("Access", &["login", "logout", "open", "share", "access", "user", "oidc", "key", "quota"]),
    (
        "Operator",
        &[
            "status", "health", "tasks", "doctor", "cluster", "disk", "backup", "alert", "verify", "scrub",
            "repair", "locate", "events",
        ],
    ),
    ("Other", &["completions", "version", "help"]),
];

const SUBCOMMAND_TEMPLATE: &str = "{about-with-newline}\n{usage-heading} {usage}\n\n{all-args}";

/// Gives the program the help of a bare `kepler`, which fits one screen.
pub fn with_overview(command: Command) -> Command {
    let mut text = start_here(&command);
    let heading = command.get_styles().get_header();
    let _ = writeln!(text, "\n{heading}All commands:{heading:#}");
    for (title, names) in GROUPS {
        let _ = writeln!(text, "{}", Stream::Stderr.fit(&format!("  {title:8}  {}", names.join(", "))));
    }
    // clap counts a variable such as KEPLER_URL as an argument, and would then print an error instead of help.
    let command = command.mut_args(|flag| flag.env(None));
    command
        .help_template(text + "\n`kepler --help` describes them, and `kepler COMMAND --help` has examples.")
}

/// Gives the program and its commands their `--help`.
pub fn with_details(command: Command) -> Command {
    let heading = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let mut text = start_here(&command) + "\n{about-with-newline}\n{usage-heading} {usage}\n";
    for (title, names) in GROUPS {
        let _ = writeln!(text, "\n{heading}{title} commands:{heading:#}");
        for name in names {
            let padding = " ".repeat(width - name.len());
            let row = format!("  {literal}{name}{literal:#}{padding}  {}", about(&command, name));
            let _ = writeln!(text, "{}", Stream::Stdout.fit(&row));
        }
    }
    let _ = write!(text, "\n{heading}Options:{heading:#}\n{{options}}");
    with_examples(command, &text)
}

fn start_here(command: &Command) -> String {
    let heading = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let rows = START.map(|(typed, purpose)| format!("  {literal}kepler {typed:25}{literal:#}  {purpose}\n"));
    format!("{heading}Start here:{heading:#}\n{}", rows.concat())
}

fn about(command: &Command, name: &str) -> String {
    match command.find_subcommand(name) {
        Some(verb) if verb.get_name() == name => {
            verb.get_about().map(ToString::to_string).unwrap_or_default()
        }
        Some(verb) => format!("Another name for `{}`", verb.get_name()),
        // clap adds `help` only when it parses.
        None => "Print the help of a command".to_owned(),
    }
}

fn with_examples(command: Command, template: &str) -> Command {
    let width = Stream::Stdout.width().unwrap_or(usize::MAX);
    let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let lines: Vec<String> = examples.lines().map(|line| fit_example(line, width)).collect();
    command
        .help_template(format!("{template}\n\n{}", lines.join("\n")))
        .mut_subcommands(|verb| with_examples(verb, SUBCOMMAND_TEMPLATE))
}

/// An indented line is a command, which stays whole. Its comment moves below it if both do not fit.
fn fit_example(line: &str, width: usize) -> String {
    let Some(example) = line.strip_prefix("  ") else { return Stream::Stdout.fit(line) };
    match example.trim_start().split_once("  ") {
        Some((typed, comment)) if line.len() > width => {
            format!("  {typed}\n{}", Stream::Stdout.fit(&format!("      {}", comment.trim())))
        }
        _ => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{command, parse};

    #[test]
    fn help_lists_every_command_once_under_a_heading() {
        let help = parse(vec!["kepler".into(), "--help".into()]).expect_err("help").to_string();
        let mut command = command();
        command.build();
        let visible = command.get_subcommands().filter(|verb| !verb.is_hide_set());
        let names: Vec<_> =
            visible.flat_map(|verb| verb.get_all_aliases().chain([verb.get_name()])).collect();
        for name in &names {
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name} in {help}");
        }
        assert!(GROUPS.iter().flat_map(|(_, listed)| *listed).all(|name| names.contains(name)));
        assert!(help.starts_with("Start here:\n  kepler init "), "{help}");
        assert!(help.contains("Transfer commands:\n  put "), "{help}");
        assert!(help.contains("Other commands:\n  completions "), "{help}");
    }

    #[test]
    fn the_bare_program_prints_one_screen_of_commands_that_exist() {
        let overview = parse(vec!["kepler".into()]).expect_err("no command");
        assert_eq!(overview.exit_code(), 2);
        let text = overview.to_string();
        assert!(text.starts_with("Start here:") && text.lines().count() < 23, "{text}");
        for (typed, _) in START {
            parse(format!("kepler {typed}").split(' ').map(Into::into).collect()).expect(typed);
        }
    }
}
