-- The schema of kepler.db, from which new databases are made. A change here also needs a step in migrations.rs, and a test
-- compares the two. There are no triggers: catalog/versions.rs and chunks/derived.rs write the rows marked "derived".
--
-- A dot is kept as its token (`id`, `dot`, `file_id`), or as (`owner_node`, `generation`, `sequence`). The generation is 16 hex
-- digits. The sequence is an integer, or 8 big-endian bytes where it is too large for one. SQLite sorts blobs after integers,
-- so the order of rows is the order of dots.
--
-- A `record` is CBOR, in the catalog behind a checksum. Columns beside it repeat what queries need. Times are in milliseconds
-- unless noted: by the wall clock if the column ends in `_at`, and in the node's running time for `since`, `until`, `enqueued`
-- and `due`.

-- The node -------------------------------------------------------------------------------------------------------------

-- Single values, such as the node's id and the position of the scrub.
CREATE TABLE meta (key TEXT PRIMARY KEY, value) WITHOUT ROWID;

-- The other nodes as last known, to find them after a restart.
CREATE TABLE peers (
    id TEXT PRIMARY KEY,
    addr TEXT NOT NULL,
    gossip_port INTEGER NOT NULL,
    transfer_port INTEGER NOT NULL,
    last_seen INTEGER,
    status TEXT NOT NULL,
    record BLOB NOT NULL
) WITHOUT ROWID;

-- Derived, one row.
CREATE TABLE totals (
    chunks INTEGER NOT NULL,
    bytes INTEGER NOT NULL, -- Of the chunks, on disk.
    names INTEGER NOT NULL, -- Those with a live version, without folders and system names.
    saved INTEGER NOT NULL DEFAULT 0 -- The sum of `chunks.saved`.
);
INSERT INTO totals VALUES (0, 0, 0, 0);

-- The catalog ----------------------------------------------------------------------------------------------------------

-- Survivors: the versions that nothing supersedes. A folder's name ends in a slash, and a system name begins with U+0001.
CREATE TABLE files (
    id TEXT NOT NULL,
    name TEXT NOT NULL,
    size INTEGER,
    chunk_ids TEXT, -- A JSON list of the root's direct links, null until they are known.
    owner_node TEXT NOT NULL,
    created_at INTEGER NOT NULL,
    generation TEXT NOT NULL,
    sequence NOT NULL,
    deleted INTEGER NOT NULL, -- 1 for a tombstone.
    published INTEGER NOT NULL, -- 0 for a `fast` write that no peer may know yet.
    record BLOB NOT NULL,
    PRIMARY KEY (owner_node, generation, sequence)
) WITHOUT ROWID;
CREATE INDEX files_by_name ON files (deleted, name);
CREATE INDEX files_unpublished ON files (owner_node, generation, sequence) WHERE published = 0;

-- What remains of a superseded version until all members have seen its successor. Without a name: a failed upload.
CREATE TABLE stubs (
    owner_node TEXT NOT NULL,
    generation TEXT NOT NULL,
    sequence NOT NULL,
    name TEXT,
    superseded_by TEXT,
    PRIMARY KEY (owner_node, generation, sequence)
) WITHOUT ROWID;
CREATE INDEX stubs_by_name ON stubs (name) WHERE name IS NOT NULL;
CREATE INDEX stubs_closed ON stubs (owner_node, generation, sequence) WHERE name IS NULL;

-- What remains of the latest stubs of users' names once they are collected.
CREATE TABLE superseded (
    number INTEGER PRIMARY KEY,
    generation TEXT NOT NULL,
    sequence NOT NULL,
    name_key INTEGER NOT NULL -- A hash of the name.
);
CREATE INDEX superseded_by_dot ON superseded (generation, sequence);

-- The sequence numbers that this node has seen of each origin.
CREATE TABLE seen (
    owner_node TEXT NOT NULL,
    generation TEXT NOT NULL,
    record BLOB NOT NULL,
    PRIMARY KEY (owner_node, generation)
) WITHOUT ROWID;

-- Small records of the catalog and the council, such as reservations and votes. `tab` is a `storage::Table`.
CREATE TABLE records (tab INTEGER NOT NULL, key BLOB NOT NULL, value BLOB NOT NULL, PRIMARY KEY (tab, key)) WITHOUT ROWID;

-- Derived: the change feed. It has no index, so a write only appends. The first row gives a cursor something to name.
CREATE TABLE changes (
    number INTEGER PRIMARY KEY,
    tag INTEGER NOT NULL, -- Random.
    at INTEGER NOT NULL, -- Seconds of the wall clock.
    name TEXT NOT NULL,
    tombstone BLOB -- The record of a delete.
);
INSERT INTO changes VALUES (NULL, random(), unixepoch(), '', NULL);

-- Derived: the folders that have a quota. It is made anew from the system names if it is lost.
CREATE TABLE quotas (
    folder TEXT PRIMARY KEY,
    bytes INTEGER NOT NULL, -- The limit.
    used INTEGER NOT NULL, -- By the files whose names sort before `counted_to`.
    counted_to TEXT NOT NULL,
    retired INTEGER NOT NULL DEFAULT 0 -- The bytes of all past versions that ever entered. Only differences are used.
) WITHOUT ROWID;

-- History --------------------------------------------------------------------------------------------------------------

-- Past versions: superseded versions that keep their chunks.
CREATE TABLE past (
    owner_node TEXT NOT NULL,
    generation TEXT NOT NULL,
    sequence NOT NULL,
    name TEXT NOT NULL,
    created_at INTEGER NOT NULL,
    ended_at INTEGER NOT NULL,
    learned_at INTEGER NOT NULL, -- When this node stored it.
    size INTEGER NOT NULL, -- 0 for a moved file or a delete marker.
    moved_to TEXT, -- The new name of a moved file.
    record BLOB NOT NULL,
    PRIMARY KEY (owner_node, generation, sequence)
) WITHOUT ROWID;
CREATE INDEX past_by_name ON past (name);
CREATE INDEX past_by_time ON past (name, created_at, owner_node, generation, sequence, ended_at);
CREATE INDEX past_by_age ON past (ended_at);
CREATE INDEX past_moved ON past (moved_to) WHERE moved_to IS NOT NULL;

-- Derived, one row: the number of past versions, and their sizes.
CREATE TABLE past_totals (records INTEGER NOT NULL, bytes INTEGER NOT NULL);
INSERT INTO past_totals VALUES (0, 0);

-- Derived: the names without a live version whose newest past version was not moved.
CREATE TABLE trash (name TEXT PRIMARY KEY) WITHOUT ROWID;

-- The latest superseded versions without a past version. They keep no chunk, but can be read until those are collected.
CREATE TABLE replaced (
    number INTEGER PRIMARY KEY,
    name TEXT NOT NULL,
    gone_at INTEGER NOT NULL,
    record BLOB NOT NULL,
    dot TEXT -- Null in rows from before schema 13.
);
CREATE INDEX replaced_by_name ON replaced (name, number);

-- Chunks and their bytes -----------------------------------------------------------------------------------------------

-- The chunks and shards on this node. `packed` says where the bytes are:
--   null        in a file of its own, at `path` on `disk`
--   below 2^40  in that row of `packed_chunks`
--   from 2^40   at that place in the open packs
--   from 2^62   in a sealed pack: its `number`, then 23 bits of offset
CREATE TABLE chunks (
    id TEXT PRIMARY KEY,
    file_id TEXT, -- The dot under which it came, most often its only reference.
    "index" INTEGER, -- Not used.
    size INTEGER NOT NULL,
    path TEXT NOT NULL,
    created_at INTEGER NOT NULL,
    verified_at INTEGER, -- 0 if its last read failed.
    gone INTEGER NOT NULL DEFAULT 0, -- It is being deleted, and counts as absent.
    recovered INTEGER NOT NULL DEFAULT 0, -- References may be lost, so it is not collected for want of one.
    packed INTEGER,
    disk INTEGER NOT NULL DEFAULT 0, -- The id in the disk's marker. 0 for the data directory, and for a chunk without a file.
    counted INTEGER, -- The digest of references with which it is in `chunk_sums`.
    saved INTEGER NOT NULL DEFAULT 0 -- By compression: the file takes `size - saved` bytes. The file itself decides its form.
) WITHOUT ROWID;
CREATE INDEX chunks_gone ON chunks (id) WHERE gone = 1;
CREATE INDEX chunks_in_packs ON chunks (packed) WHERE packed >= 1099511627776;
CREATE INDEX chunks_on_disks ON chunks (disk) WHERE disk > 0;
CREATE INDEX chunks_by_dot ON chunks (file_id);

-- The bytes of the smallest chunks, in the order of their arrival.
CREATE TABLE packed_chunks (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL);

-- The places of deleted chunks in the open packs, until the disk has their space back.
CREATE TABLE holes (place INTEGER PRIMARY KEY, size INTEGER NOT NULL);

-- Files of small chunks that are never changed, only rewritten.
CREATE TABLE sealed_packs (
    number INTEGER PRIMARY KEY,
    disk INTEGER NOT NULL,
    name TEXT NOT NULL,
    total INTEGER NOT NULL, -- The bytes of all chunks in the file.
    was_found INTEGER NOT NULL, -- It was found on a disk, so it may be another node's.
    is_damaged INTEGER NOT NULL,
    chunks INTEGER NOT NULL DEFAULT 0, -- Derived: the chunks in use.
    bytes INTEGER NOT NULL DEFAULT 0, -- Derived: their bytes.
    due_at INTEGER -- In seconds: when it is rewritten without the others. At once if they are half of it, or else in a day.
);
CREATE UNIQUE INDEX sealed_by_name ON sealed_packs (name, disk);
CREATE INDEX sealed_by_disk ON sealed_packs (disk);
CREATE INDEX sealed_due ON sealed_packs (due_at) WHERE due_at NOT NULL;
CREATE INDEX sealed_found ON sealed_packs (was_found) WHERE was_found = 1 AND due_at NOT NULL;

-- The checksums of a chunk's blocks, one after another, for reading a part of it.
CREATE TABLE blocks (chunk_id TEXT PRIMARY KEY, sums BLOB NOT NULL) WITHOUT ROWID;

-- Derived: what each disk other than the data directory holds, in files and in sealed packs.
CREATE TABLE disks (id INTEGER PRIMARY KEY, chunks INTEGER NOT NULL, bytes INTEGER NOT NULL);

-- What keeps a chunk ---------------------------------------------------------------------------------------------------

-- The references other than `chunks.file_id`. That one moves here if the chunk's row is deleted.
CREATE TABLE chunk_references (chunk_id TEXT NOT NULL, dot TEXT NOT NULL, PRIMARY KEY (chunk_id, dot)) WITHOUT ROWID;
CREATE INDEX references_by_dot ON chunk_references (dot);

-- Chunks without a row whose references may have been lost with a database.
CREATE TABLE lost_references (chunk_id TEXT PRIMARY KEY) WITHOUT ROWID;

-- Derived: the dots of references that have ended. `since` is null where the version has just gone or come back.
CREATE TABLE ended_dots (dot TEXT PRIMARY KEY, since INTEGER) WITHOUT ROWID;
CREATE INDEX ended_by_age ON ended_dots (since);

-- The queue of garbage: chunks whose references have all ended.
CREATE TABLE unreferenced (chunk_id TEXT PRIMARY KEY, since INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX unreferenced_by_age ON unreferenced (since);

-- Chunks that this node has promised to keep.
CREATE TABLE promises (chunk_id TEXT PRIMARY KEY, until INTEGER NOT NULL) WITHOUT ROWID;

-- Copies that belong elsewhere. `owners` lists, with commas, the nodes that owned one when its grace began.
CREATE TABLE surplus (chunk_id TEXT PRIMARY KEY, owners TEXT NOT NULL, since INTEGER NOT NULL) WITHOUT ROWID;

-- Replication ----------------------------------------------------------------------------------------------------------

-- The sums of the settled chunks, which members compare. chunks/sums.rs explains them.
CREATE TABLE chunk_sums (number INTEGER PRIMARY KEY AUTOINCREMENT, leaf INTEGER NOT NULL UNIQUE, record BLOB NOT NULL);

-- Derived: the chunks that the next pass of the inventory reads.
CREATE TABLE pending_chunks (
    chunk_id TEXT PRIMARY KEY,
    changed INTEGER NOT NULL DEFAULT 1, -- Since the last pass began.
    was_counted INTEGER, -- `counted`, `size` and `saved` of a deleted or resized row, until it is out of the sums.
    had_size INTEGER,
    had_saved INTEGER NOT NULL DEFAULT 0
) WITHOUT ROWID;

-- The copies that this node owes to others.
CREATE TABLE replication_queue (
    chunk_id TEXT NOT NULL,
    target_node_id TEXT NOT NULL,
    attempts INTEGER NOT NULL DEFAULT 0,
    last_attempt INTEGER, -- By the wall clock, for people.
    enqueued INTEGER NOT NULL,
    due INTEGER NOT NULL, -- 0 for at once.
    PRIMARY KEY (chunk_id, target_node_id)
) WITHOUT ROWID;
CREATE INDEX queue_by_target ON replication_queue (target_node_id, due);
CREATE INDEX queue_by_age ON replication_queue (enqueued);

-- The versions for which each of those copies is owed.
CREATE TABLE replication_queue_dots (
    chunk_id TEXT NOT NULL,
    target_node_id TEXT NOT NULL,
    dot TEXT NOT NULL,
    PRIMARY KEY (chunk_id, target_node_id, dot)
) WITHOUT ROWID;
CREATE INDEX queue_by_dot ON replication_queue_dots (dot);
