//! `GET /v1/openapi.json`: the declarations of the operations, as an OpenAPI 3.1 document.

use kepler_api as api;
use kepler_api::endpoint::{Method, Operation, Parameter, ValueKind};
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::error::PROBLEM_JSON;
use crate::filter::Handler;

/// The first paragraph of an operation's documentation, and the rest.
pub(crate) fn summary_and_description(operation: &Operation) -> (String, String) {
    let (summary, description) = operation.doc.split_once("\n\n").unwrap_or((operation.doc, ""));
    (unwrapped(summary), unwrapped(description))
}

fn unwrapped(doc: &str) -> String {
    doc.split_whitespace().collect::<Vec<_>>().join(" ")
}

pub(crate) fn document(handlers: &[Handler]) -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(RecursiveTransform(widen_integer));
    let mut schemas = settings.into_generator();
    let problem = json!({
        "description": "The request failed. `type` names the cause, and `detail` says what to do.",
        "content": { PROBLEM_JSON: { "schema": schemas.subschema_for::<api::Problem>() } },
    });
    let mut paths = Map::new();
    for handler in handlers {
        let path = paths.entry(handler.operation.path).or_insert_with(|| json!({}));
        path[handler.operation.method.as_str().to_lowercase()] = describe(handler, &mut schemas);
    }
    let mut definitions = schemas.take_definitions(true);
    definitions.values_mut().for_each(flatten_enum);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "KeplerFS",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Any node answers any request. docs/reference/API.md describes the guarantees.",
        },
        "security": [{}, { "token": [] }],
        "paths": paths,
        "components": {
            "responses": { "Problem": problem },
            "schemas": definitions,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

/// Declares a large unsigned integer as `int64`. Generators take a format that they do not know for 32 signed bits.
fn widen_integer(schema: &mut Schema) {
    if matches!(schema.get("format").and_then(Value::as_str), Some("uint" | "uint32" | "uint64")) {
        schema.insert("format".to_owned(), "int64".into());
    }
}

/// Rewrites a choice between documented words as an `enum`. Generators misread a `oneOf` of constants.
fn flatten_enum(schema: &mut Value) {
    let Some(variants) = schema["oneOf"].as_array() else { return };
    let Some(words) = variants.iter().map(|variant| variant["const"].as_str()).collect::<Option<Value>>()
    else {
        return;
    };
    let meanings: Value =
        variants.iter().map(|variant| variant["description"].as_str().unwrap_or_default()).collect();
    if let Some(fields) = schema.as_object_mut() {
        fields.remove("oneOf");
        fields.insert("type".to_owned(), "string".into());
        fields.insert("enum".to_owned(), words);
        fields.insert("x-enum-descriptions".to_owned(), meanings);
    }
}

fn describe(handler: &Handler, schemas: &mut SchemaGenerator) -> Value {
    let operation = handler.operation;
    let (summary, description) = summary_and_description(operation);
    let parameters = operation.parameters.iter().map(|one| parameter(operation, one));
    let headers = operation.headers.iter().map(|header| {
        json!({ "name": header.name, "in": "header", "description": header.doc, "schema": { "type": "string" } })
    });
    let mut described = json!({
        "operationId": operation.id,
        "tags": [operation.tag()],
        "summary": summary,
        "parameters": parameters.chain(headers).collect::<Value>(),
        "responses": responses(handler, schemas),
    });
    if !description.is_empty() {
        described["description"] = description.into();
    }
    if let Some((media_type, schema)) = (handler.body)(schemas) {
        let mut content = json!({ "schema": schema });
        if let Ok(example) = serde_json::from_str(operation.example) {
            content["example"] = example;
        }
        described["requestBody"] = json!({ "required": true, "content": { media_type: content } });
        if media_type == "application/json" {
            let limit = format!("At most {} KiB.", operation.max_json_bytes >> 10);
            described["requestBody"]["description"] = limit.into();
        }
    }
    described
}

fn parameter(operation: &Operation, parameter: &Parameter) -> Value {
    let is_in_path = operation.is_in_path(parameter);
    let schema = match parameter.kind {
        ValueKind::Text => json!({ "type": "string" }),
        ValueKind::Number => json!({ "type": "integer", "format": "int64", "minimum": 0 }),
        // Not a boolean, which a generated client would send as `true`.
        ValueKind::Flag => json!({ "type": "integer", "enum": [0, 1], "default": 0 }),
        ValueKind::OneOf(words) => json!({ "type": "string", "enum": words }),
        ValueKind::List => json!({ "type": "array", "items": { "type": "string" } }),
    };
    let mut described = json!({
        "name": parameter.name,
        "in": if is_in_path { "path" } else { "query" },
        "description": unwrapped(parameter.doc),
        "schema": schema,
    });
    if is_in_path || !parameter.is_optional {
        described["required"] = true.into();
    }
    if parameter.kind == ValueKind::List {
        described["explode"] = false.into();
    }
    described
}

fn responses(handler: &Handler, schemas: &mut SchemaGenerator) -> Value {
    let operation = handler.operation;
    let takes = |name: &str| operation.headers.iter().any(|header| header.name == name);
    // Not `default`: a generator that does not know a success's media type would parse that response as a problem.
    let problem = json!({ "$ref": "#/components/responses/Problem" });
    let mut responses = json!({ "4XX": problem, "5XX": problem });
    let mut success = json!({ "description": operation.success });
    if let Some((media_type, schema)) = (handler.response)(schemas) {
        success["content"] = json!({ operation.media_type.unwrap_or(media_type): { "schema": schema } });
        // Some generators know no wildcard.
        if operation.media_type == Some("*/*") {
            success["content"][media_type] = json!({ "schema": schema });
        }
    }
    for header in operation.response_headers {
        success["headers"][header.name] = response_header(header.doc);
    }
    if takes("Range") {
        let mut partial = success.clone();
        partial["description"] = "The requested range.".into();
        partial["headers"]["Content-Range"] = response_header("`bytes FIRST-LAST/SIZE`.");
        responses["206"] = partial;
    }
    if operation.method == Method::Get && takes("If-None-Match") {
        responses["304"] = json!({ "description": "The client's cached copy is current." });
    }
    responses[operation.status.to_string()] = success;
    responses
}

fn response_header(doc: &str) -> Value {
    json!({ "description": doc, "schema": { "type": "string" } })
}
