//! The index of a repository in a temporary file, so that memory does not grow with the number of chunks.

use std::path::Path;

use kepler_backup::io::{BlobKey, BlobMap, Error, Result};
use rusqlite::{Connection, OptionalExtension as _};

/// The memory of one map. Nothing is written until it is full, at about 100,000 blobs.
const CACHE_KIB: usize = 8 << 10;

/// A SQLite table in a file without a name. Its one transaction is never committed.
pub struct FileBlobMap(Connection);

impl FileBlobMap {
    pub fn create(folder: &Path) -> anyhow::Result<Self> {
        let number = getrandom::u64().expect("the system gave randomness when the node started");
        let path = folder.join(format!("backup-index-{number:016x}.tmp"));
        let db = Connection::open(&path)?;
        let created = db.execute_batch(&format!(
            "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;
             PRAGMA cache_size = -{CACHE_KIB};
             BEGIN; CREATE TABLE blobs (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;"
        ));
        std::fs::remove_file(&path)?;
        created?;
        Ok(Self(db))
    }
}

impl BlobMap for FileBlobMap {
    fn load(&self, key: &BlobKey) -> Result<Option<Vec<u8>>> {
        let mut select = self.0.prepare_cached("SELECT value FROM blobs WHERE key = ?1").map_err(failed)?;
        select.query_row([key], |row| row.get(0)).optional().map_err(failed)
    }

    fn store(&mut self, key: &BlobKey, value: &[u8]) -> Result<()> {
        let mut insert = self.0.prepare_cached("REPLACE INTO blobs VALUES (?1, ?2)").map_err(failed)?;
        insert.execute((key, value)).map(drop).map_err(failed)
    }
}

fn failed(error: rusqlite::Error) -> Error {
    Error::Io(format!("the temporary index in the node's data directory failed: {error}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::fs;

    use super::*;

    /// The length of the file that this process has open in a folder.
    fn written_in(folder: &Path) -> u64 {
        let mut open = fs::read_dir("/proc/self/fd").unwrap().map(|entry| entry.unwrap().path());
        let file = open.find(|link| fs::read_link(link).is_ok_and(|path| path.starts_with(folder)));
        fs::metadata(file.unwrap()).unwrap().len()
    }

    #[test]
    fn what_exceeds_the_cache_goes_to_a_file_without_a_name() {
        let folder = tempfile::tempdir().unwrap();
        let mut map = FileBlobMap::create(folder.path()).unwrap();
        map.store(&[0; 33], &[]).unwrap();
        assert_eq!(map.load(&[0; 33]).unwrap(), Some(Vec::new()));
        assert_eq!(written_in(folder.path()), 0, "a small repository needs no free space");

        let value = |number: u8| vec![number; (CACHE_KIB << 10) / 100];
        for number in 0..200 {
            map.store(&[number; 33], &value(number)).unwrap();
        }
        assert!(written_in(folder.path()) >= (CACHE_KIB as u64) << 10);
        assert!((0..200).all(|number| map.load(&[number; 33]).unwrap() == Some(value(number))));
        assert_eq!(map.load(&[200; 33]).unwrap(), None);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
