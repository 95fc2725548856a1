//! What the database's columns hold, and how rows are read.

use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, digest};
use kepler_chunks::compression::StoredSize;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Origin};
use rusqlite::types::{FromSql, ToSqlOutput, Value, ValueRef};
use rusqlite::{Connection, Params, Row, ToSql, params};

use crate::error::DatabaseError;

/// All rows that a query gives.
pub(crate) fn all<T>(
    db: &Connection,
    sql: &str,
    params: impl Params,
    read: impl Fn(&Row<'_>) -> Result<T, DatabaseError>,
) -> Result<Vec<T>, DatabaseError> {
    let mut statement = db.prepare_cached(sql)?;
    let mut rows = statement.query(params)?;
    let mut found = Vec::new();
    while let Some(row) = rows.next()? {
        found.push(read(row)?);
    }
    Ok(found)
}

/// The first row that a query gives, if there is one.
pub(crate) fn one<T>(
    db: &Connection,
    sql: &str,
    params: impl Params,
    read: impl Fn(&Row<'_>) -> Result<T, DatabaseError>,
) -> Result<Option<T>, DatabaseError> {
    db.prepare_cached(sql)?.query(params)?.next()?.map(read).transpose()
}

pub(crate) fn damaged(what: &str) -> DatabaseError {
    DatabaseError::Damaged(what.into())
}

/// What is kept as its text; `what` it is, for whoever hears that the row is damaged.
pub(crate) fn parse<T: FromStr>(row: &Row<'_>, column: usize, what: &str) -> Result<T, DatabaseError> {
    let text = row.get_ref(column)?.as_str().map_err(|_| damaged(what))?;
    text.parse().map_err(|_| damaged(what))
}

/// The id of a chunk or of a shard.
pub(crate) fn chunk_at(row: &Row<'_>, column: usize) -> Result<ChunkId, DatabaseError> {
    let text = row.get_ref(column)?.as_str().map_err(|_| damaged("a chunk id"))?;
    ChunkId::parse_piece(text).map_err(|_| damaged("a chunk id"))
}

/// A name, which may be one of the store's own.
pub(crate) fn name_at(row: &Row<'_>, column: usize) -> Result<Name, DatabaseError> {
    let text = row.get_ref(column)?.as_str().map_err(|_| damaged("a name"))?;
    Name::stored(text).map_err(|_| damaged("a name"))
}

/// The same of a column that may be null.
pub(crate) fn name_if_any(row: &Row<'_>, column: usize) -> Result<Option<Name>, DatabaseError> {
    if row.get_ref(column)? == ValueRef::Null { Ok(None) } else { name_at(row, column).map(Some) }
}

/// A value of a column that may be null.
pub(crate) fn parse_if_any<T: FromStr>(
    row: &Row<'_>,
    column: usize,
    what: &str,
) -> Result<Option<T>, DatabaseError> {
    match row.get_ref(column)? {
        ValueRef::Null => Ok(None),
        _ => parse(row, column, what).map(Some),
    }
}

/// A number as an SQLite integer.
pub(crate) fn saturate(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// A size or a count.
pub(crate) fn unsigned_at(row: &Row<'_>, column: usize) -> rusqlite::Result<u64> {
    Ok(u64::try_from(row.get::<_, i64>(column)?).unwrap_or(0))
}

/// The columns `size` and `saved` of a chunk, which begin at `column`.
pub(crate) fn size_at(row: &Row<'_>, column: usize) -> rusqlite::Result<StoredSize> {
    let plain = unsigned_at(row, column)?;
    Ok(StoredSize { plain, on_disk: plain.saturating_sub_signed(row.get(column + 1)?) })
}

/// A time by the wall clock.
pub(crate) fn time_at(row: &Row<'_>, column: usize) -> rusqlite::Result<Option<UnixMillis>> {
    let at: Option<i64> = row.get(column)?;
    Ok(at.map(|at| UnixMillis(u64::try_from(at).unwrap_or(0))))
}

/// The node in `column`, and the generation after it.
pub(crate) fn origin_at(row: &Row<'_>, column: usize) -> Result<Origin, DatabaseError> {
    let generation = row.get_ref(column + 1)?.as_str().map_err(|_| damaged("a generation"))?;
    Ok(Origin {
        node: parse(row, column, "a node id")?,
        generation: u64::from_str_radix(generation, 16).map_err(|_| damaged("a generation"))?,
    })
}

/// The dot in three columns, the first of which is `column`.
pub(crate) fn dot_at(row: &Row<'_>, column: usize) -> Result<Dot, DatabaseError> {
    let sequence = match row.get_ref(column + 2)? {
        ValueRef::Integer(number) => u64::try_from(number).map_err(|_| damaged("a sequence"))?,
        ValueRef::Blob(bytes) => u64::from_be_bytes(bytes.try_into().map_err(|_| damaged("a sequence"))?),
        _ => return Err(damaged("a sequence")),
    };
    Ok(Dot { origin: origin_at(row, column)?, sequence })
}

/// A sequence number as its column keeps it, in its order.
pub(crate) struct Sequence(u64);

impl ToSql for Sequence {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::Owned(match i64::try_from(self.0) {
            Ok(number) => Value::Integer(number),
            Err(_) => Value::Blob(self.0.to_be_bytes().to_vec()),
        }))
    }
}

pub(crate) fn generation(origin: &Origin) -> String {
    format!("{:016x}", origin.generation)
}

pub(crate) fn dot_params(dot: &Dot) -> (&str, String, Sequence) {
    (dot.origin.node.as_str(), generation(&dot.origin), Sequence(dot.sequence))
}

/// What sorts just before everything that comes after `after`.
pub(crate) fn after_params(after: Option<&Dot>) -> (&str, String, Sequence) {
    after.map_or(("", String::new(), Sequence(0)), dot_params)
}

/// Begins a record that has a checksum: no CBOR begins with it, and records of earlier versions are bare CBOR.
const SEALED: u8 = 0xff;

/// Bytes that are kept of a record's SHA-256.
const SUM: usize = 8;

/// A record behind its checksum. SQLite notices a page that makes no sense, and not one that says something else.
pub(crate) fn seal(record: &[u8]) -> Vec<u8> {
    [&[SEALED], &digest(&SHA256, record).as_ref()[..SUM], record].concat()
}

/// The record that was sealed.
pub(crate) fn unseal(bytes: &[u8]) -> Result<&[u8], DatabaseError> {
    let Some((&SEALED, sealed)) = bytes.split_first() else { return Ok(bytes) };
    let (sum, record) = sealed.split_at_checked(SUM).ok_or_else(|| damaged("a record"))?;
    if *sum == digest(&SHA256, record).as_ref()[..SUM] { Ok(record) } else { Err(damaged("a record")) }
}

pub(crate) fn encode<T: minicbor::Encode<()>>(value: &T) -> Vec<u8> {
    // Enough for a usual version, which would otherwise grow its vector six times.
    let mut record = Vec::with_capacity(512);
    minicbor::encode(value, &mut record).expect("a vector takes all that is written");
    seal(&record)
}

pub(crate) fn decode<T: for<'b> minicbor::Decode<'b, ()>>(
    row: &Row<'_>,
    column: usize,
) -> Result<T, DatabaseError> {
    minicbor::decode(record_at(row, column)?).map_err(|_| damaged("a record"))
}

/// What was sealed into a column.
pub(crate) fn record_at<'a>(row: &'a Row<'_>, column: usize) -> Result<&'a [u8], DatabaseError> {
    unseal(row.get_ref(column)?.as_blob().map_err(|_| damaged("a record"))?)
}

/// A parameter as the value that it is kept as.
pub(crate) fn value_of(param: &dyn ToSql) -> rusqlite::Result<Value> {
    match param.to_sql()? {
        ToSqlOutput::Owned(value) => Ok(value),
        ToSqlOutput::Borrowed(value) => {
            Value::try_from(value).map_err(|error| rusqlite::Error::ToSqlConversionFailure(error.into()))
        }
        _ => Err(rusqlite::Error::InvalidQuery),
    }
}

/// Writes one of the store's single values.
pub(crate) fn set_meta(db: &Connection, key: &str, value: impl ToSql) -> rusqlite::Result<()> {
    let sql =
        "INSERT INTO meta (key, value) VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = excluded.value";
    db.prepare_cached(sql)?.execute(params![key, value]).map(drop)
}

/// Reads one of the store's single values.
pub(crate) fn meta<T: FromSql>(db: &Connection, key: &str) -> Result<Option<T>, DatabaseError> {
    one(db, "SELECT value FROM meta WHERE key = ?1", [key], |row| Ok(row.get(0)?))
}
