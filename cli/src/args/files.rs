//! What is said of files: flags and help texts.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::SystemTime;

use bytesize::ByteSize;
use clap::{Args as ClapArgs, ValueEnum};
use kepler_protocol::api;
use kepler_protocol::typed;

use super::prefix;
use super::transfer::Transfer;
use crate::glob::Glob;

#[derive(ClapArgs, Debug)]
pub struct Put {
    /// Files to store (`-` is standard input), then the name or folder to store them under; of one file, its own name
    /// if none is given.
    #[arg(required = true, num_args = 1.., value_name = "FILE... NAME")]
    pub paths: Vec<String>,
    /// Store folders with everything in them.
    #[arg(short, long)]
    pub recursive: bool,
    /// Say nothing but what failed.
    #[arg(short, long)]
    pub quiet: bool,
    /// What must be reached before the answer.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
    /// Only if the file still is this version.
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
    /// The file, or with -r the folder.
    #[arg(value_parser = prefix::path)]
    pub name: String,
    /// Where to; `-` is standard output. Without it, the last segment of the name.
    pub file: Option<PathBuf>,
    /// Fetch everything in the folder.
    #[arg(short, long)]
    pub recursive: bool,
    /// Say nothing but what failed.
    #[arg(short, long)]
    pub quiet: bool,
    #[command(flatten)]
    pub replace: Replace,
    /// Fetch this version, such as a conflict.
    #[arg(long, conflicts_with = "recursive")]
    pub version: Option<String>,
    /// Refuse anything but this CID, whatever the node says.
    #[arg(long, conflicts_with = "recursive")]
    pub cid: Option<kepler_protocol::chunk::ChunkId>,
    #[command(flatten)]
    pub transfer: Transfer,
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
    /// What must be reached before the answer.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
}

#[derive(ClapArgs, Debug)]
pub struct Append {
    /// What to add; `-` is standard input.
    pub file: String,
    /// The file in the store; it is made if there is none.
    #[arg(value_parser = prefix::path)]
    pub name: String,
    /// What must be reached before the answer.
    #[arg(long, value_enum, default_value_t)]
    pub durability: Durability,
}

#[derive(ClapArgs, Debug)]
pub struct Find {
    /// Only in this folder.
    #[arg(value_parser = prefix::path)]
    pub prefix: Option<String>,
    /// Only names whose last part is like this: `*` and `?` stand for anything, `[a-z]` for one of these.
    #[arg(long, value_name = "PATTERN")]
    pub name: Option<Glob>,
    /// Only files above this size, such as 500k or 2GiB.
    #[arg(long, value_name = "SIZE")]
    pub larger: Option<ByteSize>,
    /// Only files below this size.
    #[arg(long, value_name = "SIZE")]
    pub smaller: Option<ByteSize>,
    /// Only files written since then: 2d ago, say, or 2026-03-01 (UTC).
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub newer: Option<SystemTime>,
}

/// How many bytes there may be; `None` for any number.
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

/// What happens where something is already. Without a flag a person at a terminal is asked, and scripts replace it.
#[derive(ClapArgs, Clone, Copy, Debug, Default)]
pub struct Replace {
    /// Replace what is there, without a question.
    #[arg(short, long)]
    pub force: bool,
    /// Leave what is there.
    #[arg(long, conflicts_with = "force")]
    pub no_clobber: bool,
}

/// What a write must have reached before it is answered.
#[derive(Clone, Copy, Debug, Default, ValueEnum)]
pub enum Durability {
    /// Durable on the receiving node; the rest follows.
    Fast,
    /// Durable on a majority of the owners.
    #[default]
    Quorum,
    /// Durable on every owner.
    All,
}

impl From<Durability> for api::Durability {
    fn from(durability: Durability) -> Self {
        match durability {
            Durability::Fast => Self::Fast,
            Durability::Quorum => Self::Quorum,
            Durability::All => Self::All,
        }
    }
}

fn parse_time(text: &str) -> Result<SystemTime, typed::InvalidTime> {
    typed::time(text, SystemTime::now())
}
