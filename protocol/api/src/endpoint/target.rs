//! The path and query of a request: written by a client, and taken apart by a node.
//!
//! In a path `+` is a plus. In a query it is a space, as forms and URL libraries write it.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::value::{InvalidTarget, Value, percent_decode};
use super::{Operation, Parameter};

/// The characters that are percent-encoded in a segment of a path.
const SEGMENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'/')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// The characters that are percent-encoded in the last parameter of a path, which may have several segments.
const SEGMENTS: &AsciiSet = &SEGMENT.remove(b'/');

/// The characters that are percent-encoded in a value of a query.
const QUERY: &AsciiSet = &SEGMENTS.add(b'&').add(b'\'').add(b'+').add(b';').add(b'=');

/// The parameters of a request as text. Each is known to the operation and given at most once.
#[derive(Debug)]
pub struct Arguments {
    operation: &'static Operation,
    /// Still percent-encoded, because each type decides whether it accepts that.
    path: Vec<(&'static str, String)>,
    query: Vec<(&'static str, String)>,
}

impl Arguments {
    /// Takes a raw path and a raw query apart.
    ///
    /// # Errors
    /// The path is not that of the operation, or the query has a parameter that is unknown (a misspelt one must not be
    /// ignored: it may be the durability), repeated, or not percent-encoded UTF-8.
    pub fn parse(operation: &'static Operation, path: &str, query: &str) -> Result<Self, InvalidTarget> {
        let path = split_path(operation.path, path)
            .ok_or_else(|| InvalidTarget::NotFound(format!("the path is not like {}", operation.path)))?;
        let query = split_query(operation, query)?;
        Ok(Self { operation, path, query })
    }

    /// The value of one parameter.
    ///
    /// # Errors
    /// The value is malformed, or is missing and `T` has no default.
    pub fn get<T: Value>(&self, name: &str) -> Result<T, InvalidTarget> {
        let value = match (find(&self.path, name), find(&self.query, name)) {
            (Some(raw), _) => T::from_path(name, raw),
            (None, Some(text)) => T::from_query(name, text),
            (None, None) => T::absent()
                .ok_or_else(|| InvalidTarget::Parameter(format!("the parameter {name} is missing"))),
        };
        value.map_err(|error| self.declared_error(name).unwrap_or(error))
    }

    fn declared_error(&self, name: &str) -> Option<InvalidTarget> {
        let parameter = self.operation.parameters.iter().find(|parameter| parameter.name == name)?;
        Some(InvalidTarget::Parameter(parameter.error?.to_owned()))
    }
}

fn find<'a>(pairs: &'a [(&'static str, String)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|(known, _)| *known == name).map(|(_, text)| text.as_str())
}

/// The parts of `path` that stand for the parameters of `template`. A parameter at the end takes the rest of the path.
fn split_path(mut template: &'static str, mut path: &str) -> Option<Vec<(&'static str, String)>> {
    let mut values = Vec::new();
    while let Some((literal, rest)) = template.split_once('{') {
        let (name, rest) = rest.split_once('}')?;
        path = path.strip_prefix(literal)?;
        let end = if rest.is_empty() { path.len() } else { path.find('/')? };
        values.push((name, path[..end].to_owned()));
        path = &path[end..];
        template = rest;
    }
    (template == path).then_some(values)
}

fn split_query(operation: &Operation, query: &str) -> Result<Vec<(&'static str, String)>, InvalidTarget> {
    let is_in_query = |parameter: &&Parameter| !operation.is_in_path(parameter);
    let known = operation.parameters.iter().filter(is_in_query).map(|parameter| parameter.name);
    let decode = |text: &str| percent_decode(&text.replace('+', " ")).map(Cow::into_owned);
    let mut values = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if operation.ignores_query && !known.clone().any(|name| name == key) {
            continue;
        }
        let (Some(key), Some(value)) = (decode(key), decode(value)) else {
            return Err(InvalidTarget::Parameter("the query is not percent-encoded UTF-8".to_owned()));
        };
        let Some(name) = known.clone().find(|name| *name == key) else {
            return Err(unknown_parameter(&key, &known.collect::<Vec<_>>()));
        };
        if find(&values, name).is_some() {
            return Err(InvalidTarget::Parameter(format!("the parameter {name} is given twice")));
        }
        values.push((name, value));
    }
    Ok(values)
}

fn unknown_parameter(key: &str, known: &[&str]) -> InvalidTarget {
    let shown: String = key.chars().take(40).collect();
    let takes = if known.is_empty() { "no parameters".to_owned() } else { known.join(", ") };
    InvalidTarget::Parameter(format!("unknown parameter {shown:?}: this call accepts {takes}"))
}

/// The path and query of an operation whose parameters have these values.
pub(super) fn format(operation: &Operation, values: Vec<Option<String>>) -> String {
    let mut path = operation.path.to_owned();
    let mut query = String::new();
    for (parameter, value) in operation.parameters.iter().zip(values) {
        if operation.is_in_path(parameter) {
            let placeholder = format!("{{{}}}", parameter.name);
            let escaped = if operation.path.ends_with(&placeholder) { SEGMENTS } else { SEGMENT };
            let value = utf8_percent_encode(&value.unwrap_or_default(), escaped).to_string();
            path = path.replace(&placeholder, &value);
        } else if let Some(value) = value {
            let separator = if query.is_empty() { '?' } else { '&' };
            query += &format!("{separator}{}={}", parameter.name, utf8_percent_encode(&value, QUERY));
        }
    }
    path + &query
}
