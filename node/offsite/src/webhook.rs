//! Delivers the message of an alert to ntfy, Gotify, Slack, Discord, healthchecks, Uptime Kuma or any other webhook.
//!
//! No setting names the service. Every URL first gets the text as the body of a POST, and other forms only after it has
//! rejected that. So a receiver that works is never sent a form that was meant for another service.
//!
//! | module | owns |
//! | --- | --- |
//! | `chat` | the bodies and headers for services that show a message |
//! | [`dynamic_dns`] | calling the update URL of a dynamic DNS provider, and reading its answer |
//! | `monitor` | the URLs for services that keep a state: healthchecks and Uptime Kuma |
//! | `reply` | whether a response means that the message arrived |
//! | `secrets` | hiding the secrets of the URL in a response that an error quotes |

mod chat;
pub mod dynamic_dns;
mod monitor;
mod reply;
mod secrets;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use kepler_api::HealthStatus;
use kepler_types::typed;
use reqwest::{Client, RequestBuilder, Url};

use self::monitor::Check;
use self::reply::Reply;
use crate::http;

const MAX_URL: usize = 2_048;

/// A longer text is cut. Discord refuses more than 2,000 characters, and ntfy turns 4,096 bytes into an attachment.
const MAX_TEXT_BYTES: usize = 2_000;

/// For each request. A message takes a few at most.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// What an alert says.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    /// The text. Its first line is a headline.
    pub text: &'a str,
    pub occasion: Occasion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// An admin asked for a test.
    Test,
    /// The periodic sign that all is well.
    Heartbeat,
    /// Problems started or ended; the worst that is still open, `Ok` if none.
    News(HealthStatus),
}

impl Occasion {
    fn is_problem(self) -> bool {
        matches!(self, Self::News(status) if status != HealthStatus::Ok)
    }
}

#[derive(Debug)]
pub struct DeliveryFailure {
    /// What the receiver answered, or why it could not be reached: one bounded line without the secrets of the URL.
    pub reason: String,
    /// How long the receiver asked to wait before the next attempt; at most a day.
    pub retry_after: Option<Duration>,
}

impl DeliveryFailure {
    pub(crate) const fn new(reason: String) -> Self {
        Self { reason, retry_after: None }
    }
}

impl fmt::Display for DeliveryFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for DeliveryFailure {}

/// A URL without the blanks, quotes and angle brackets that copying from a mail or a chat leaves around it.
pub fn as_pasted(text: &str) -> &str {
    typed::value(text).trim_matches(['<', '>', '"'])
}

/// The part of a URL that is no secret: its scheme, host and port. `None` unless it is an http or https URL on one line.
pub fn server(url: &str) -> Option<String> {
    if url.trim().contains(char::is_control) {
        return None;
    }
    Some(parse(url)?.origin().ascii_serialization())
}

/// Delivers a message in the first form that the receiver accepts.
///
/// # Errors
/// The server cannot be reached, refuses the message, or says that it has dropped it.
pub async fn post(url: &str, message: Message<'_>) -> Result<(), DeliveryFailure> {
    let url =
        parse(url).ok_or_else(|| DeliveryFailure::new("the URL is not an http or https URL".to_owned()))?;
    let client = http::client().map_err(|error| DeliveryFailure::new(format!("{error:#}")))?;
    let message = Message { text: cut(message.text, MAX_TEXT_BYTES), ..message };
    let delivery = Delivery { client, url, message };
    let reply = if monitor::is_kuma(&delivery.url) {
        delivery.push_to_kuma().await?
    } else if let Some(check) = Check::of(&delivery.url) {
        delivery.ping(&check).await?
    } else {
        delivery.post(&delivery.url).await?
    };
    reply.verdict(&delivery.url)
}

/// One message on its way to one URL.
struct Delivery<'a> {
    client: Client,
    url: Url,
    message: Message<'a>,
}

impl Delivery<'_> {
    /// Posts plain text, and then the JSON bodies in turn for as long as the server rejects the format.
    async fn post(&self, url: &Url) -> Result<Reply, DeliveryFailure> {
        let mut reply = self.post_text(url).await?;
        for (url, body) in chat::json_requests(url, self.message) {
            if !reply.rejects_format() {
                break;
            }
            reply = send(self.client.post(url).json(&body)).await?;
        }
        Ok(reply)
    }

    async fn post_text(&self, url: &Url) -> Result<Reply, DeliveryFailure> {
        let request = self.client.post(url.clone()).headers(chat::text_headers(url, self.message.occasion));
        send(request.body(self.message.text.to_owned())).await
    }

    /// Uptime Kuma 2 takes any method, and version 1 only GET.
    async fn push_to_kuma(&self) -> Result<Reply, DeliveryFailure> {
        let url = monitor::kuma_url(&self.url, self.message);
        let posted = self.post(&url).await?;
        if !posted.lacks_route() {
            return Ok(posted);
        }
        let got = send(self.client.get(url)).await?;
        // Uptime Kuma answers a GET of any unknown path with its web page.
        Ok(if got.is_success() && !got.is_json() { posted } else { got })
    }

    /// Pings a URL that has the form of a check of healthchecks, so that a problem counts as a failure.
    async fn ping(&self, check: &Check) -> Result<Reply, DeliveryFailure> {
        let Some(signal) = check.signal(self.message.occasion) else { return self.post(&self.url).await };
        if check.is_at_usual_address() {
            let reply = self.post(&signal).await?;
            if !reply.lacks_route() || signal == self.url {
                return Ok(reply);
            }
            // Another service has a path of the same form.
            return self.post(&self.url).await;
        }
        // Many webhooks end in a UUID, so elsewhere only the reply shows that the server is healthchecks.
        let reply = self.post(&self.url).await?;
        if reply.is_from_healthchecks() && signal != self.url {
            self.post_text(&signal).await
        } else {
            Ok(reply)
        }
    }
}

async fn send(request: RequestBuilder) -> Result<Reply, DeliveryFailure> {
    match request.timeout(ANSWER_WITHIN).send().await {
        Ok(response) => Ok(Reply::read(response).await),
        Err(error) => Err(DeliveryFailure::new(format!("cannot reach the server: {}", http::cause(error)))),
    }
}

fn parse(url: &str) -> Option<Url> {
    let parsed = Url::parse(url).ok()?;
    (url.len() <= MAX_URL && matches!(parsed.scheme(), "http" | "https")).then_some(parsed)
}

/// The segments of a URL's path that are not empty.
fn segments(url: &Url) -> Vec<&str> {
    url.path().split('/').filter(|segment| !segment.is_empty()).collect()
}

fn cut(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}
