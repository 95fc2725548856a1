//! JSON fields that the released Rust types cannot gain.

use schemars::{Schema, json_schema};
use serde::Serialize;

/// A line of a response, with the stable name of its failure's cause.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct CodedLine<T> {
    /// The released fields.
    #[serde(flatten)]
    pub line: T,
    /// A problem's `reason` or `type`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<&'static str>,
}

impl<T> CodedLine<T> {
    /// Adds `code` to the fields of `line`.
    pub const fn new(line: T, code: Option<&'static str>) -> Self {
        Self { line, code }
    }
}

impl<T> From<T> for CodedLine<T> {
    fn from(line: T) -> Self {
        Self { line, code: None }
    }
}

/// Describes [`CodedLine::code`] in the schema of a line.
pub(crate) fn code(schema: &mut Schema) {
    add_text(schema, "code", "The `reason` or `type` of the matching problem, for common causes.");
}

/// Describes the `cause` of a problem.
pub(crate) fn cause(schema: &mut Schema) {
    add_text(schema, "cause", "What is wrong with a JSON body, without the example and the position.");
}

fn add_text(schema: &mut Schema, name: &str, description: &str) {
    let properties = schema.ensure_object().entry("properties").or_insert_with(|| json_schema!({}).into());
    properties[name] = json_schema!({ "description": description, "type": "string" }).into();
}
