//! Tickets: short-lived proofs that fit in a URL and are valid on every node.
//!
//! A *ticket* opens one file or archive. A browser's media players and downloads cannot send a token, and a cookie would open
//! everything to any page that makes the browser send a request. A *handover ticket* carries a token, encrypted, from the
//! web UI of one node to that of another, so that the token itself never enters the browser's history.
//!
//! No node keeps a list of tickets. Their keys are derived from the cluster key and the API token, which all nodes share, so
//! a ticket ends when it expires or when either secret is retired.

use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use kepler_base::config::{ApiTokens, ClusterKey};
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

pub const TICKET_LIFETIME: Duration = Duration::from_secs(600);

/// How long after its expiry an archive's ticket can resume a download.
const RESUMABLE_FOR: Duration = Duration::from_secs(7 * 86_400);

/// How far the issuing node's clock may be ahead. Without this bound, a wrong clock would issue tickets that last for years.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(900);

/// What a ticket opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A file and its thumbnail, in `version` if one is given.
    File {
        name: Name,
        /// `None` for the current version.
        version: Option<Dot>,
    },
    /// The archive of a folder, or of an encoded selection in it.
    Archive {
        /// Empty for the whole store.
        folder: String,
        /// `None` for the whole folder.
        selection: Option<String>,
    },
}

/// Issues and checks tickets.
#[derive(Debug)]
pub struct Tickets {
    /// The first key issues; all are accepted, so that tickets keep working while a secret is rotated. Empty only if a
    /// random key was needed and the system had no randomness.
    keys: Vec<hmac::Key>,
}

impl Tickets {
    /// Derives one key for each pair of cluster key and token. A node with neither uses a random key of its own.
    pub fn new(cluster_keys: &[ClusterKey], tokens: &ApiTokens) -> Self {
        if cluster_keys.is_empty() && tokens.is_empty() {
            return Self { keys: random::<32>().iter().map(|secret| key(secret)).collect() };
        }
        let cluster_keys = or_blank(cluster_keys.iter().map(|key| *key.expose()).collect());
        let tokens = or_blank(tokens.digests().to_vec());
        let derive = |cluster_key: &[u8; 32], token: &[u8; 32]| {
            key(hmac::sign(&key(cluster_key), &[b"kepler-tickets-v3", &token[..]].concat()).as_ref())
        };
        let pairs = cluster_keys.iter().flat_map(|key| tokens.iter().map(move |token| (key, token)));
        Self { keys: pairs.map(|(cluster_key, token)| derive(cluster_key, token)).collect() }
    }

    /// A ticket that opens as much of `subject` as `issuer` may read when it is used.
    pub fn issue(&self, now: UnixMillis, issuer: &CallerId, subject: &Subject) -> Option<String> {
        let until = expiry(now);
        let tag = hmac::sign(self.keys.first()?, signed(until, issuer, subject).as_bytes());
        Some(format!("{until:x}.{issuer}.{}", hex::encode(tag)))
    }

    /// The issuer of a ticket, if it is valid for `subject`.
    pub fn accept(&self, now: UnixMillis, ticket: &str, subject: &Subject) -> Option<CallerId> {
        let (until, rest) = unexpired(now, ticket)?;
        let (issuer, tag) = rest.split_once('.')?;
        let issuer = issuer.parse().ok()?;
        let tag = hex::decode(tag).ok()?;
        let signed = signed(until, &issuer, subject);
        // `verify` compares in constant time.
        self.keys.iter().any(|key| hmac::verify(key, signed.as_bytes(), &tag).is_ok()).then_some(issuer)
    }

    /// The same for a request that resumes a download, for which an archive's ticket may have expired.
    pub fn accept_resumed(&self, now: UnixMillis, ticket: &str, subject: &Subject) -> Option<CallerId> {
        let last_valid = split(ticket)?.0.checked_mul(1000)?.checked_sub(1)?;
        let is_in_grace = matches!(subject, Subject::Archive { .. })
            && now.0.checked_sub(last_valid).is_some_and(|late| Duration::from_millis(late) <= RESUMABLE_FOR);
        self.accept(if is_in_grace { UnixMillis(last_valid) } else { now }, ticket, subject)
    }

    /// Encrypts a token into a handover ticket.
    pub fn seal(&self, now: UnixMillis, token: &[u8]) -> Option<String> {
        let until = expiry(now);
        let nonce = random::<NONCE_LEN>()?;
        let mut sealed = token.to_vec();
        cipher(self.keys.first()?)
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(until.to_be_bytes()),
                &mut sealed,
            )
            .ok()?;
        Some(format!("{until:x}.{}{}", hex::encode(nonce), hex::encode(sealed)))
    }

    /// The token in a handover ticket, if the ticket is valid.
    pub fn unseal(&self, now: UnixMillis, ticket: &str) -> Option<String> {
        let (until, rest) = unexpired(now, ticket)?;
        let bytes = hex::decode(rest).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_LEN>()?;
        self.keys.iter().find_map(|key| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let mut bytes = sealed.to_vec();
            let token = cipher(key).open_in_place(nonce, Aad::from(until.to_be_bytes()), &mut bytes).ok()?;
            String::from_utf8(token.to_vec()).ok()
        })
    }
}

/// Whether a ticket's lifetime is over. This does not check its signature.
pub fn has_expired(now: UnixMillis, ticket: &str) -> bool {
    unexpired(now, ticket).is_none()
}

/// When a ticket issued now expires, in seconds since the epoch.
const fn expiry(now: UnixMillis) -> u64 {
    now.0 / 1000 + TICKET_LIFETIME.as_secs()
}

/// Splits a ticket into its expiry and the rest, unless it has expired or comes from the future.
fn unexpired(now: UnixMillis, ticket: &str) -> Option<(u64, &str)> {
    let (until, rest) = split(ticket)?;
    (now.0 / 1000 < until && until <= expiry(now) + MAX_CLOCK_SKEW.as_secs()).then_some((until, rest))
}

fn split(ticket: &str) -> Option<(u64, &str)> {
    let (until, rest) = ticket.split_once('.')?;
    Some((u64::from_str_radix(until, 16).ok()?, rest))
}

/// The signed text. Names contain no zero byte, so it is unambiguous.
fn signed(until: u64, issuer: &CallerId, subject: &Subject) -> String {
    match subject {
        Subject::File { name, version } => {
            let version = version.map(|dot| dot.to_string()).unwrap_or_default();
            format!("file\0{until}\0{issuer}\0{name}\0{version}")
        }
        Subject::Archive { folder, selection } => {
            format!("archive\0{until}\0{issuer}\0{folder}\0{}", selection.as_deref().unwrap_or("*"))
        }
    }
}

fn cipher(key: &hmac::Key) -> LessSafeKey {
    let derived = hmac::sign(key, b"handover");
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, derived.as_ref()).expect("an HMAC is as long as a key"))
}

fn key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

/// Substitutes zeros for a kind of secret that is not configured.
fn or_blank(secrets: Vec<[u8; 32]>) -> Vec<[u8; 32]> {
    if secrets.is_empty() { vec![[0; 32]] } else { secrets }
}

fn random<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).ok().map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

    /// A node's tickets. Each character stands for one secret.
    fn node(cluster_keys: &str, tokens: &str) -> Tickets {
        let secret = |c: char| c.to_string().repeat(64);
        let keys: Vec<_> = cluster_keys.chars().map(|c| ClusterKey::parse(&secret(c)).unwrap()).collect();
        let tokens: Vec<_> = tokens.chars().map(secret).collect();
        Tickets::new(&keys, &ApiTokens::parse(tokens.iter().map(String::as_str)).unwrap())
    }

    fn file(name: &Name, version: Option<Dot>) -> Subject {
        Subject::File { name: name.clone(), version }
    }

    /// Whether `to`, whose clock is `secs` ahead, accepts the tickets of `from`. Both kinds must agree.
    fn accepts(from: &Tickets, to: &Tickets, secs: i64) -> bool {
        let (name, then) = ("a".parse().unwrap(), UnixMillis(NOW.0.saturating_add_signed(secs * 1000)));
        let subject = file(&name, None);
        let file = to.accept(then, &from.issue(NOW, &CallerId::Root, &subject).unwrap(), &subject);
        let token = to.unseal(then, &from.seal(NOW, b"the token").unwrap());
        assert_eq!(token.as_deref(), file.as_ref().map(|_| "the token"));
        file.is_some()
    }

    #[test]
    fn tickets_are_valid_on_every_node_that_accepts_the_issuers_secrets() {
        let issuer = node("ab", "xy");
        for (keys, tokens, expected) in
            [("ab", "xy", true), ("ba", "yx", true), ("a", "x", true), ("b", "xy", false), ("ab", "y", false)]
        {
            assert_eq!(accepts(&issuer, &node(keys, tokens), 0), expected, "{keys} {tokens}");
        }
        let open = node("", "");
        assert!(accepts(&open, &open, 0) && !accepts(&open, &node("", ""), 0));
    }

    #[test]
    fn tickets_expire_and_a_wrong_clock_does_not_extend_them() {
        let node = node("a", "x");
        for (secs, expected) in [(599, true), (600, false), (-900, true), (-901, false)] {
            assert_eq!(accepts(&node, &node, secs), expected, "{secs}");
        }
    }

    #[test]
    fn a_file_ticket_opens_its_file_and_nothing_else() {
        let (tickets, name): (_, Name) = (node("a", "x"), "a/b".parse().unwrap());
        let accept =
            |ticket: &str, name: &Name, version| tickets.accept(NOW, ticket, &file(name, version)).is_some();
        let issue = |version| tickets.issue(NOW, &CallerId::Root, &file(&name, version)).unwrap();
        let version: Dot = "node-a.00000000000000ab.1".parse().unwrap();
        let (of_name, of_version) = (issue(None), issue(Some(version)));
        assert!(accept(&of_name, &name, None) && accept(&of_version, &name, Some(version)));
        assert!(!accept(&of_name, &name, Some(version)) && !accept(&of_version, &name, None));
        for other in ["a", "a/b/c", "a/B", "b"] {
            assert!(!accept(&of_name, &other.parse().unwrap(), None), "{other}");
        }
    }

    #[test]
    fn an_altered_ticket_is_refused() {
        let (tickets, name): (_, Name) = (node("a", "x"), "a".parse().unwrap());
        let issued =
            [tickets.issue(NOW, &CallerId::Root, &file(&name, None)), tickets.seal(NOW, b"the token")];
        for ticket in issued.map(Option::unwrap) {
            let (until, rest) = unexpired(NOW, &ticket).unwrap();
            let (later, bare) = (format!("{:x}.{rest}", until + 1), format!("{until:x}."));
            for altered in ["", ".", &later, &bare, &ticket[..ticket.len() - 2], &format!("-1.{rest}")] {
                assert_eq!(tickets.accept(NOW, altered, &file(&name, None)), None, "{altered}");
                assert_eq!(tickets.unseal(NOW, altered), None, "{altered}");
            }
        }
    }
}
