//! The statements that the replica has run in the open transaction, so that they can be repeated after a rollback.
//!
//! That is rare, so keeping them must be cheap: all values share one buffer.

use std::ops::Range;

use rusqlite::types::{ToSqlOutput, ValueRef};
use rusqlite::{Connection, ToSql, params_from_iter};

/// Buffers that a transaction has grown beyond this are freed after it.
const KEPT_BYTES: usize = 1 << 20;

enum Parameter {
    Null,
    Integer(i64),
    Real(f64),
    Text(Range<usize>),
    Blob(Range<usize>),
}

#[derive(Default)]
pub(super) struct Journal {
    /// Each with its part of `parameters`.
    statements: Vec<(&'static str, Range<usize>)>,
    parameters: Vec<Parameter>,
    bytes: Vec<u8>,
}

impl Journal {
    pub fn push(&mut self, sql: &'static str, params: &[&dyn ToSql]) -> rusqlite::Result<()> {
        let first = self.parameters.len();
        for param in params {
            match &param.to_sql()? {
                ToSqlOutput::Borrowed(value) => self.push_value(*value),
                ToSqlOutput::Owned(value) => self.push_value(value.into()),
                _ => return Err(rusqlite::Error::InvalidQuery),
            }
        }
        self.statements.push((sql, first..self.parameters.len()));
        Ok(())
    }

    fn push_value(&mut self, value: ValueRef<'_>) {
        let mut keep = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        };
        self.parameters.push(match value {
            ValueRef::Null => Parameter::Null,
            ValueRef::Integer(number) => Parameter::Integer(number),
            ValueRef::Real(number) => Parameter::Real(number),
            ValueRef::Text(bytes) => Parameter::Text(keep(bytes)),
            ValueRef::Blob(bytes) => Parameter::Blob(keep(bytes)),
        });
    }

    pub fn replay(&self, db: &Connection) -> rusqlite::Result<()> {
        for (sql, range) in &self.statements {
            let values = self.parameters[range.clone()].iter().map(|parameter| match parameter {
                Parameter::Null => ValueRef::Null,
                Parameter::Integer(number) => ValueRef::Integer(*number),
                Parameter::Real(number) => ValueRef::Real(*number),
                Parameter::Text(range) => ValueRef::Text(&self.bytes[range.clone()]),
                Parameter::Blob(range) => ValueRef::Blob(&self.bytes[range.clone()]),
            });
            db.prepare_cached(sql)?.execute(params_from_iter(values.map(ToSqlOutput::Borrowed)))?;
        }
        Ok(())
    }

    pub fn clear(&mut self) {
        if self.bytes.len() + size_of_val(self.parameters.as_slice()) > KEPT_BYTES {
            *self = Self::default();
        }
        self.statements.clear();
        self.parameters.clear();
        self.bytes.clear();
    }
}
