//! The page of all JSON bodies, from the schemas of the OpenAPI document.

use serde_json::Value;

use super::markdown::{inline, link, paragraphs, table};

const INTRODUCTION: &str = "# JSON schemas

This page is generated from [`openapi.json`](../openapi.json). It lists the fields that the [routes](ROUTES.md) take and return.

";

pub fn page(document: &Value) -> String {
    let mut page = INTRODUCTION.to_owned();
    for (name, schema) in members(&document["components"]["schemas"]) {
        page += &format!("## {name}\n\n{}", describe(schema));
    }
    page
}

fn describe(schema: &Value) -> String {
    let mut text = paragraphs(string(&schema["description"]));
    let words: Vec<_> = items(&schema["enum"]).zip(items(&schema["x-enum-descriptions"])).collect();
    let forms: Vec<&Value> = variants(schema).collect();
    let has_fields = schema.get("properties").is_some();
    if schema.get("$ref").is_some() {
        text += &format!("It has the fields of {}.\n\n", type_name(schema));
    } else if !has_fields && words.is_empty() && forms.is_empty() {
        text += &format!("Type: {}.\n\n", type_name(schema));
    }
    let fields = members(&schema["properties"]).map(|(name, field)| {
        let mut kind = type_name(field);
        if !items(&schema["required"]).any(|required| string(required) == name.as_str()) {
            kind += ", optional";
        }
        [format!("`{name}`"), kind, description(field)]
    });
    text += &table(["field", "type", "meaning"], fields);
    text += &table(
        ["value", "meaning"],
        words.into_iter().map(|(word, meaning)| [literal(word), inline(string(meaning))]),
    );
    for (index, form) in forms.into_iter().enumerate() {
        let label = match form["properties"]["type"].get("const") {
            Some(tag) => literal(tag),
            None => format!("Form {}", index + 1),
        };
        text += &format!("**{label}**\n\n{}", describe(form));
    }
    text
}

/// A schema in a few words, with links to the named schemas in it.
pub fn type_name(schema: &Value) -> String {
    if let Some(name) = string(&schema["$ref"]).strip_prefix("#/components/schemas/") {
        return link("SCHEMAS.md", name);
    }
    let mut choices: Vec<String> = items(&schema["enum"]).chain(schema.get("const")).map(literal).collect();
    choices.extend(variants(schema).map(type_name));
    if !choices.is_empty() {
        return choices.join(" or ");
    }
    let name = |kind: &Value| match string(kind) {
        "" => "any".to_owned(),
        "array" => format!("array of {}", type_name(&schema["items"])),
        "object" if schema["additionalProperties"].is_object() => {
            format!("map of {}", type_name(&schema["additionalProperties"]))
        }
        other => other.to_owned(),
    };
    match &schema["type"] {
        Value::Array(kinds) => kinds.iter().map(name).collect::<Vec<_>>().join(" or "),
        kind => name(kind),
    }
}

fn variants(schema: &Value) -> impl Iterator<Item = &Value> {
    items(&schema["oneOf"]).chain(items(&schema["anyOf"]))
}

fn literal(value: &Value) -> String {
    format!("`{}`", value.to_string().trim_matches('"'))
}

pub fn description(value: &Value) -> String {
    inline(string(&value["description"]))
}

pub fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
