//! The URLs for healthchecks and Uptime Kuma. Both take any request for a success, unless its URL says otherwise.
//!
//! A heartbeat goes to the URL as it was given. News sets the state: down while a problem is open, and up once none is.

use reqwest::Url;

use super::{Message, Occasion, cut, segments};

/// Percent-encoded and beside the longest URL, it stays below the 8 KiB that proxies commonly allow for a request line.
const MAX_KUMA_MESSAGE_BYTES: usize = 1_000;

/// The length of a project's ping key in healthchecks.
const PING_KEY_BYTES: usize = 22;

/// Whether this is the push URL of a monitor of Uptime Kuma.
pub(super) fn is_kuma(url: &Url) -> bool {
    matches!(segments(url)[..], [.., "api", "push", _])
}

/// A push URL with the message in its parameters. They replace those of the same name, which Uptime Kuma puts into the URL that
/// it shows: it would read two of them as a list.
pub(super) fn kuma_url(url: &Url, message: Message<'_>) -> Url {
    let text = cut(message.text, MAX_KUMA_MESSAGE_BYTES).replace('\n', " ");
    let parameters = match message.occasion {
        Occasion::Heartbeat => return url.clone(),
        Occasion::Test => vec![("msg", &*text)],
        news @ Occasion::News(_) => {
            vec![("status", if news.is_problem() { "down" } else { "up" }), ("msg", &text)]
        }
    };
    let others = url.query_pairs().filter(|(name, _)| parameters.iter().all(|(ours, _)| name != ours));
    let mut pushed = url.clone();
    pushed.query_pairs_mut().clear().extend_pairs(others).extend_pairs(&parameters);
    pushed
}

/// A URL that has the form of a check of healthchecks: a UUID, or a ping key and a slug, and then at most a signal.
pub(super) struct Check {
    url: Url,
    /// The path without the signal.
    path: String,
    /// Whether the signal is `log`, which changes no state.
    only_logs: bool,
    is_at_usual_address: bool,
}

impl Check {
    pub(super) fn of(url: &Url) -> Option<Self> {
        let segments = segments(url);
        let (prefix, signal) = (0..segments.len()).find_map(|at| match segments[at..] {
            [id, ref signal @ ..] if is_uuid(id) && is_signal(signal) => Some((&segments[..at], signal)),
            [key, _, ref signal @ ..] if key.len() == PING_KEY_BYTES && is_signal(signal) => {
                Some((&segments[..at], signal))
            }
            _ => None,
        })?;
        Some(Self {
            url: url.clone(),
            path: segments[..segments.len() - signal.len()].join("/"),
            only_logs: signal == ["log"],
            is_at_usual_address: url.host_str() == Some("hc-ping.com") || prefix.ends_with(&["ping"]),
        })
    }

    /// Whether it is at the hosted service, or below `ping/` as on a server with the default settings.
    pub(super) const fn is_at_usual_address(&self) -> bool {
        self.is_at_usual_address
    }

    /// The URL that sets the state of the check. `None` if the message goes to the URL as it was given.
    pub(super) fn signal(&self, occasion: Occasion) -> Option<Url> {
        if self.only_logs || !matches!(occasion, Occasion::News(_)) {
            return None;
        }
        let signal = if occasion.is_problem() { "/fail" } else { "" };
        let mut url = self.url.clone();
        url.set_path(&format!("/{}{signal}", self.path));
        Some(url)
    }
}

fn is_uuid(segment: &str) -> bool {
    segment.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && segment.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

/// Whether these segments may follow a check: none, the name of a signal, or an exit status.
fn is_signal(segments: &[&str]) -> bool {
    match segments {
        [] | ["fail" | "start" | "log"] => true,
        [status] => status.parse::<u8>().is_ok(),
        _ => false,
    }
}
