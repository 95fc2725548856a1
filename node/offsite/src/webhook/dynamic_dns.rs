//! Calls the update URL of a dynamic DNS provider, which points a name at the address that the request comes from.
//!
//! Most providers report a failure with status 200, each in its own words. Only words that are known to mean a success are
//! one, and any other answer is a doubt.
//!
//! The call goes over IPv4 wherever it can. Over IPv6, some providers delete the name's IPv4 address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kepler_records::dynamic_dns::{AcceptedUpdate, UpdateFailure};
use kepler_types::node_id::NodeId;
use reqwest::Url;
use serde_json::Value;

use super::{ANSWER_WITHIN, DeliveryFailure, parse, send};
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

/// The errors by which the dyndns2 protocol reports an outage, and the pause that No-IP requires after one.
const OUTAGES: &[&str] = &["911", "dnserr"];
const OUTAGE_PAUSE: Duration = Duration::from_mins(30);

/// The first words of lines that report a success.
const SUCCESSES: &[&str] = &["good", "noerror", "ok", "success", "updated"];

/// How FreeDNS and dynv6 say that the name has the caller's address.
const SUCCESS_PHRASES: &[&str] = &["has not changed", "no ip change detected", "addresses updated"];

/// dynv6 also answers this to a URL that asks for no change.
const UNCHANGED: &str = "addresses unchanged";

/// The parameters in which providers take the name.
const NAME_PARAMETERS: &[&str] = &["hostname", "zone", "domains", "domain"];

/// No-IP limits clients that do not name their version.
const USER_AGENT: &str = concat!("KeplerFS/", env!("CARGO_PKG_VERSION"));

/// In an answer of several lines, the last of these counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ProviderVerdict {
    Unknown,
    Updated,
    Needless,
    Failed,
    Refused,
}

/// The URL that `node` calls.
pub fn url_for(template: &str, node: NodeId) -> String {
    template.replace("{node}", node.as_str())
}

/// Whether a node that listens on `bind` serves clients at addresses of this kind.
pub fn serves(bind: IpAddr, address: IpAddr) -> bool {
    bind.is_ipv4() == address.is_ipv4() || bind.is_ipv6() && bind.is_unspecified()
}

/// Points the name at this machine, whose node listens on `bind`.
///
/// # Errors
/// The provider cannot be reached, or has rejected the update.
pub async fn update(url: &str, bind: IpAddr) -> Result<AcceptedUpdate, UpdateFailure> {
    let unsent = |reason: String| failure(DeliveryFailure::new(reason), false);
    let url = parse(url).ok_or_else(|| unsent("the URL is not an http or https URL".to_owned()))?;
    let host = url.host_str().unwrap_or_default();
    let addresses = of_one_family(look_up(host).await, bind);
    let Some(first) = addresses.first().map(SocketAddr::ip) else {
        return Err(unsent("cannot reach the server: its name does not resolve".to_owned()));
    };
    let family = if first.is_ipv4() { "IPv4" } else { "IPv6" };
    let client = http::builder().user_agent(USER_AGENT).resolve_to_addrs(host, &addresses).build();
    let client = client.map_err(|error| unsent(error.to_string()))?;
    let reply =
        send(client.get(url.clone())).await.map_err(|error| unsent(format!("over {family}: {error}")))?;

    let meaning = meaning(&reply.body, &url);
    let is_refusal = meaning == ProviderVerdict::Refused || matches!(reply.status.as_u16(), 401 | 403);
    let pause = required_pause(reply.status.as_u16(), &reply.body, &url);
    let rejected = |mut error: DeliveryFailure| {
        error.retry_after = error.retry_after.max(pause);
        failure(error, is_refusal)
    };
    if reply.is_success() && meaning >= ProviderVerdict::Failed {
        let error = reply.failure("the provider did not accept the update".to_owned(), &url);
        return Err(rejected(error));
    }
    reply.verdict(&url).map_err(rejected)?;
    let doubt = if !serves(bind, first) {
        Some(format!(
            "the provider was called over {family}, which the node does not serve: set HTTP_BIND_ADDR=::"
        ))
    } else if meaning != ProviderVerdict::Unknown {
        None
    } else if reply.body.contains(UNCHANGED) {
        Some("the provider changed no address: add &ipv4=auto to the URL".to_owned())
    } else {
        Some(reply.failure("the provider's answer is not known to mean a success".to_owned(), &url).reason)
    };
    Ok(AcceptedUpdate { doubt, was_needless: meaning == ProviderVerdict::Needless })
}

/// The addresses of the name that `url` updates; none if it does not resolve, or the URL does not have it.
pub async fn resolve_name(url: &str) -> Vec<IpAddr> {
    let Some(name) = parse(url).as_ref().and_then(name_in) else { return Vec::new() };
    look_up(&name).await.iter().map(SocketAddr::ip).collect()
}

fn name_in(url: &Url) -> Option<String> {
    let parameter = |wanted: &str| {
        let (_, value) = url.query_pairs().find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
        value.split(',').next().map(str::to_owned)
    };
    let name = NAME_PARAMETERS.iter().find_map(|wanted| parameter(wanted))?;
    if !name.contains('.') {
        return url.domain()?.ends_with("duckdns.org").then(|| format!("{name}.duckdns.org"));
    }
    // Namecheap takes the name in two parts.
    match parameter("host") {
        Some(host) if host != "@" && parameter("domain").as_ref() == Some(&name) => {
            Some(format!("{host}.{name}"))
        }
        _ => Some(name),
    }
}

/// The addresses of a host, with the port 0, for which a request takes that of its URL.
async fn look_up(host: &str) -> Vec<SocketAddr> {
    match tokio::time::timeout(ANSWER_WITHIN, tokio::net::lookup_host(format!("{host}:0"))).await {
        Ok(Ok(addresses)) => addresses.collect(),
        _ => Vec::new(),
    }
}

/// The provider's addresses of the family in which to call it. A call that fails is never repeated in the other family.
fn of_one_family(addresses: Vec<SocketAddr>, bind: IpAddr) -> Vec<SocketAddr> {
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(SocketAddr::is_ipv4);
    let serves_ipv4 = ipv4.first().is_some_and(|address| serves(bind, address.ip()));
    if serves_ipv4 || ipv6.is_empty() { ipv4 } else { ipv6 }
}

fn failure(DeliveryFailure { reason, retry_after }: DeliveryFailure, is_refusal: bool) -> UpdateFailure {
    UpdateFailure { reason, is_refusal, retry_after_secs: retry_after.unwrap_or_default().as_secs() }
}

/// The pause that an answer demands without a `Retry-After`. No-IP also reports an outage by the status 500.
fn required_pause(status: u16, body: &str, url: &Url) -> Option<Duration> {
    let text = without_markup(&body.to_lowercase());
    let names_outage = text.lines().any(|line| OUTAGES.contains(&first_word(line)));
    let is_no_ip = url.domain().is_some_and(|domain| domain.ends_with(".no-ip.com"));
    (names_outage || is_no_ip && status == 500).then_some(OUTAGE_PAUSE)
}

fn first_word(line: &str) -> &str {
    let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.find(|word| !word.is_empty()).unwrap_or_default()
}

fn meaning(body: &str, url: &Url) -> ProviderVerdict {
    let body = body.to_lowercase();
    if let Ok(json @ Value::Object(_)) = serde_json::from_str(&body) {
        return meaning_of_json(&json);
    }
    // Namecheap.
    if let Some((_, count)) = body.split_once("<errcount>") {
        return if count.starts_with('0') { ProviderVerdict::Updated } else { ProviderVerdict::Failed };
    }
    if body.starts_with(UNCHANGED) && url.query_pairs().any(|(_, value)| value == "auto") {
        return ProviderVerdict::Updated;
    }
    meaning_of_lines(&without_markup(&body))
}

/// There is a line for each name. A success must begin in the first, since any long page has a line that looks like one.
fn meaning_of_lines(text: &str) -> ProviderVerdict {
    let mut verdicts = text.lines().filter(|line| !line.trim().is_empty()).map(meaning_of_line);
    let first = verdicts.next().unwrap_or(ProviderVerdict::Unknown);
    let worst = verdicts.fold(first, ProviderVerdict::max);
    if first == ProviderVerdict::Unknown && worst < ProviderVerdict::Failed { first } else { worst }
}

fn meaning_of_json(json: &Value) -> ProviderVerdict {
    let status = json["status"].as_str().map_or(ProviderVerdict::Unknown, meaning_of_line);
    let has_failed = json["success"] == false
        || json["error"] == true
        || json["error"].is_object()
        || json["error"].as_str().is_some_and(|error| !error.is_empty())
        || status >= ProviderVerdict::Failed;
    if has_failed {
        ProviderVerdict::Failed
    } else if json["success"] == true {
        ProviderVerdict::Updated
    } else {
        status
    }
}

fn meaning_of_line(line: &str) -> ProviderVerdict {
    match first_word(line) {
        word if REFUSALS.contains(&word) => ProviderVerdict::Refused,
        // Before the errors, because FreeDNS calls an unchanged address one.
        _ if SUCCESS_PHRASES.iter().any(|phrase| line.contains(phrase)) => ProviderVerdict::Updated,
        word if ERRORS.contains(&word) => ProviderVerdict::Failed,
        word if SUCCESSES.contains(&word) => ProviderVerdict::Updated,
        "nochg" => ProviderVerdict::Needless,
        _ => ProviderVerdict::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::ProviderVerdict::{Failed, Needless, Refused, Unknown, Updated};
    use super::*;

    fn url(query: &str) -> Url {
        Url::parse(&format!("https://www.duckdns.org/update?{query}")).unwrap()
    }

    #[test]
    fn only_known_words_mean_a_success_or_a_failure() {
        for (body, expected) in [
            ("", Unknown),
            ("<html><body>Welcome to nginx!</body></html>", Unknown),
            (r#"{"id": 7}"#, Unknown),
            ("addresses unchanged", Unknown),
            ("addresses updated", Updated),
            ("<html>\n<h1>My blog</h1>\n<p>Updated on Monday</p>\n</html>", Unknown),
            ("Welcome\nnochg", Unknown),
            ("Welcome\nbadauth", Refused),
            ("<html>\n<body>\nOK\n</body></html>", Updated),
            ("good", Updated),
            ("OK\n192.0.2.1\n\nNOCHANGE", Updated),
            ("ERROR: Address 192.0.2.1 has not changed.", Updated),
            ("No IP change detected for a.test with IP 192.0.2.1, skipping update", Updated),
            ("<r><ErrCount>0</ErrCount><errors /></r>", Updated),
            (r#"{"error": null, "success": true}"#, Updated),
            ("nochg 192.0.2.1", Needless),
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
            assert_eq!(meaning(body, &url("")), expected, "{body}");
        }
        assert_eq!(meaning("addresses unchanged", &url("ipv4=auto")), Updated);
    }

    #[test]
    fn only_an_outage_requires_a_pause() {
        let no_ip = Url::parse("https://dynupdate.no-ip.com/nic/update").unwrap();
        assert_eq!(required_pause(500, "", &no_ip), Some(OUTAGE_PAUSE));
        assert_eq!(required_pause(500, "", &url("")), None);
        assert_eq!(required_pause(200, "error 911", &no_ip), None);
        for body in ["911", "dnserr", "good 192.0.2.1\r\n911"] {
            assert_eq!(required_pause(200, body, &url("")), Some(OUTAGE_PAUSE), "{body}");
        }
    }

    #[test]
    fn the_name_is_found_in_the_url() {
        for (query, expected) in [
            ("hostname=a.test,b.test", Some("a.test")),
            ("token=t&zone=a.test", Some("a.test")),
            ("domains=a", Some("a.duckdns.org")),
            ("host=files&domain=a.test", Some("files.a.test")),
            ("host=@&domain=a.test", Some("a.test")),
            ("token=t", None),
        ] {
            assert_eq!(name_in(&url(query)).as_deref(), expected, "{query}");
        }
    }

    #[test]
    fn ipv6_is_used_only_if_the_provider_or_the_node_has_nothing_else() {
        let ipv4: SocketAddr = "192.0.2.1:0".parse().unwrap();
        let ipv6: SocketAddr = "[2001:db8::1]:0".parse().unwrap();
        for (provider, bind, expected) in [
            (vec![ipv6, ipv4], "0.0.0.0", ipv4),
            (vec![ipv6, ipv4], "::", ipv4),
            (vec![ipv6, ipv4], "2001:db8::2", ipv6),
            (vec![ipv6], "0.0.0.0", ipv6),
            (vec![ipv4], "2001:db8::2", ipv4),
        ] {
            assert_eq!(of_one_family(provider, bind.parse().unwrap()), [expected], "{bind}");
        }
    }
}
