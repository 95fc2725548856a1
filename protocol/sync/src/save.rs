//! Recognizes a concurrent version that its own writer has replaced.
//!
//! An upload whose node dies can stay hidden on that node while the writer saves the file again. It surfaces later as a
//! concurrent version. Each upload has a stamp, so that every client can tell this from a conflict between two writers.

use kepler_types::attributes::{Attributes, InvalidAttribute};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::time::UnixMillis;

/// Its value is `WRITER.TIME.SEAL`.
const ATTRIBUTE: &str = "sync";

/// Who uploaded a version, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Save<'a> {
    /// Identifies one folder on one machine. It has no dot.
    pub writer: &'a str,
    /// By the writer's clock.
    pub time: UnixMillis,
}

impl<'a> Save<'a> {
    /// Adds the stamp to an upload of `cid` to `name`.
    ///
    /// # Errors
    /// The attributes have no room for it.
    pub fn stamp(
        self,
        attributes: &mut Attributes,
        name: &str,
        cid: ChunkId,
    ) -> Result<(), InvalidAttribute> {
        attributes.insert(ATTRIBUTE, format!("{}.{}.{}", self.writer, self.time.0, seal(name, cid)))
    }

    /// Reads the stamp of a version. One that a copy, a move or an append has carried over does not count.
    pub fn of(attributes: &'a Attributes, name: &str, cid: ChunkId) -> Option<Self> {
        let (stamp, sealed) = str::from_utf8(attributes.get(ATTRIBUTE)?).ok()?.rsplit_once('.')?;
        let (writer, time) = stamp.split_once('.').filter(|_| sealed == seal(name, cid))?;
        Some(Self { writer, time: UnixMillis(time.parse().ok()?) })
    }

    /// Whether this save is obsolete. `head` must be the store's head, so that one wrong clock cannot drop the later save.
    pub fn is_replaced_by(self, head: Self) -> bool {
        self.writer == head.writer && self.time < head.time
    }
}

fn seal(name: &str, cid: ChunkId) -> String {
    let hash = ChunkId::of(Codec::Raw, format!("{cid} {name}").as_bytes());
    format!("{:x}", u64::from_be_bytes(std::array::from_fn(|at| hash.digest()[at])))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAVE: Save<'_> = Save { writer: "laptop", time: UnixMillis(5) };

    #[test]
    fn a_stamp_counts_only_for_its_own_name_and_content() {
        let (mut attributes, cid) = (Attributes::default(), ChunkId::of(Codec::Raw, b"a"));
        assert_eq!(Save::of(&attributes, "note", cid), None);
        SAVE.stamp(&mut attributes, "note", cid).unwrap();
        assert_eq!(attributes.get("sync"), Some(&b"laptop.5.8b8ba3d85708a5a"[..]));
        assert_eq!(Save::of(&attributes, "note", cid), Some(SAVE));
        assert_eq!(Save::of(&attributes, "moved", cid), None);
        assert_eq!(Save::of(&attributes, "note", ChunkId::of(Codec::Raw, b"appended")), None);
    }

    #[test]
    fn only_a_later_save_of_the_same_writer_replaces_one() {
        let heads = [("laptop", 6), ("laptop", 5), ("laptop", 4), ("desktop", 6)];
        let replaces = |(writer, time)| SAVE.is_replaced_by(Save { writer, time: UnixMillis(time) });
        assert_eq!(heads.map(replaces), [true, false, false, false]);
    }
}
