//! The start of a child process: it gives up its permissions, and then runs a decoder.
//!
//! The decoder can use its standard streams, and read libraries and fonts. Landlock denies all other files, and seccomp
//! denies sockets, new processes and signals to others. If the kernel lacks either, no decoder runs.

mod syscalls;

use std::ffi::OsString;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, ensure};
use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetStatus,
    path_beneath_rules,
};
use rustix::process::{self, Resource, Rlimit, Signal};

use crate::{Format, ThumbnailSize, render};

/// The first argument of a launcher. The path of a program and its arguments follow.
pub const FLAG: &str = "--confined";

/// In place of a program, this selects the built-in decoders.
pub(crate) const BUILT_IN: &str = "built-in";

/// The path by which a child opens its input.
pub(crate) const INPUT: &str = "/proc/self/fd/0";

/// The exit code if the process could not be confined.
pub(crate) const UNCONFINED: u8 = 125;

/// The most bytes of each output stream.
pub(crate) const OUTPUT_BYTES: u64 = 32 << 20;

/// The address space of a child, including its libraries.
const MEMORY_BYTES: u64 = 1 << 30;

/// What programs need to start and to draw text. Settings and data can be elsewhere under `/usr`.
const READABLE: [&str; 15] = [
    "/etc/fonts",
    "/etc/ld.so.cache",
    "/lib",
    "/lib64",
    "/nix/store",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/usr/local/lib64",
    "/usr/local/share/fonts",
    "/usr/share/color",
    "/usr/share/fontconfig",
    "/usr/share/fonts",
    "/usr/share/poppler",
    "/var/cache/fontconfig",
];

/// Runs the arguments that follow [`FLAG`]. The process must not have started a thread.
pub fn main(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let program = arguments.next().filter(|program| program != BUILT_IN).map(PathBuf::from);
    let confined = limit_resources()
        .and_then(|()| restrict_files(program.as_deref()))
        .and_then(|()| syscalls::restrict());
    if let Err(error) = confined {
        eprintln!("{error:#}");
        return UNCONFINED.into();
    }
    let ended = match program {
        Some(program) => Err(Command::new(program).args(arguments).exec().into()),
        None => decode(),
    };
    ended.inspect_err(|error| eprintln!("{error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn limit_resources() -> anyhow::Result<()> {
    process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // Where this is allowed, a machine without free memory kills this process before the node.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    for (resource, most) in
        [(Resource::As, MEMORY_BYTES), (Resource::Fsize, OUTPUT_BYTES), (Resource::Core, 0)]
    {
        let most = Some(process::getrlimit(resource).maximum.map_or(most, |given| given.min(most)));
        process::setrlimit(resource, Rlimit { current: most, maximum: most }).context("limit resources")?;
    }
    Ok(())
}

fn restrict_files(program: Option<&Path>) -> anyhow::Result<()> {
    let readable = READABLE.iter().map(Path::new).chain(program);
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V3))?
        .create()?
        .add_rules(path_beneath_rules(readable, AccessFs::from_read(ABI::V3)))?
        .restrict_self()?;
    // The built-in decoders need only the limit on memory.
    ensure!(
        program.is_none() || status.ruleset != RulesetStatus::NotEnforced,
        "Landlock is not enabled in this kernel"
    );
    Ok(())
}

fn decode() -> anyhow::Result<()> {
    let source = std::fs::read(INPUT)?;
    let size = ThumbnailSize::Large;
    let jpeg = match Format::of(&source) {
        Some(Format::Jpeg) => render::encode(crate::jpeg::decode(&source, size, |_, _| Ok(()))?, size)?,
        _ => render::render(&source, size, drop)?,
    };
    let mut output = std::io::stdout();
    output.write_all(&jpeg)?;
    Ok(output.flush()?)
}
