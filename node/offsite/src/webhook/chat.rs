//! The forms of a message for services that show it: plain text for ntfy, and JSON for Slack, Discord and Gotify.
//!
//! A message may quote the name of a file or a disk. That name must not notify a channel or become a disguised link.

use kepler_api::HealthStatus;
use reqwest::Url;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde_json::{Value, json};

use super::{MAX_TEXT_BYTES, Message, Occasion, cut, segments};

const TITLE: &str = "KeplerFS";

/// The headers of a plain text, with ntfy's title and priority. A header would override the parameter of the same meaning, so
/// it is left out if the URL has that parameter.
pub(super) fn text_headers(url: &Url, occasion: Occasion) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if !has_parameter(url, &["x-title", "title", "t"]) {
        headers.insert("x-title", HeaderValue::from_static(TITLE));
    }
    let priority = match occasion {
        Occasion::News(HealthStatus::Unavailable) => "5",
        Occasion::News(HealthStatus::AtRisk) => "4",
        _ => return headers,
    };
    if !has_parameter(url, &["x-priority", "priority", "prio", "p"]) {
        headers.insert("x-priority", HeaderValue::from_static(priority));
    }
    headers
}

/// The JSON bodies for a server that has rejected plain text, each with its URL, in the order in which they are tried.
pub(super) fn json_requests(url: &Url, message: Message<'_>) -> Vec<(Url, Value)> {
    let text = message.text;
    let for_slack = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let mut body = json!({ "text": for_slack, "content": text });
    if text.contains('@') {
        body["allowed_mentions"] = json!({ "parse": [] });
    }
    match segments(url)[..] {
        ["api", .., "webhooks", id, _] if id.bytes().all(|byte| byte.is_ascii_digit()) => {
            body["content"] = cut(&escape_markdown(text), MAX_TEXT_BYTES).into();
            let mut url = url.clone();
            // Without this parameter, Discord also confirms a message that it has not saved.
            if !has_parameter(&url, &["wait"]) {
                url.query_pairs_mut().append_pair("wait", "true");
            }
            vec![(url, body)]
        }
        [.., "message"] => vec![(url.clone(), body), (url.clone(), for_gotify(message))],
        _ => vec![(url.clone(), body)],
    }
}

fn for_gotify(message: Message<'_>) -> Value {
    let (title, text) = match message.text.split_once('\n') {
        Some((headline, rest)) if !rest.trim().is_empty() => (headline, rest.trim()),
        _ => (TITLE, message.text),
    };
    // Gotify's web UI marks 4 to 7 as important, and anything above as urgent.
    let priority = match message.occasion {
        Occasion::Heartbeat => 1,
        Occasion::Test | Occasion::News(HealthStatus::Ok | HealthStatus::Degraded) => 5,
        Occasion::News(HealthStatus::AtRisk | HealthStatus::Unavailable) => 8,
    };
    json!({ "title": title, "message": text, "priority": priority })
}

/// Escapes Discord's Markdown, except in the commands between backticks, where a backslash would be shown.
fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        if let Some(span) = code_span(rest) {
            escaped.push_str(span);
            rest = &rest[span.len()..];
            continue;
        }
        rest = &rest[next.len_utf8()..];
        let is_inside_word =
            escaped.ends_with(char::is_alphanumeric) && rest.starts_with(char::is_alphanumeric);
        if "\\`*~|[]<".contains(next) || (next == '_' && !is_inside_word) {
            escaped.push('\\');
        }
        escaped.push(next);
    }
    escaped
}

/// The code span at the start of a text, with its backticks. One that could hold a link does not count, because Discord may pair
/// the backticks differently.
fn code_span(text: &str) -> Option<&str> {
    let (code, _) = text.strip_prefix('`')?.split_once('`')?;
    (!code.is_empty() && !code.contains(['\n', '[', '<'])).then(|| &text[..code.len() + 2])
}

fn has_parameter(url: &Url, names: &[&str]) -> bool {
    url.query_pairs().any(|(name, _)| names.contains(&&*name))
}
