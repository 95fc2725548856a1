//! Folder jobs: moving, copying or deleting everything below a name, name by name.
//!
//! A job touches only versions that its node had seen when the job began. It is kept in a [`JobRecord`] with that set, so
//! another node can resume it, and repeating any part of it changes nothing.
//!
//! | module | decides |
//! | --- | --- |
//! | [`begin`] | whether a job may start beside the others |
//! | [`job`] | the order of the work, its checkpoints, and when the node no longer owns it |
//! | `change` | what happens to one name |
//! | `window` | how many names are changed at a time |
//! | [`takeover`] | which node resumes a job whose node is gone |

pub mod begin;
mod change;
pub mod job;
pub mod takeover;
mod window;

use kepler_catalog::relocation::FOLDER_JOBS;
use kepler_catalog::seen::Seen;
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::quota::QuotaLimit;
use kepler_types::record::{
    Cbor, EncodedRecord, Encoding, MAX_BODY_BYTES, MalformedRecord, Record, TooLarge, name_of, to_cbor,
};
use minicbor::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::procedure::{Call, Procedure};
use crate::records::{get, update};

/// The largest `seen` that is kept in a job's attributes, where it needs no chunk: a folder can be deleted on a full disk.
const INLINE_SEEN_BYTES: usize = 4 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FolderWork {
    /// It gets another name.
    Move {
        /// The folder.
        from: Name,
        /// Its new name.
        to: Name,
        /// What happens to files that are there.
        existing: OverwritePolicy,
    },
    Copy {
        /// The folder.
        from: Name,
        /// The name of the copy.
        to: Name,
        /// What happens to files that are there.
        existing: OverwritePolicy,
    },
    Delete(Name),
}

/// What happens to files that were in the target folder when a job began. Files written there later are always kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverwritePolicy {
    /// They stay, and a source file whose new name is taken fails.
    #[default]
    Keep,
    /// Source files replace those with the same names, and the others stay.
    Overwrite,
    /// All are deleted first, unless an earlier attempt at the same move may have brought them there.
    Clear,
}

impl FolderWork {
    /// The folder.
    pub const fn from(&self) -> &Name {
        match self {
            Self::Move { from, .. } | Self::Copy { from, .. } | Self::Delete(from) => from,
        }
    }

    /// The target folder.
    pub const fn to(&self) -> Option<&Name> {
        match self {
            Self::Move { to, .. } | Self::Copy { to, .. } => Some(to),
            Self::Delete(_) => None,
        }
    }

    /// What happens to files in the target folder. If it contains the source they are kept, because replacing one could
    /// destroy a file that is still to be moved.
    pub fn existing(&self) -> OverwritePolicy {
        match self {
            Self::Move { from, to, existing } | Self::Copy { from, to, existing } if !overlap(from, to) => {
                *existing
            }
            _ => OverwritePolicy::Keep,
        }
    }

    /// Whether both can touch the same name.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.folders().any(|ours| other.folders().any(|theirs| overlap(ours, theirs)))
    }

    /// Whether one could be a retry of the other.
    fn repeats(&self, other: &Self) -> bool {
        self.verb() == other.verb() && self.folders().eq(other.folders())
    }

    /// Gives up clearing the target, which may hold the files of an earlier attempt.
    fn spare_target(&mut self) {
        if let Self::Move { existing, .. } | Self::Copy { existing, .. } = self
            && *existing == OverwritePolicy::Clear
        {
            *existing = OverwritePolicy::Overwrite;
        }
    }

    fn folders(&self) -> impl Iterator<Item = &Name> {
        std::iter::once(self.from()).chain(self.to())
    }

    const fn verb(&self) -> &'static str {
        match self {
            Self::Move { .. } => "move",
            Self::Copy { .. } => "copy",
            Self::Delete(_) => "delete",
        }
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        let from = encoded.parse("from")?;
        let existing = match encoded.attributes.get("existing") {
            None => OverwritePolicy::Keep,
            Some(b"overwrite") => OverwritePolicy::Overwrite,
            Some(b"clear") => OverwritePolicy::Clear,
            Some(_) => return Err(MalformedRecord("the field existing is invalid".to_owned())),
        };
        match encoded.get("verb")? {
            b"move" => Ok(Self::Move { from, to: encoded.parse("to")?, existing }),
            b"copy" => Ok(Self::Copy { from, to: encoded.parse("to")?, existing }),
            b"delete" => Ok(Self::Delete(from)),
            _ => Err(MalformedRecord("the field verb is invalid".to_owned())),
        }
    }
}

fn overlap(one: &Name, other: &Name) -> bool {
    one.as_str().starts_with(other.as_str()) || other.as_str().starts_with(one.as_str())
}

/// A job, under a random id. The node that wrote the record's head owns the job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRecord {
    pub work: FolderWork,
    /// The node that does it.
    pub node: NodeId,
    /// False while the node is still looking for overlapping jobs.
    pub begun: bool,
    /// Source names up to this one are done.
    pub after: Option<String>,
    /// The versions that the job may touch.
    pub seen: Seen,
    /// The caller that its writes are recorded for, on whichever node.
    pub by: Option<CallerId>,
}

impl Record for JobRecord {
    const PREFIX: &'static str = FOLDER_JOBS;
    type Key = String;
}

impl Encoding for JobRecord {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let existing = match self.work.existing() {
            OverwritePolicy::Keep => None,
            OverwritePolicy::Overwrite => Some("overwrite"),
            OverwritePolicy::Clear => Some("clear"),
        };
        let mut encoded = EncodedRecord::default();
        for (field, value) in [
            ("verb", Some(self.work.verb())),
            ("from", Some(self.work.from().as_str())),
            ("to", self.work.to().map(Name::as_str)),
            ("existing", existing),
            ("node", Some(self.node.as_str())),
            ("begun", Some(if self.begun { "1" } else { "0" })),
            ("after", self.after.as_deref()),
            ("by", self.by.as_ref().map(CallerId::as_str)),
        ] {
            value.map(|value| encoded.set(field, value)).transpose()?;
        }
        match to_cbor(&self.seen) {
            seen if seen.len() <= INLINE_SEEN_BYTES => encoded.set("seen", seen)?,
            seen if seen.len() <= MAX_BODY_BYTES => encoded.body = seen,
            _ => return Err(TooLarge(MAX_BODY_BYTES)),
        }
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        Ok(Self {
            work: FolderWork::decode(encoded)?,
            node: encoded.parse("node")?,
            begun: has_begun(encoded),
            after: encoded.parse_optional("after")?,
            seen: minicbor::decode(encoded.get_or_spilled("seen")?)?,
            by: encoded.parse_optional("by")?,
        })
    }
}

fn has_begun(encoded: &EncodedRecord) -> bool {
    encoded.attributes.get("begun") != Some(b"0")
}

/// Gives the folder `to` the quota of `from`, unless it has one, and takes it from `from`.
pub fn move_quota(from: Name, to: Name) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let Some(quota) = get::<QuotaLimit>(&calls, &from).await? else { return Ok(()) };
        let bytes = quota.value.0;
        update(&calls, &to, |there: Option<QuotaLimit>| Ok(there.or(Some(QuotaLimit(bytes))))).await?;
        calls.conditionally(Call::delete(name_of::<QuotaLimit>(&from)?)).await.map(drop)
    })
}

/// A move that left names behind. Its target holds files that exist nowhere else, so a retry must not clear it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct PartialMove {
    /// The folder.
    #[n(0)]
    pub from: Name,
    /// Its new name.
    #[n(1)]
    pub to: Name,
}

impl PartialMove {
    /// Its key: two names are too long for one.
    fn key(&self) -> String {
        Sha256::digest(to_cbor(self)).iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

impl Record for PartialMove {
    const PREFIX: &'static str = "partial-moves/";
    type Key = String;
}

impl Cbor for PartialMove {}

#[cfg(test)]
mod tests {
    use kepler_types::version::{Dot, Origin};

    use super::*;

    fn moving(from: &str, to: &str, existing: OverwritePolicy) -> FolderWork {
        FolderWork::Move { from: from.parse().unwrap(), to: to.parse().unwrap(), existing }
    }

    fn job(origins: u64) -> JobRecord {
        let (node, mut seen) = ("a".parse().unwrap(), Seen::default());
        for generation in 0..origins {
            seen.insert(Dot { origin: Origin { node, generation }, sequence: 1 });
        }
        JobRecord {
            work: moving("x/", "y/", OverwritePolicy::Keep),
            node,
            begun: true,
            after: Some("x/1".into()),
            seen,
            by: None,
        }
    }

    #[test]
    fn a_job_is_stored_in_the_fields_that_earlier_releases_read() {
        let encoded = job(1).encode().unwrap();
        let seen = to_cbor(&job(1).seen);
        let expected: [(&str, &[u8]); 7] = [
            ("after", b"x/1"),
            ("begun", b"1"),
            ("from", b"x/"),
            ("node", b"a"),
            ("seen", &seen),
            ("to", b"y/"),
            ("verb", b"move"),
        ];
        assert!(encoded.attributes.iter().eq(expected), "{encoded:?}");
        assert_eq!(JobRecord::decode(&encoded), Ok(job(1)));
    }

    #[test]
    fn a_large_set_of_seen_versions_goes_into_the_body() {
        let work = moving("x/", "y/", OverwritePolicy::Clear);
        let large = JobRecord { work, by: Some(CallerId::Root), ..job(1_000) };
        let encoded = large.encode().unwrap();
        assert!(encoded.attributes.get("seen").is_none() && encoded.body.len() > INLINE_SEEN_BYTES);
        assert_eq!(JobRecord::decode(&encoded), Ok(large));
    }

    #[test]
    fn a_target_that_contains_the_source_is_never_overwritten() {
        assert_eq!(moving("a/b/", "a/", OverwritePolicy::Clear).existing(), OverwritePolicy::Keep);
        assert_eq!(moving("a/b/", "a/c/", OverwritePolicy::Clear).existing(), OverwritePolicy::Clear);
    }
}
