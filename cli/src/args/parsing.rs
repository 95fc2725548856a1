//! Parses the command line, and suggests a command for an unknown word.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _};
use kepler_protocol::typed;

use super::{Args, help};

/// Commands, and the words that other programs use for them.
const SYNONYMS: [(&str, &[&str]); 21] = [
    ("put", &["upload", "push", "send", "store", "save", "add"]),
    ("get", &["download", "pull", "fetch"]),
    ("cat", &["read", "print", "show", "view"]),
    ("ls", &["list", "dir", "tree", "files"]),
    ("ls --deleted", &["trash", "deleted"]),
    ("find", &["search"]),
    ("du", &["size", "usage"]),
    ("mkdir", &["md", "folder"]),
    ("cp", &["copy", "duplicate"]),
    ("mv", &["move", "rename"]),
    ("rm", &["delete", "del", "remove", "erase", "rmdir", "unlink"]),
    ("rm --purge", &["purge"]),
    ("log", &["versions"]),
    ("restore", &["undo", "recover", "revert", "rollback"]),
    ("sync", &["mirror", "rsync"]),
    ("share", &["link", "publish"]),
    ("login", &["signin", "connect", "auth"]),
    ("logout", &["signout", "disconnect"]),
    ("open", &["ui", "web", "browse"]),
    ("init", &["setup", "install"]),
    ("status", &["info", "df", "space", "machines"]),
];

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
    let arguments = join_unquoted_time(arguments);
    let command =
        if arguments.len() > 1 { help::with_details(command()) } else { help::with_overview(command()) };
    let matches = command.try_get_matches_from(&arguments);
    Args::from_arg_matches(&matches.map_err(|error| suggest_command(error, &arguments))?)
}

/// Makes one value of `--at 2026-03-01 14:30:00`, as a terminal shows times. Its second half would be taken for a file name.
fn join_unquoted_time(arguments: Vec<OsString>) -> Vec<OsString> {
    let mut joined: Vec<OsString> = Vec::new();
    for argument in arguments {
        match &mut joined[..] {
            [.., flag, value] if continues_time(flag, value, &argument) => {
                value.extend([" ".into(), argument])
            }
            _ => joined.push(argument),
        }
    }
    joined
}

fn continues_time(flag: &OsStr, value: &OsStr, next: &OsStr) -> bool {
    let value = value.to_string_lossy();
    let next = next.to_string_lossy();
    let day = if flag == "--at" { Some(&*value) } else { value.strip_prefix("--at=") };
    next.contains(':') && day.is_some_and(|day| typed::is_reserved_time(&format!("{day} {next}")))
}

/// Points from a synonym, or from a subcommand without its parent, to the command that was probably meant.
fn suggest_command(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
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
    let synonym = SYNONYMS.iter().find(|(_, words)| words.iter().any(|it| it.eq_ignore_ascii_case(word)));
    if let Some((meant, _)) = synonym {
        commands.insert(0, (*meant).to_owned());
    } else if commands.len() != 1
        && let Some(ContextValue::Strings(similar)) = error.get(ContextKind::SuggestedSubcommand)
    {
        commands.extend_from_slice(similar);
    }
    if !commands.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
    }
    error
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
        for line in ["kepler --json --url u sync a b", "kepler sync a b --json --url u"] {
            let args = parse(line.split(' ').map(OsString::from).collect()).expect(line);
            assert!(args.json && args.url.as_deref() == Some("u"), "{line}");
        }
    }

    #[test]
    fn a_synonym_is_no_command_and_points_to_one() {
        for (meant, words) in SYNONYMS {
            assert!(meant.split(' ').next().is_some_and(|name| command().find_subcommand(name).is_some()));
            for word in words {
                let refusal =
                    parse(vec!["kepler".into(), word.into(), "a".into()]).expect_err(word).to_string();
                assert!(refusal.contains(&format!(": '{meant}'")) && !refusal.contains("quota"), "{refusal}");
            }
        }
    }

    #[test]
    fn a_time_needs_no_quotes() {
        for meant in [
            &["get", "a", "--at", "2026-10-25 02:30:00.123-05:00", "b"][..],
            &["ls", "--at=2026-03-01 14:30"],
            &["ls", "--at", "2026-03-01", "2024"],
            &["ls", "--at", "2026-03-01", "kepler:14:30"],
            &["ls", "--at", "snapshot", "14:30"],
            &["mv", "2026-03-01", "14:30"],
        ] {
            assert_eq!(join_unquoted_time(meant.join(" ").split(' ').map(OsString::from).collect()), meant);
        }
    }
}
