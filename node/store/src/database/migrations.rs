//! The steps that upgrade the database of an earlier release.
//!
//! They are numbered by their place in [`MIGRATIONS`], and `user_version` says how many were applied. A released migration
//! is never edited, only followed by another. Together they must give `schema.sql`.

pub(crate) const MIGRATIONS: &[&str] = &["
    CREATE TABLE meta (key TEXT PRIMARY KEY, value) WITHOUT ROWID;

    -- Surviving versions. `chunk_ids` is a JSON list of the root's direct links, null until they are known.
    CREATE TABLE files (
        id TEXT NOT NULL, name TEXT NOT NULL, size INTEGER, chunk_ids TEXT, owner_node TEXT NOT NULL,
        created_at INTEGER NOT NULL,
        generation TEXT NOT NULL, sequence NOT NULL,
        deleted INTEGER NOT NULL, published INTEGER NOT NULL, record BLOB NOT NULL,
        PRIMARY KEY (owner_node, generation, sequence)
    ) WITHOUT ROWID;
    -- One index for both: the live versions of listings, and all versions of a name.
    CREATE INDEX files_by_name ON files (deleted, name);
    CREATE INDEX files_unpublished ON files (owner_node, generation, sequence) WHERE published = 0;

    CREATE TABLE stubs (
        owner_node TEXT NOT NULL, generation TEXT NOT NULL, sequence NOT NULL,
        name TEXT, superseded_by TEXT,
        PRIMARY KEY (owner_node, generation, sequence)
    ) WITHOUT ROWID;
    CREATE INDEX stubs_by_name ON stubs (name) WHERE name IS NOT NULL;
    CREATE INDEX stubs_closed ON stubs (owner_node, generation, sequence) WHERE name IS NULL;

    CREATE TABLE seen (
        owner_node TEXT NOT NULL, generation TEXT NOT NULL, record BLOB NOT NULL,
        PRIMARY KEY (owner_node, generation)
    ) WITHOUT ROWID;

    CREATE TABLE records (tab INTEGER NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL, PRIMARY KEY (tab, key))
        WITHOUT ROWID;

    -- `gone`: being deleted, no longer vouched for. `recovered`: found on disk after the database was
    -- lost, so its references are not known and it is never collected for want of one.
    CREATE TABLE chunks (
        id TEXT PRIMARY KEY, file_id TEXT, \"index\" INTEGER, size INTEGER NOT NULL, path TEXT NOT NULL,
        created_at INTEGER NOT NULL,
        verified_at INTEGER, gone INTEGER NOT NULL DEFAULT 0, recovered INTEGER NOT NULL DEFAULT 0
    ) WITHOUT ROWID;
    CREATE TABLE chunk_references (chunk_id TEXT NOT NULL, dot TEXT NOT NULL, PRIMARY KEY (chunk_id, dot))
        WITHOUT ROWID;

    CREATE TABLE peers (
        id TEXT PRIMARY KEY, addr TEXT NOT NULL, gossip_port INTEGER NOT NULL, transfer_port INTEGER NOT NULL,
        last_seen INTEGER, status TEXT NOT NULL, record BLOB NOT NULL
    ) WITHOUT ROWID;

    -- `last_attempt` is for people; `enqueued` and `due` are milliseconds of running time, 0 for at once.
    CREATE TABLE replication_queue (
        chunk_id TEXT NOT NULL, target_node_id TEXT NOT NULL, attempts INTEGER NOT NULL DEFAULT 0,
        last_attempt INTEGER, enqueued INTEGER NOT NULL, due INTEGER NOT NULL,
        PRIMARY KEY (chunk_id, target_node_id)
    ) WITHOUT ROWID;
    CREATE INDEX queue_by_target ON replication_queue (target_node_id, due);
    CREATE INDEX queue_by_age ON replication_queue (enqueued);
    CREATE TABLE replication_queue_dots (
        chunk_id TEXT NOT NULL, target_node_id TEXT NOT NULL, dot TEXT NOT NULL,
        PRIMARY KEY (chunk_id, target_node_id, dot)
    ) WITHOUT ROWID;
    CREATE INDEX queue_by_dot ON replication_queue_dots (dot);
", "
    -- Times are milliseconds of running time.
    CREATE INDEX chunks_gone ON chunks (id) WHERE gone = 1;
    -- Chunks that this node promised to keep.
    CREATE TABLE promises (chunk_id TEXT PRIMARY KEY, until INTEGER NOT NULL) WITHOUT ROWID;
    -- Copies that belong elsewhere: who owned them when their grace began. `owners` is a list with commas.
    CREATE TABLE surplus (chunk_id TEXT PRIMARY KEY, owners TEXT NOT NULL, since INTEGER NOT NULL) WITHOUT ROWID;
    -- Chunks all of whose references have ended.
    CREATE TABLE unreferenced (chunk_id TEXT PRIMARY KEY, since INTEGER NOT NULL) WITHOUT ROWID;
    -- Chunks without a row for now whose references may have been lost with a database.
    CREATE TABLE lost_references (chunk_id TEXT PRIMARY KEY) WITHOUT ROWID;
    -- Logs of databases that the roster dropped: what was not seen of them never comes.
    CREATE TABLE ended_origins (owner_node TEXT NOT NULL, generation TEXT NOT NULL, PRIMARY KEY (owner_node, generation))
        WITHOUT ROWID;
", "
    -- Bytes of chunks too small for a file of their own, in the order in which they came, so that new ones
    -- are appended. `chunks.packed` says which row has a chunk's bytes; null where it has a file.
    CREATE TABLE packed_chunks (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
    ALTER TABLE chunks ADD COLUMN packed INTEGER;
", "
    -- Which databases were dropped is kept in `meta`; whether a log is of one can be told from its generation.
    DROP TABLE ended_origins;
", "
    -- What versions had that do not survive, the latest of them, in the order in which they went: for people, who
    -- may read one or bring it back while its chunks are there. It keeps no chunk.
    CREATE TABLE replaced (number INTEGER PRIMARY KEY, name TEXT NOT NULL, gone_at INTEGER NOT NULL, record BLOB NOT NULL);
    CREATE INDEX replaced_by_name ON replaced (name, number);
", "
    -- One row, so that nobody counts a million others: chunks that have a row, their bytes, and names with a live
    -- version. The triggers keep it in the transactions that change what it counts; the size of a chunk never does.
    CREATE TABLE totals (chunks INTEGER NOT NULL, bytes INTEGER NOT NULL, names INTEGER NOT NULL);
    INSERT INTO totals SELECT count(*), coalesce(sum(size), 0),
        (SELECT count(DISTINCT name) FROM files WHERE deleted = 0) FROM chunks;
    CREATE TRIGGER chunk_entered AFTER INSERT ON chunks BEGIN
        UPDATE totals SET chunks = chunks + 1, bytes = bytes + new.size;
    END;
    CREATE TRIGGER chunk_dropped AFTER DELETE ON chunks BEGIN
        UPDATE totals SET chunks = chunks - 1, bytes = bytes - old.size;
    END;
    -- A name in conflict has several live versions and counts once.
    CREATE TRIGGER version_entered AFTER INSERT ON files WHEN new.deleted = 0 BEGIN
        UPDATE totals SET names = names + 1 WHERE 1 =
            (SELECT count(*) FROM (SELECT 1 FROM files WHERE deleted = 0 AND name = new.name LIMIT 2));
    END;
    CREATE TRIGGER version_dropped AFTER DELETE ON files WHEN old.deleted = 0 BEGIN
        UPDATE totals SET names = names - 1
            WHERE NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = old.name);
    END;
    CREATE TRIGGER version_changed AFTER UPDATE OF name, deleted ON files
    WHEN old.name <> new.name OR old.deleted <> new.deleted BEGIN
        UPDATE totals SET names = names - 1 WHERE old.deleted = 0
            AND NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = old.name);
        UPDATE totals SET names = names + 1 WHERE new.deleted = 0 AND 1 =
            (SELECT count(*) FROM (SELECT 1 FROM files WHERE deleted = 0 AND name = new.name LIMIT 2));
    END;
", "
    -- Records have a checksum from here on, and earlier versions of this software cannot read those.
", "
    -- Versions may have attributes, names may end in a slash (folders) or begin with U+0001 (the store's own), and earlier
    -- versions of this software cannot read those. Neither kind of name is counted as a file.
    DROP TRIGGER version_entered;
    CREATE TRIGGER version_entered AFTER INSERT ON files
    WHEN new.deleted = 0 AND new.name >= ' ' AND new.name NOT LIKE '%/' BEGIN
        UPDATE totals SET names = names + 1 WHERE 1 =
            (SELECT count(*) FROM (SELECT 1 FROM files WHERE deleted = 0 AND name = new.name LIMIT 2));
    END;
    DROP TRIGGER version_dropped;
    CREATE TRIGGER version_dropped AFTER DELETE ON files
    WHEN old.deleted = 0 AND old.name >= ' ' AND old.name NOT LIKE '%/' BEGIN
        UPDATE totals SET names = names - 1
            WHERE NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = old.name);
    END;
    DROP TRIGGER version_changed;
    CREATE TRIGGER version_changed AFTER UPDATE OF name, deleted ON files
    WHEN old.name <> new.name OR old.deleted <> new.deleted BEGIN
        UPDATE totals SET names = names - 1
            WHERE old.deleted = 0 AND old.name >= ' ' AND old.name NOT LIKE '%/'
            AND NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = old.name);
        UPDATE totals SET names = names + 1
            WHERE new.deleted = 0 AND new.name >= ' ' AND new.name NOT LIKE '%/' AND 1 =
            (SELECT count(*) FROM (SELECT 1 FROM files WHERE deleted = 0 AND name = new.name LIMIT 2));
    END;
", "
    -- How many bytes the files in a folder may have, and how many those have whose names are before `counted_to`. It follows
    -- what is set under names of the store's own, and is made anew where it is lost.
    CREATE TABLE quotas (
        folder TEXT PRIMARY KEY, bytes INTEGER NOT NULL, used INTEGER NOT NULL, counted_to TEXT NOT NULL
    ) WITHOUT ROWID;
", "
    -- From 2^40 on `chunks.packed` is no row but a place in the packs. Of deleted chunks the places are written down until the
    -- disk has them back.
    CREATE INDEX chunks_in_packs ON chunks (packed) WHERE packed >= 1099511627776;
    CREATE TABLE holes (place INTEGER PRIMARY KEY, size INTEGER NOT NULL);
", "
    -- Checksums of the blocks of chunks that have a file, one after another.
    CREATE TABLE blocks (chunk_id TEXT PRIMARY KEY, sums BLOB NOT NULL) WITHOUT ROWID;
", "
    -- `chunks.file_id` is the dot under which a chunk came, most often its only reference, so that entering it changes one
    -- tree and not two. `chunk_references` has the others, and takes that one over if the row goes before its references end.
    DROP TRIGGER chunk_dropped;
    CREATE TRIGGER chunk_dropped AFTER DELETE ON chunks BEGIN
        UPDATE totals SET chunks = chunks - 1, bytes = bytes - old.size;
        INSERT OR IGNORE INTO chunk_references SELECT old.id, old.file_id WHERE old.file_id NOT NULL;
    END;
", "
    -- Past versions: superseded versions that keep their chunks. `learned_at` is this node's wall clock when it stored one,
    -- `moved_to` the new name of a moved file, and `size` 0 for a moved file or a delete marker.
    CREATE TABLE past (
        owner_node TEXT NOT NULL, generation TEXT NOT NULL, sequence NOT NULL, name TEXT NOT NULL,
        created_at INTEGER NOT NULL, ended_at INTEGER NOT NULL, learned_at INTEGER NOT NULL, size INTEGER NOT NULL,
        moved_to TEXT, record BLOB NOT NULL,
        PRIMARY KEY (owner_node, generation, sequence)
    ) WITHOUT ROWID;
    CREATE INDEX past_by_name ON past (name);
    CREATE INDEX past_by_time ON past (name, created_at, owner_node, generation, sequence, ended_at);
    CREATE INDEX past_by_age ON past (ended_at);
    CREATE INDEX past_moved ON past (moved_to) WHERE moved_to IS NOT NULL;
    CREATE TABLE past_totals (records INTEGER NOT NULL, bytes INTEGER NOT NULL);
    INSERT INTO past_totals VALUES (0, 0);
    CREATE TRIGGER past_entered AFTER INSERT ON past BEGIN
        UPDATE past_totals SET records = records + 1, bytes = bytes + new.size;
    END;
    CREATE TRIGGER past_dropped AFTER DELETE ON past BEGIN
        UPDATE past_totals SET records = records - 1, bytes = bytes - old.size;
    END;
    CREATE TRIGGER past_changed AFTER UPDATE OF size ON past BEGIN
        UPDATE past_totals SET bytes = bytes - old.size + new.size;
    END;
    -- A purge finds a replaced version by its dot. Rows of earlier releases have none.
    ALTER TABLE replaced ADD COLUMN dot TEXT;
", "
    -- The same counts as before. With a subquery in an UPDATE, SQLite opens a temporary table each time the trigger runs.
    DROP TRIGGER version_entered;
    CREATE TRIGGER version_entered AFTER INSERT ON files
    WHEN new.deleted = 0 AND new.name >= ' ' AND new.name NOT LIKE '%/'
        AND NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = new.name LIMIT 1 OFFSET 1) BEGIN
        UPDATE totals SET names = names + 1;
    END;
    DROP TRIGGER version_dropped;
    CREATE TRIGGER version_dropped AFTER DELETE ON files
    WHEN old.deleted = 0 AND old.name >= ' ' AND old.name NOT LIKE '%/'
        AND NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = old.name) BEGIN
        UPDATE totals SET names = names - 1;
    END;
", "
    -- The disk that has a chunk's file, by the id in its marker; 0 for the data directory. `path` is relative to that disk.
    -- A row is inserted with 0 and then updated, so a node with one disk runs no further trigger for it.
    ALTER TABLE chunks ADD COLUMN disk INTEGER NOT NULL DEFAULT 0;
    CREATE INDEX chunks_on_disks ON chunks (disk) WHERE disk > 0;
    CREATE TABLE disks (id INTEGER PRIMARY KEY, chunks INTEGER NOT NULL, bytes INTEGER NOT NULL);
    CREATE TRIGGER chunk_moved AFTER UPDATE OF disk ON chunks BEGIN
        UPDATE disks SET chunks = chunks - 1, bytes = bytes - old.size WHERE id = old.disk;
        INSERT INTO disks SELECT new.disk, 1, new.size WHERE new.disk > 0
            ON CONFLICT DO UPDATE SET chunks = chunks + 1, bytes = bytes + excluded.bytes;
    END;
    CREATE TRIGGER chunk_left_disk AFTER DELETE ON chunks WHEN old.disk > 0 BEGIN
        UPDATE disks SET chunks = chunks - 1, bytes = bytes - old.size WHERE id = old.disk;
    END;
", "
    -- The bytes of all past versions that ever entered the folder. Only differences of it are used.
    ALTER TABLE quotas ADD COLUMN retired INTEGER NOT NULL DEFAULT 0;
", "
    -- The change feed. It has no index, so a write only appends. `tag` is random, `at` is in seconds of the wall clock, and
    -- `tombstone` is the record of a delete. The first row gives a cursor something to name.
    CREATE TABLE changes (
        number INTEGER PRIMARY KEY, tag INTEGER NOT NULL, at INTEGER NOT NULL, name TEXT NOT NULL, tombstone BLOB
    );
    INSERT INTO changes VALUES (NULL, random(), unixepoch(), '', NULL);
    CREATE TRIGGER change_entered AFTER INSERT ON files WHEN new.name >= ' ' BEGIN
        INSERT INTO changes VALUES (NULL, random(), unixepoch(), new.name, iif(new.deleted, new.record, NULL));
    END;
    CREATE TRIGGER change_dropped AFTER DELETE ON files WHEN old.deleted = 0 AND old.name >= ' ' BEGIN
        INSERT INTO changes VALUES (NULL, random(), unixepoch(), old.name, NULL);
    END;
    CREATE TRIGGER change_repaired AFTER UPDATE OF name, deleted ON files
    WHEN old.name <> new.name OR old.deleted <> new.deleted BEGIN
        INSERT INTO changes SELECT NULL, random(), unixepoch(), old.name, NULL WHERE old.name >= ' ';
        INSERT INTO changes SELECT NULL, random(), unixepoch(), new.name, NULL WHERE new.name >= ' ';
    END;
", "
    -- What stays of the stubs of users' names once they are collected. `name_key` is a hash of the name.
    CREATE TABLE superseded (
        number INTEGER PRIMARY KEY, generation TEXT NOT NULL, sequence NOT NULL, name_key INTEGER NOT NULL
    );
    CREATE INDEX superseded_by_dot ON superseded (generation, sequence);
", "
-- The inventory's incremental state, which `chunks/sums.rs` explains. `counted` is the digest of references with which a chunk
-- is in `chunk_sums`. A deleted row leaves it in `pending_chunks`, with its size.
ALTER TABLE chunks ADD COLUMN counted INTEGER;
CREATE TABLE chunk_sums (number INTEGER PRIMARY KEY AUTOINCREMENT, leaf INTEGER NOT NULL UNIQUE, record BLOB NOT NULL);
CREATE TABLE pending_chunks (
    chunk_id TEXT PRIMARY KEY, changed INTEGER NOT NULL DEFAULT 1, was_counted INTEGER, had_size INTEGER
) WITHOUT ROWID;
INSERT INTO pending_chunks (chunk_id, changed) SELECT id, 0 FROM chunks;
INSERT OR IGNORE INTO pending_chunks (chunk_id, changed) SELECT DISTINCT chunk_id, 0 FROM chunk_references;
CREATE INDEX unreferenced_by_age ON unreferenced (since);
CREATE INDEX chunks_by_dot ON chunks (file_id);
CREATE INDEX references_by_dot ON chunk_references (dot);
CREATE TRIGGER pending_entered AFTER INSERT ON chunks BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (new.id) ON CONFLICT DO UPDATE SET changed = 1;
END;
CREATE TRIGGER pending_changed AFTER UPDATE OF file_id, gone, recovered, verified_at ON chunks
WHEN old.file_id IS NOT new.file_id OR old.gone <> new.gone OR old.recovered <> new.recovered OR new.verified_at = 0 BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (new.id) ON CONFLICT DO UPDATE SET changed = 1;
END;
CREATE TRIGGER pending_dropped AFTER DELETE ON chunks BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (old.id) ON CONFLICT DO UPDATE SET changed = 1;
    UPDATE pending_chunks SET was_counted = old.counted, had_size = old.size WHERE chunk_id = old.id AND old.counted NOT NULL;
END;
CREATE TRIGGER pending_referred AFTER INSERT ON chunk_references BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (new.chunk_id) ON CONFLICT DO UPDATE SET changed = 1;
END;
CREATE TRIGGER pending_unreferred AFTER DELETE ON chunk_references BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (old.chunk_id) ON CONFLICT DO UPDATE SET changed = 1;
END;
CREATE TRIGGER pending_surplus AFTER INSERT ON surplus BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (new.chunk_id) ON CONFLICT DO UPDATE SET changed = 1;
END;
CREATE TRIGGER pending_unqueued AFTER DELETE ON unreferenced BEGIN
    INSERT INTO pending_chunks (chunk_id) VALUES (old.chunk_id) ON CONFLICT DO UPDATE SET changed = 1;
END;
-- Dots of references that have ended, and since when. `since` is null where the version has just gone or come back.
CREATE TABLE ended_dots (dot TEXT PRIMARY KEY, since INTEGER) WITHOUT ROWID;
CREATE INDEX ended_by_age ON ended_dots (since);
CREATE TRIGGER version_ended AFTER DELETE ON files
WHEN EXISTS (SELECT 1 FROM chunks WHERE file_id = old.owner_node || '.' || old.generation || '.' || old.sequence)
    OR EXISTS (SELECT 1 FROM chunk_references WHERE dot = old.owner_node || '.' || old.generation || '.' || old.sequence) BEGIN
    INSERT INTO ended_dots VALUES (old.owner_node || '.' || old.generation || '.' || old.sequence, NULL)
    ON CONFLICT DO UPDATE SET since = NULL;
END;
CREATE TRIGGER version_revived AFTER INSERT ON files
WHEN EXISTS (SELECT 1 FROM ended_dots WHERE dot = new.owner_node || '.' || new.generation || '.' || new.sequence) BEGIN
    UPDATE ended_dots SET since = NULL WHERE dot = new.owner_node || '.' || new.generation || '.' || new.sequence;
END;
CREATE TRIGGER past_ended AFTER DELETE ON past
WHEN EXISTS (SELECT 1 FROM chunks WHERE file_id = old.owner_node || '.' || old.generation || '.' || old.sequence)
    OR EXISTS (SELECT 1 FROM chunk_references WHERE dot = old.owner_node || '.' || old.generation || '.' || old.sequence) BEGIN
    INSERT INTO ended_dots VALUES (old.owner_node || '.' || old.generation || '.' || old.sequence, NULL)
    ON CONFLICT DO UPDATE SET since = NULL;
END;
CREATE TRIGGER past_revived AFTER INSERT ON past
WHEN EXISTS (SELECT 1 FROM ended_dots WHERE dot = new.owner_node || '.' || new.generation || '.' || new.sequence) BEGIN
    UPDATE ended_dots SET since = NULL WHERE dot = new.owner_node || '.' || new.generation || '.' || new.sequence;
END;
", "
    -- An index of the trash: the names without a live version whose newest past version was not moved. Inserting a name into
    -- the view brings its row up to date.
    CREATE TABLE trash (name TEXT PRIMARY KEY) WITHOUT ROWID;
    CREATE VIEW trash_updates AS SELECT NULL AS name;
    CREATE TRIGGER trash_updated INSTEAD OF INSERT ON trash_updates
    WHEN EXISTS (SELECT 1 FROM trash WHERE name = new.name) <> (
        NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = new.name)
        AND 1 IS (SELECT moved_to IS NULL FROM past WHERE name = new.name
            ORDER BY created_at DESC, owner_node DESC, generation DESC, sequence DESC LIMIT 1)
    ) BEGIN
        DELETE FROM trash WHERE name = new.name;
        INSERT INTO trash SELECT new.name WHERE changes() = 0;
    END;
    INSERT OR IGNORE INTO trash SELECT name FROM past AS p INDEXED BY past_by_name
    WHERE NOT EXISTS (SELECT 1 FROM files WHERE deleted = 0 AND name = p.name)
        AND (SELECT moved_to IS NULL FROM past WHERE name = p.name
            ORDER BY created_at DESC, owner_node DESC, generation DESC, sequence DESC LIMIT 1);
    CREATE TRIGGER trash_file_entered AFTER INSERT ON files WHEN new.deleted = 0 BEGIN
        DELETE FROM trash WHERE name = new.name;
    END;
    CREATE TRIGGER trash_file_dropped AFTER DELETE ON files WHEN old.deleted = 0 BEGIN
        INSERT INTO trash_updates VALUES (old.name);
    END;
    CREATE TRIGGER trash_file_changed AFTER UPDATE OF name, deleted ON files
    WHEN old.name <> new.name OR old.deleted <> new.deleted BEGIN
        INSERT INTO trash_updates VALUES (old.name), (new.name);
    END;
    CREATE TRIGGER trash_past_entered AFTER INSERT ON past BEGIN
        INSERT INTO trash_updates VALUES (new.name);
    END;
    CREATE TRIGGER trash_past_dropped AFTER DELETE ON past BEGIN
        INSERT INTO trash_updates VALUES (old.name);
    END;
    CREATE TRIGGER trash_past_changed AFTER UPDATE OF name, created_at, moved_to ON past BEGIN
        INSERT INTO trash_updates VALUES (old.name), (new.name);
    END;
", "
    -- From 2^62 on `chunks.packed` is a place in a sealed pack: its `number`, then 23 bits of offset. `chunks.disk` stays 0.
    -- `total` is the bytes of all chunks in the file, while `chunks` and `bytes` count those that are in use. `due_at` is when
    -- it is rewritten without the others, in seconds of the wall clock: at once if they are half of it, or else in 30 days.
    CREATE TABLE sealed_packs (
        number INTEGER PRIMARY KEY, disk INTEGER NOT NULL, name TEXT NOT NULL, total INTEGER NOT NULL,
        was_found INTEGER NOT NULL, is_damaged INTEGER NOT NULL,
        chunks INTEGER NOT NULL DEFAULT 0, bytes INTEGER NOT NULL DEFAULT 0, due_at INTEGER
    );
    CREATE UNIQUE INDEX sealed_by_name ON sealed_packs (name, disk);
    CREATE INDEX sealed_by_disk ON sealed_packs (disk);
    CREATE INDEX sealed_due ON sealed_packs (due_at) WHERE due_at NOT NULL;
    CREATE INDEX sealed_found ON sealed_packs (was_found) WHERE was_found = 1 AND due_at NOT NULL;
    CREATE TRIGGER sealed_chunk_dropped AFTER DELETE ON chunks WHEN old.packed >= 4611686018427387904 BEGIN
        UPDATE sealed_packs SET chunks = chunks - 1, bytes = bytes - old.size WHERE number = old.packed >> 23;
    END;
    CREATE TRIGGER sealed_chunk_moved AFTER UPDATE OF packed ON chunks
    WHEN old.packed >= 4611686018427387904 AND new.packed IS NOT old.packed BEGIN
        UPDATE sealed_packs SET chunks = chunks - 1, bytes = bytes - old.size WHERE number = old.packed >> 23;
    END;
    CREATE TRIGGER sealed_pack_counted AFTER UPDATE OF bytes ON sealed_packs BEGIN
        UPDATE sealed_packs SET due_at = CASE
            WHEN bytes * 2 <= total THEN 0
            WHEN bytes < total THEN coalesce(due_at, unixepoch() + 30 * 86400)
        END WHERE number = new.number;
        INSERT INTO disks SELECT new.disk, new.chunks - old.chunks, new.bytes - old.bytes WHERE new.disk > 0
            ON CONFLICT DO UPDATE SET chunks = chunks + excluded.chunks, bytes = bytes + excluded.bytes;
    END;
", "
    -- The store writes the derived rows itself.
    DROP TRIGGER IF EXISTS change_dropped;
    DROP TRIGGER IF EXISTS change_entered;
    DROP TRIGGER IF EXISTS change_repaired;
    DROP TRIGGER IF EXISTS chunk_dropped;
    DROP TRIGGER IF EXISTS chunk_entered;
    DROP TRIGGER IF EXISTS chunk_left_disk;
    DROP TRIGGER IF EXISTS chunk_moved;
    DROP TRIGGER IF EXISTS past_changed;
    DROP TRIGGER IF EXISTS past_dropped;
    DROP TRIGGER IF EXISTS past_ended;
    DROP TRIGGER IF EXISTS past_entered;
    DROP TRIGGER IF EXISTS past_revived;
    DROP TRIGGER IF EXISTS pending_changed;
    DROP TRIGGER IF EXISTS pending_dropped;
    DROP TRIGGER IF EXISTS pending_entered;
    DROP TRIGGER IF EXISTS pending_referred;
    DROP TRIGGER IF EXISTS pending_surplus;
    DROP TRIGGER IF EXISTS pending_unqueued;
    DROP TRIGGER IF EXISTS pending_unreferred;
    DROP TRIGGER IF EXISTS sealed_chunk_dropped;
    DROP TRIGGER IF EXISTS sealed_chunk_moved;
    DROP TRIGGER IF EXISTS sealed_pack_counted;
    DROP TRIGGER IF EXISTS trash_file_changed;
    DROP TRIGGER IF EXISTS trash_file_dropped;
    DROP TRIGGER IF EXISTS trash_file_entered;
    DROP TRIGGER IF EXISTS trash_past_changed;
    DROP TRIGGER IF EXISTS trash_past_dropped;
    DROP TRIGGER IF EXISTS trash_past_entered;
    DROP TRIGGER IF EXISTS trash_updated;
    DROP TRIGGER IF EXISTS version_changed;
    DROP TRIGGER IF EXISTS version_dropped;
    DROP TRIGGER IF EXISTS version_ended;
    DROP TRIGGER IF EXISTS version_entered;
    DROP TRIGGER IF EXISTS version_revived;
    DROP VIEW trash_updates;
", "
    -- Chunk files may be compressed, and earlier releases cannot read those.
    ALTER TABLE chunks ADD COLUMN saved INTEGER NOT NULL DEFAULT 0;
    ALTER TABLE totals ADD COLUMN saved INTEGER NOT NULL DEFAULT 0;
    ALTER TABLE pending_chunks ADD COLUMN had_saved INTEGER NOT NULL DEFAULT 0;
"];
