//! Cluster state that survives a restart: the peers' addresses, whether this node is leaving, which databases the roster has
//! dropped, and which cluster the chunks belong to.

use std::sync::Arc;
use std::{fs, io};

use kepler_base::clock::wall_millis;
use kepler_catalog::roster::Roster;
use kepler_catalog::roster::council::{stored_cluster, stored_joint_roster};
use kepler_chunks::replicator::SearchRecord;
use kepler_chunks::replicator::rules::{DatabaseBindings, DroppedDatabases};
use kepler_members::swim::{Record, Statement};
use kepler_types::identity::ClusterId;
use kepler_types::typed;
use kepler_types::view::State;
use rusqlite::{Connection, params};
use tracing::warn;

use crate::catalog::{CatalogMemory, SqlStorage};
use crate::database::Database;
use crate::database::columns::{all, decode, encode, meta, one, set_meta};
use crate::error::DatabaseError;
use crate::layout::{Layout, if_there, replace_file, sync_folder};
use crate::threads::joined;

const LEAVING: &str = "leaving";

const BOUND: &str = "roster_databases";

/// The members' databases for which lost chunks were last looked for.
const SEARCHED: &str = "searched_databases";

/// See [`SearchRecord::filled_under`].
const FILLED: &str = "filled_under_roster";

const DROPPED: &str = "dropped_databases";

/// What this node remembers of its cluster.
pub struct ClusterState {
    db: Database,
    layout: Layout,
}

impl ClusterState {
    pub(crate) const fn new(db: Database, layout: Layout) -> Self {
        Self { db, layout }
    }

    /// Remembers these members in place of all that were remembered.
    ///
    /// # Errors
    /// The database failed; the former ones are still remembered.
    pub async fn save_peers(&self, peers: Vec<(State, Arc<Record>)>) -> Result<(), DatabaseError> {
        self.db.execute(move |db| {
            db.prepare_cached("DELETE FROM peers")?.execute([])?;
            let mut insert = db.prepare_cached(
                "INSERT OR REPLACE INTO peers (id, addr, gossip_port, transfer_port, last_seen, status, record)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
            )?;
            for (state, record) in &peers {
                let Statement { id, metadata, .. } = record.statement();
                // Only the record is read again; the rest is for people who look into the database.
                insert.execute(params![
                    id.as_str(),
                    metadata.addr.to_string(),
                    metadata.gossip_port,
                    metadata.transfer_port,
                    state.is_on_ring().then(wall_millis),
                    format!("{state:?}").to_lowercase(),
                    record.to_bytes(),
                ])?;
            }
            Ok(())
        })
        .await
    }

    /// The members remembered, by id; a record that cannot be read is left out.
    pub async fn load_peers(&self) -> Result<Vec<Arc<Record>>, DatabaseError> {
        let records = self.db.query(|db| {
            all(db, "SELECT id, record FROM peers ORDER BY id", [], |row| {
                let (peer, record): (String, Vec<u8>) = (row.get(0)?, row.get(1)?);
                let record = Record::from_bytes(&record);
                Ok(record.inspect_err(|error| warn!(%peer, %error, "a saved peer cannot be read")).ok())
            })
        });
        Ok(records.await?.into_iter().flatten().collect())
    }

    /// The cluster of the stored roster; `None` if this node was never admitted to one.
    pub async fn id(&self) -> Result<Option<ClusterId>, DatabaseError> {
        self.db
            .query(|db| {
                let mut memory = CatalogMemory::default();
                let storage = SqlStorage::new(db, &mut memory);
                stored_cluster(&storage).map_err(|error| storage.cause(error))
            })
            .await
    }

    /// See [`stored_joint_roster`].
    pub async fn joint_roster(&self) -> Result<Option<Roster>, DatabaseError> {
        self.db
            .query(|db| {
                let mut memory = CatalogMemory::default();
                let storage = SqlStorage::new(db, &mut memory);
                stored_joint_roster(&storage).map_err(|error| storage.cause(error))
            })
            .await
    }

    /// Whether this node was told to leave.
    pub async fn is_leaving(&self) -> Result<bool, DatabaseError> {
        self.db.query(|db| Ok(meta::<i64>(db, LEAVING)? == Some(1))).await
    }

    /// Keeps whether this node leaves.
    pub async fn set_leaving(&self, leaving: bool) -> Result<(), DatabaseError> {
        self.db.execute(move |db| Ok(set_meta(db, LEAVING, i64::from(leaving))?)).await
    }

    /// Records durably whether this node has left its cluster.
    pub async fn set_left(&self, has_left: bool) -> io::Result<()> {
        let path = self.layout.left();
        let folder = self.layout.root.clone();
        let write = move || match has_left {
            true => replace_file(&path, 0o600, b"This node has left its cluster.\n"),
            false if path.exists() => fs::remove_file(&path).and_then(|()| sync_folder(&folder)),
            false => Ok(()),
        };
        tokio::task::spawn_blocking(write).await?
    }

    /// The databases by the roster that was last noted, and those that were dropped by then.
    pub async fn noted_databases(&self) -> Result<DatabaseBindings, DatabaseError> {
        self.db.query(|db| Ok(DatabaseBindings { databases: noted(db, BOUND)?, dropped: dropped(db)? })).await
    }

    /// The record of the last search. Releases up to 0.4.0 did not store whether the node was filled, so it searches again.
    pub async fn last_search(&self) -> Result<SearchRecord, DatabaseError> {
        let members = self.db.query(|db| noted(db, SEARCHED)).await?;
        let filled_under = self.db.query(|db| noted(db, FILLED)).await?;
        Ok(SearchRecord { members, filled_under })
    }

    /// Stores the record of a search.
    pub async fn note_search(&self, record: SearchRecord) -> Result<(), DatabaseError> {
        self.db
            .execute(move |db| {
                set_meta(db, SEARCHED, encode(&record.members))?;
                Ok(set_meta(db, FILLED, encode(&record.filled_under))?)
            })
            .await
    }

    /// Records the bound and the dropped databases. From now on, unseen dots of a dropped database count as ended, so call
    /// it only after this node has caught up with the other members.
    pub async fn note_databases(&self, bound: DatabaseBindings) -> Result<(), DatabaseError> {
        self.db
            .execute(move |db| {
                set_meta(db, BOUND, encode(&bound.databases))?;
                Ok(set_meta(db, DROPPED, encode(&bound.dropped))?)
            })
            .await
    }

    /// Whether the chunks here are of this cluster; notes it where that is not in question. Where all databases of a
    /// cluster were lost, whatever is founded in its place knows none of its files, and must not have them collected.
    pub async fn is_home(&self, cluster: ClusterId) -> io::Result<bool> {
        let path = self.layout.cluster();
        joined(tokio::task::spawn_blocking(move || match if_there(fs::read(&path))? {
            Some(noted) => Ok(typed::lines(&typed::decode(&noted)).eq([cluster.to_string()])),
            None => replace_file(&path, 0o600, format!("{cluster}\n").as_bytes()).map(|()| true),
        }))
        .await
    }
}

/// Lost chunks are to be looked for again.
pub(crate) fn forget_searched(db: &Connection) -> Result<(), DatabaseError> {
    db.execute("DELETE FROM meta WHERE key = ?1", [SEARCHED])?;
    Ok(())
}

/// The databases that were dropped.
pub(crate) fn dropped(db: &Connection) -> Result<DroppedDatabases, DatabaseError> {
    noted(db, DROPPED)
}

fn noted<T: Default + for<'b> minicbor::Decode<'b, ()>>(
    db: &Connection,
    key: &str,
) -> Result<T, DatabaseError> {
    let noted = one(db, "SELECT value FROM meta WHERE key = ?1", [key], |row| decode(row, 0))?;
    Ok(noted.unwrap_or_default())
}

/// For a new or rebuilt database. If there are chunks but the file `cluster` is lost, their cluster is recorded as unknown.
/// If there are no chunks, the file is removed.
pub(crate) fn find_home(layout: &Layout, db: &Connection) -> io::Result<()> {
    let any = db.prepare("SELECT 1 FROM chunks").and_then(|mut chunks| chunks.exists([]));
    match (any.unwrap_or(true), fs::exists(layout.cluster())?) {
        (true, false) => replace_file(&layout.cluster(), 0o600, b"unknown\n"),
        (false, true) => fs::remove_file(layout.cluster()),
        _ => Ok(()),
    }
}
