//! The page of all routes, from the OpenAPI document.

use serde_json::Value;

use super::markdown::{code_block, inline, link, paragraphs, table};
use super::schemas::{description, items, members, string, type_name};

const INTRODUCTION: &str = "# Routes

This page is generated from [`openapi.json`](../openapi.json). [HTTP API](API.md) covers authentication, errors and limits.

";

pub fn page(document: &Value) -> String {
    let mut contents = Vec::new();
    let mut sections = String::new();
    for (path, methods) in members(&document["paths"]) {
        for (method, operation) in members(methods) {
            let route = format!("{} {path}", method.to_uppercase());
            contents.push([link("", &route), inline(string(&operation["summary"]))]);
            sections += &format!("## {route}\n\n{}", describe(operation));
        }
    }
    format!("{INTRODUCTION}{}{sections}", table(["route", "purpose"], contents))
}

fn describe(operation: &Value) -> String {
    let mut text =
        paragraphs(&format!("{} {}", string(&operation["summary"]), string(&operation["description"])));
    text +=
        &table(["parameter", "in", "type", "meaning"], items(&operation["parameters"]).map(parameter_row));
    for (media_type, content) in members(&operation["requestBody"]["content"]) {
        let limit = string(&operation["requestBody"]["description"]);
        text += &paragraphs(&format!("Request: {}. {limit}", body(media_type, content)));
        if let Some(example) = content.get("example") {
            text += &code_block("json", &example.to_string());
        }
    }
    // The responses 4XX and 5XX are the same for all routes: a problem.
    for (status, response) in members(&operation["responses"]).filter(|(status, _)| !status.ends_with("XX")) {
        text += &format!("- **{status}**");
        for (media_type, content) in members(&response["content"]) {
            text += &format!(" {}", body(media_type, content));
        }
        text += &format!(": {}\n", description(response));
    }
    text + "\n"
}

fn parameter_row(parameter: &Value) -> [String; 4] {
    let mut place = string(&parameter["in"]).to_owned();
    if place != "path" && parameter["required"].as_bool() == Some(true) {
        place += ", required";
    }
    [
        format!("`{}`", string(&parameter["name"])),
        place,
        type_name(&parameter["schema"]),
        description(parameter),
    ]
}

fn body(media_type: &str, content: &Value) -> String {
    let schema = &content["schema"];
    if schema.get("$ref").is_none() && schema.get("oneOf").is_none() {
        return format!("`{media_type}`");
    }
    match media_type {
        "application/json" => type_name(schema),
        _ => format!("`{media_type}` of {}", type_name(schema)),
    }
}
