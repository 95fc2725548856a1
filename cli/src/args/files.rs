//! File commands: flags and help texts.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::SystemTime;

use bytesize::ByteSize;
use clap::Args as ClapArgs;
use kepler_local::glob::Glob;
use kepler_protocol::typed;
use kepler_terminal::flags::{Durability, Replace, Transfer};
use kepler_transfer::compare::USUAL_CHUNK_MIB;

use super::prefix;

#[derive(ClapArgs, Debug)]
pub struct Put {
    /// Files to upload (`-` for standard input), then the name or folder in the store. A single file keeps
    /// its own name by default, in your home folder if you may not write at the top.
    #[arg(required = true, num_args = 1.., value_name = "FILE... NAME")]
    pub paths: Vec<String>,
    /// Upload folders and their contents.
    #[arg(short, long)]
    pub recursive: bool,
    /// Leave out what the .keplerignore files in the folders list. This is the default.
    #[arg(long)]
    pub keplerignore: bool,
    /// Also upload what the .keplerignore files list.
    #[arg(long, conflicts_with = "keplerignore")]
    pub no_keplerignore: bool,
    /// Replace a stored file even if standard input or the pipe is empty.
    #[arg(long)]
    pub allow_empty: bool,
    /// Print only errors.
    #[arg(short, long)]
    pub quiet: bool,
    /// Durability level of the write.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
    /// Write only if the file is still at this version.
    #[arg(long, value_name = "VERSION", conflicts_with = "no_clobber")]
    pub if_match: Option<String>,
    #[command(flatten)]
    pub replace: Replace,
    /// The MIME type; guessed from the name if not given.
    #[arg(long)]
    pub content_type: Option<String>,
    #[command(flatten)]
    pub transfer: Transfer,
}

#[derive(ClapArgs, Debug)]
pub struct Get {
    /// The file or its CID, or with -r the folder.
    #[arg(value_parser = prefix::path)]
    pub name: String,
    /// Local target, or `-` for standard output [default: the last segment of the name].
    pub file: Option<PathBuf>,
    /// Download a folder and its contents.
    #[arg(short, long)]
    pub recursive: bool,
    /// Print only errors.
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub replace: Replace,
    /// Download this version, such as one side of a conflict.
    #[arg(long, conflicts_with = "recursive")]
    pub version: Option<String>,
    /// Download the state at this local time ("2h ago", yesterday, 2026-03-01) or snapshot.
    #[arg(long, value_name = "TIME", conflicts_with = "version")]
    pub at: Option<String>,
    /// Download the current or past version that has this CID, or fail.
    #[arg(long, conflicts_with = "recursive")]
    pub cid: Option<kepler_protocol::chunk::ChunkId>,
    /// Save what is left of a damaged file as FILE.incomplete, with zeros for lost parts. Lists them, and exits with 1.
    #[arg(long)]
    pub salvage: bool,
    #[command(flatten)]
    pub transfer: Transfer,
}

#[derive(ClapArgs, Debug)]
pub struct Cid {
    /// Local files, or `-` for standard input.
    #[arg(required = true)]
    pub files: Vec<PathBuf>,
    /// The nodes' CHUNK_SIZE_MB.
    #[arg(long, value_name = "MIB", default_value_t = USUAL_CHUNK_MIB, value_parser = clap::value_parser!(u64).range(1..=64))]
    pub chunk_size: u64,
}

#[derive(ClapArgs, Debug)]
pub struct Copy {
    /// From.
    #[arg(value_parser = prefix::path)]
    pub from: String,
    /// To; into this folder, if it ends in a slash.
    #[arg(value_parser = prefix::target)]
    pub to: String,
    #[command(flatten)]
    pub replace: Replace,
    /// Durability level of the write.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
}

#[derive(ClapArgs, Debug)]
pub struct Append {
    /// Local file to append, or `-` for standard input.
    pub file: String,
    /// The file in the store; it is made if there is none.
    #[arg(value_parser = prefix::path)]
    pub name: String,
    /// Durability level of the write.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
}

#[derive(ClapArgs, Debug)]
pub struct Find {
    /// Only in this folder.
    #[arg(value_parser = prefix::path)]
    pub prefix: Option<String>,
    /// Only files whose base name matches this pattern (`*`, `?`, `[a-z]`).
    #[arg(long, value_name = "PATTERN")]
    pub name: Option<Glob>,
    /// Only files above this size, such as 500k or 2GiB.
    #[arg(long, value_name = "SIZE")]
    pub larger: Option<ByteSize>,
    /// Only files below this size.
    #[arg(long, value_name = "SIZE")]
    pub smaller: Option<ByteSize>,
    /// Only files written since this local time ("2h ago", yesterday, 2026-03-01).
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub newer: Option<SystemTime>,
}

/// A quota in bytes; `None` means unlimited.
#[derive(Clone, Copy, Debug)]
pub struct Most(pub Option<u64>);

impl FromStr for Most {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "none" {
            return Ok(Self(None));
        }
        let size: ByteSize = text.parse().map_err(|_| "give a size, such as 200GB, or none".to_owned())?;
        Ok(Self(Some(size.as_u64())))
    }
}

fn parse_time(text: &str) -> Result<SystemTime, typed::InvalidTime> {
    typed::time_in(text, SystemTime::now(), &jiff::tz::TimeZone::system())
}
