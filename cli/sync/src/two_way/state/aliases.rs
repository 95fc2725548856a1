//! The stored files that have another CID than a scan computes, because the store has cut them into other chunks. An S3
//! multipart upload does that.

use anyhow::Result;
use kepler_protocol::chunk::ChunkId;

use super::State;

pub(super) const ADDITIONS: &str = "
    CREATE TABLE IF NOT EXISTS aliases (stored TEXT PRIMARY KEY, own TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS aliases_by_own ON aliases (own);";

impl State {
    /// Notes that `stored` has the bytes of `local`, which is a scan's CID or an alias of one.
    pub fn note_alias(&self, local: ChunkId, stored: ChunkId) -> Result<()> {
        if local == stored {
            return Ok(());
        }
        let sql =
            "REPLACE INTO aliases VALUES (?2, coalesce((SELECT own FROM aliases WHERE stored = ?1), ?1))";
        self.execute(sql, [local.to_string(), stored.to_string()])
    }

    /// The CID for a file whose bytes hash to `own`: `known` if that stands for the same bytes, or else the alias of any
    /// file with these bytes, since that file may have been renamed.
    pub fn alias(&self, own: ChunkId, known: Option<ChunkId>) -> Result<ChunkId> {
        if known == Some(own) {
            return Ok(own);
        }
        let sql = "SELECT stored FROM aliases WHERE own = ?1 ORDER BY stored IS ?2 DESC, rowid DESC LIMIT 1";
        let stored: Option<String> = self.one(sql, (own.to_string(), known.map(|cid| cid.to_string())))?;
        Ok(stored.map_or(Ok(own), |stored| stored.parse())?)
    }

    /// Forgets the aliases that no file in the folder or the trash has.
    pub fn forget_unused_aliases(&self) -> Result<()> {
        let sql = "DELETE FROM aliases WHERE NOT EXISTS (SELECT 1 FROM entries WHERE cid = stored)
            AND NOT EXISTS (SELECT 1 FROM trash WHERE cid = stored)";
        self.execute(sql, [])
    }
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::Codec;

    use super::*;

    #[test]
    fn a_file_keeps_its_cid_among_several_for_the_same_bytes() {
        let state = State::open(":memory:".as_ref()).unwrap();
        let [own, first, second, other] = [0, 1, 2, 3].map(|byte| ChunkId::of(Codec::Raw, &[byte]));
        state.note_alias(own, first).unwrap();
        state.note_alias(first, second).unwrap();
        let found = [Some(own), Some(first), Some(other), None].map(|known| state.alias(own, known).unwrap());
        assert_eq!(found, [own, first, second, second]);
        state.forget_unused_aliases().unwrap();
        assert_eq!(state.alias(own, None).unwrap(), own);
    }
}
