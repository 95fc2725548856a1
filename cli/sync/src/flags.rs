//! `kepler sync`: flags and help texts.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use kepler_requests::Failure;
use kepler_requests::given::in_store;
use kepler_sync::Answer;
use kepler_terminal::flags::{Durability, Transfer};

/// The arguments of `kepler sync`.
#[derive(Args, Debug)]
pub struct Sync {
    /// The folder to copy from.
    #[arg(required_unless_present_any = ["list", "resume"], conflicts_with = "list")]
    pub source: Option<String>,
    /// The folder to update. A two-way sync remembers it.
    #[arg(required_unless_present_any = ["control", "two_way"], conflicts_with = "control")]
    pub target: Option<String>,
    /// Download the folder as it was at this local time ("2h ago", yesterday, 2026-03-01) or snapshot. With --delete, change
    /// nothing if history is incomplete.
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Compare the contents of all files, even of those that have not changed since the last sync.
    #[arg(short, long)]
    pub checksum: bool,
    /// Skip files that are newer in the target.
    #[arg(short, long)]
    pub update: bool,
    /// Delete files in the target that are not in the source. A script deletes none and exits with 1 if the source has no
    /// files, or if at least 20 files and over half of the target would go.
    #[arg(long)]
    pub delete: bool,
    /// Allow up to N files and folders to be deleted, even most of the target. If there are more, delete none and exit
    /// with 1.
    #[arg(long, value_name = "N")]
    pub max_delete: Option<u64>,
    /// Delete or empty files even if the safeguards object. Discard local edits in a download, and
    /// changes from elsewhere in an upload.
    #[arg(short, long)]
    pub force: bool,
    /// Allow --delete or --two-way although this folder was last synchronized with a different cluster.
    #[arg(long, conflicts_with = "control")]
    pub new_cluster: bool,
    /// Show what would be done, without changing anything.
    #[arg(short = 'n', long, conflicts_with_all = ["control", "watch", "install"])]
    pub dry_run: bool,
    /// What is left out.
    #[command(flatten)]
    pub rules: Rules,
    /// Do not download what the local folder's .keplerignore files list.
    #[arg(long, conflicts_with = "control")]
    pub keplerignore: bool,
    /// Also upload what the .keplerignore files list, or let a download delete it.
    #[arg(long, conflicts_with = "keplerignore")]
    pub no_keplerignore: bool,
    /// Print only errors.
    #[arg(short, long)]
    pub quiet: bool,
    /// Durability level of each write.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
    /// The limits of the transfers.
    #[command(flatten)]
    pub transfer: Transfer,
    /// Apply the changes and deletes of each side to the other. If both changed a file, keep both.
    #[arg(long, help_heading = TWO_WAY, conflicts_with_all = ONE_WAY)]
    pub two_way: bool,
    /// Keep running, and synchronize each change.
    #[arg(long, help_heading = TWO_WAY, requires = "two_way", conflicts_with_all = ONE_WAY)]
    pub watch: bool,
    /// Run with --watch in the background, now and at each login, and wait for its first pass.
    #[arg(long, help_heading = TWO_WAY, requires = "two_way", conflicts_with_all = ONE_WAY)]
    pub install: bool,
    /// Undo --install for the local folder SOURCE.
    #[arg(long, help_heading = TWO_WAY, group = "control", conflicts_with_all = ONE_WAY)]
    pub uninstall: bool,
    /// Show pending files, conflicts, skipped names and pauses of the local folder SOURCE.
    #[arg(long, help_heading = TWO_WAY, group = "control", conflicts_with_all = ONE_WAY)]
    pub status: bool,
    /// Undo --pause for the local folder SOURCE. With an ANSWER, answer the sync's question: `keep` copies the files back to
    /// the side that lacks them, and `apply` deletes or replaces them.
    #[arg(long, help_heading = TWO_WAY, group = "control", conflicts_with_all = ONE_WAY, value_name = "ANSWER")]
    pub resume: Option<Option<String>>,
    /// Stop synchronizing the local folder SOURCE until --resume.
    #[arg(long, help_heading = TWO_WAY, group = "control", conflicts_with_all = ONE_WAY)]
    pub pause: bool,
    /// The same as --resume without an answer.
    #[arg(long, help_heading = TWO_WAY, group = "control", conflicts_with_all = ONE_WAY)]
    pub unpause: bool,
    /// List your synchronized folders on this machine.
    #[arg(long, help_heading = TWO_WAY, group = "control", conflicts_with_all = ONE_WAY)]
    pub list: bool,
}

impl Sync {
    /// Whether it only inspects or steers a two-way sync, which needs no node.
    pub const fn is_control(&self) -> bool {
        self.uninstall || self.status || self.resume.is_some() || self.pause || self.unpause || self.list
    }

    /// The folder of the store and the time, if it has `--at`.
    ///
    /// # Errors
    /// The source is not in the store.
    pub fn past_source(&self) -> Result<Option<(&str, &str)>, Failure> {
        let Some(at) = &self.at else { return Ok(None) };
        let Some(folder) = self.source.as_deref().and_then(in_store) else {
            let message =
                "--at only downloads, so SOURCE must be kepler:FOLDER; `kepler restore` changes the store";
            return Err(Failure::Usage(message.to_owned()));
        };
        Ok(Some((folder, at)))
    }

    /// What `--resume` asks for. Without an answer, the parser has taken the folder for the flag's value.
    pub(crate) fn resumption(&self) -> Result<Option<Resumption<'_>>, Failure> {
        let Some(value) = &self.resume else { return Ok(None) };
        let answer = match value.as_deref() {
            Some("keep") => Some(Answer::Keep),
            Some("apply") => Some(Answer::Apply),
            _ => None,
        };
        let folder = match (value.as_deref().filter(|_| answer.is_none()), self.source.as_deref()) {
            (Some(folder), None) | (None, Some(folder)) => folder,
            (Some(value), Some(_)) => {
                return Err(Failure::Usage(format!(
                    "invalid answer {value:?} for --resume: give keep or apply"
                )));
            }
            (None, None) => return Err(Failure::Usage("--resume needs the local folder".to_owned())),
        };
        Ok(Some(Resumption { folder, answer }))
    }
}

const TWO_WAY: &str = "Two-way sync";

/// The flags that only a one-way sync has.
const ONE_WAY: [&str; 7] = ["at", "checksum", "update", "delete", "max_delete", "force", "no_keplerignore"];

/// The arguments of `--resume`.
pub(crate) struct Resumption<'a> {
    pub folder: &'a str,
    /// `None` ends a pause.
    pub answer: Option<Answer>,
}

/// The include and exclude flags in the order of the command line, which a derived parser would lose.
#[derive(Debug)]
pub struct Rules(pub Vec<RuleArg>);

/// One of `--exclude`, `--include`, `--exclude-from` and `--include-from`.
#[derive(Debug)]
pub struct RuleArg {
    /// A pattern, or the path of a file of patterns.
    pub value: String,
    /// Whether matches are included.
    pub include: bool,
    /// Whether `value` is a path.
    pub is_file: bool,
}

const RULE_FLAGS: [(&str, &str); 4] = [
    (
        "exclude",
        "Neither copy nor delete paths that match, by rsync's rules: `*.o`, `target/` for folders, `/build` at the top \
         only. May be repeated; the first matching --exclude or --include decides",
    ),
    ("include", "Exempt paths that match from later --exclude rules"),
    ("exclude-from", "Read --exclude patterns from a file, one per line; `-` is standard input"),
    ("include-from", "Read --include patterns from a file"),
];

impl Args for Rules {
    fn augment_args(command: Command) -> Command {
        command.args(RULE_FLAGS.map(|(flag, help)| {
            let value = if flag.ends_with("-from") { "FILE" } else { "PATTERN" };
            Arg::new(flag).long(flag).value_name(value).action(ArgAction::Append).help(help)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Rules {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut by_position = BTreeMap::new();
        for (flag, _) in RULE_FLAGS {
            let include = flag.starts_with("include");
            let is_file = flag.ends_with("-from");
            let values = matches.get_many::<String>(flag).into_iter().flatten().cloned();
            let rules = values.map(|value| RuleArg { value, include, is_file });
            by_position.extend(matches.indices_of(flag).into_iter().flatten().zip(rules));
        }
        Ok(Self(by_position.into_values().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|rules| *self = rules)
    }
}
