//! Calls the update URL of a dynamic DNS provider, which points a name at the address that the request comes from.
//!
//! Most providers report a failure with status 200, each in its own words. An answer without such words is a success.

use kepler_records::dynamic_dns::UpdateFailure;
use kepler_types::node_id::NodeId;
use serde_json::Value;

use super::{DeliveryFailure, parse, send};
use crate::http;
use crate::quote::without_markup;

/// The first words of lines that reject the request itself: those of the dyndns2 protocol, Duck DNS and easyDNS.
const REFUSALS: &[&str] = &[
    "abuse",
    "badagent",
    "badauth",
    "badsys",
    "donator",
    "ko",
    "no_auth",
    "noaccess",
    "nohost",
    "noservice",
    "notfqdn",
    "numhost",
    "yours",
];

/// The first words of lines that report another failure.
const ERRORS: &[&str] = &[
    "911",
    "dnserr",
    "err",
    "error",
    "fail",
    "failed",
    "failure",
    "illegal",
    "interval",
    "invalid",
    "servererror",
    "too_freq",
    "toosoon",
    "unauthorized",
    "unknown",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ProviderVerdict {
    Updated,
    Failed,
    Refused,
}

/// The URL that `node` calls.
pub fn url_for(template: &str, node: NodeId) -> String {
    template.replace("{node}", node.as_str())
}

/// Points the name at this machine.
///
/// # Errors
/// The provider cannot be reached, or has not accepted the update.
pub async fn update(url: &str) -> Result<(), UpdateFailure> {
    let unsent = |reason: String| failure(DeliveryFailure::new(reason), false);
    let url = parse(url).ok_or_else(|| unsent("the URL is not an http or https URL".to_owned()))?;
    let client = http::client().map_err(|error| unsent(format!("{error:#}")))?;
    let reply = send(client.get(url.clone())).await.map_err(|error| failure(error, false))?;
    let meaning = meaning(&reply.body);
    let is_refusal = meaning == ProviderVerdict::Refused || matches!(reply.status.as_u16(), 401 | 403);
    let verdict = if reply.is_success() && meaning != ProviderVerdict::Updated {
        Err(reply.failure("the provider did not accept the update".to_owned(), &url))
    } else {
        reply.verdict(&url)
    };
    verdict.map_err(|error| failure(error, is_refusal))
}

fn failure(DeliveryFailure { reason, retry_after }: DeliveryFailure, is_refusal: bool) -> UpdateFailure {
    UpdateFailure { reason, is_refusal, retry_after_secs: retry_after.unwrap_or_default().as_secs() }
}

fn meaning(body: &str) -> ProviderVerdict {
    let body = body.to_lowercase();
    let has_failed = if let Ok(json @ Value::Object(_)) = serde_json::from_str(&body) {
        json["success"] == false
            || json["error"] == true
            || json["error"].is_object()
            || json["error"].as_str().is_some_and(|error| !error.is_empty())
            || json["status"]
                .as_str()
                .is_some_and(|status| meaning_of_line(status) != ProviderVerdict::Updated)
    } else if let Some((_, count)) = body.split_once("<errcount>") {
        // Namecheap.
        !count.starts_with('0')
    } else {
        // There is a line for each name.
        return without_markup(&body).lines().map(meaning_of_line).max().unwrap_or(ProviderVerdict::Updated);
    };
    if has_failed { ProviderVerdict::Failed } else { ProviderVerdict::Updated }
}

fn meaning_of_line(line: &str) -> ProviderVerdict {
    let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
    match words.find(|word| !word.is_empty()) {
        Some(word) if REFUSALS.contains(&word) => ProviderVerdict::Refused,
        // FreeDNS calls an unchanged address an error.
        Some(word) if ERRORS.contains(&word) && !line.contains("has not changed") => ProviderVerdict::Failed,
        _ => ProviderVerdict::Updated,
    }
}

#[cfg(test)]
mod tests {
    use super::ProviderVerdict::{Failed, Refused, Updated};
    use super::*;

    #[test]
    fn a_failure_is_found_in_the_body() {
        for (body, expected) in [
            ("", Updated),
            ("OK\n192.0.2.1\n\nNOCHANGE", Updated),
            ("nochg 192.0.2.1", Updated),
            ("ERROR: Address 192.0.2.1 has not changed.", Updated),
            ("<r><ErrCount>0</ErrCount><errors /></r>", Updated),
            (r#"{"error": null, "success": true}"#, Updated),
            ("911", Failed),
            ("<HTML><BODY>TOO_FREQ<br /></BODY></HTML>", Failed),
            ("ERROR: Unable to locate this record", Failed),
            ("<r><ErrCount>1</ErrCount></r>", Failed),
            (r#"{"success": false}"#, Failed),
            (r#"{"status": "ERROR"}"#, Failed),
            ("KO", Refused),
            ("!donator", Refused),
            ("good 192.0.2.1\r\nnohost", Refused),
            ("<html><body>NOACCESS<br></body></html>", Refused),
        ] {
            assert_eq!(meaning(body), expected, "{body}");
        }
    }
}
