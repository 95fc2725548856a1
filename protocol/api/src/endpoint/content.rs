//! Marker types that say what a request body or a response is. They have no values.

use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::{Event, Lagged};

/// The kind of a request body or a response.
pub trait Content {
    /// The media type and the JSON schema, or `None` if there is no body.
    fn describe(schemas: &mut SchemaGenerator) -> Option<(&'static str, Schema)>;
}

/// No body.
#[derive(Debug)]
pub enum Nothing {}

/// One JSON document of type `T`.
#[derive(Debug)]
pub struct Json<T>(PhantomData<T>);

/// A stream with one JSON document of type `T` on each line.
#[derive(Debug)]
pub struct Lines<T>(PhantomData<T>);

/// Bytes of any length, such as a file's content.
#[derive(Debug)]
pub enum Raw {}

/// A form in which every part is a file.
#[derive(Debug)]
pub enum Form {}

/// Plain text.
#[derive(Debug)]
pub enum Text {}

/// Server-sent events, each an [`Event`] or [`Lagged`].
#[derive(Debug)]
pub enum Events {}

impl Content for Nothing {
    fn describe(_: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        None
    }
}

impl<T: JsonSchema> Content for Json<T> {
    fn describe(schemas: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        Some(("application/json", schemas.subschema_for::<T>()))
    }
}

impl<T: JsonSchema> Content for Lines<T> {
    fn describe(schemas: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        Some(("application/jsonl", schemas.subschema_for::<T>()))
    }
}

impl Content for Raw {
    fn describe(_: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        Some(("application/octet-stream", json_schema!({ "type": "string", "format": "binary" })))
    }
}

impl Content for Form {
    fn describe(_: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        let files = json_schema!({ "type": "string", "format": "binary" });
        Some(("multipart/form-data", json_schema!({ "type": "object", "additionalProperties": files })))
    }
}

impl Content for Text {
    fn describe(_: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        Some(("text/plain", json_schema!({ "type": "string" })))
    }
}

impl Content for Events {
    fn describe(schemas: &mut SchemaGenerator) -> Option<(&'static str, Schema)> {
        let kinds = [schemas.subschema_for::<Event>(), schemas.subschema_for::<Lagged>()];
        Some(("text/event-stream", json_schema!({ "oneOf": kinds })))
    }
}
