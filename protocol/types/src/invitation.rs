//! Invitations: how a new machine gets the cluster's secrets.
//!
//! An [`Invitation`] is the string that a person carries to the new machine. That machine connects to one of its contacts,
//! checks the contact's key, and trades the secret for the cluster's secrets ([`message`]). The cluster keeps only a hash of
//! the secret, in a record that says whether it has been spent ([`ledger`]).
//!
//! Invariant: the string never contains the cluster key or a token.

pub mod ledger;
pub mod message;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;
use std::time::Duration;

use cid::multibase::Base;
use minicbor::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::identity::ClusterId;
use crate::node_id::NodeId;
use crate::time::UnixMillis;
use crate::view::{Member, Metadata, State, View};

/// How long an invitation is valid by default.
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(86_400);

/// The longest that an invitation can be valid.
pub const MAX_LIFETIME: Duration = Duration::from_secs(7 * 86_400);

/// The maximum number of members listed in an invitation.
pub const MAX_CONTACTS: usize = 3;

/// What the string starts with. Base32 has no digit 1, so this cannot occur later in it.
const PREFIX: &str = "kepler1";

/// Bytes of the checksum that detects a truncated or mistyped string.
const CHECKSUM_BYTES: usize = 4;

/// What a new machine needs to join a cluster. Its text form is [`PREFIX`], then CBOR and a checksum in base32.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Invitation {
    /// The cluster to join.
    #[n(0)]
    pub cluster: ClusterId,
    /// Valid for one machine.
    #[n(1)]
    pub secret: Secret,
    /// The expiry time. The cluster's record is authoritative; this copy only explains a refusal after that record is gone.
    #[n(2)]
    pub expires: UnixMillis,
    /// The members to ask: 1 to [`MAX_CONTACTS`].
    #[n(3)]
    pub contacts: Vec<Contact>,
}

/// 128 random bits that are never printed.
#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Secret(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl Secret {
    /// What the cluster stores instead of the secret: 32 hex digits of its SHA-256.
    pub fn digest(&self) -> String {
        let head = *Sha256::digest(self.0).first_chunk().expect("a digest has 32 bytes");
        format!("{:032x}", u128::from_be_bytes(head))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

/// A member that redeems invitations.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Contact {
    /// Its Ed25519 identity key, which the new machine pins.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: [u8; 32],
    /// Its host name or IP address.
    #[n(1)]
    pub host: String,
    /// Its transfer port (TCP).
    #[n(2)]
    pub port: u16,
    /// Its LAN address, if `host` is the router's.
    #[n(3)]
    pub local: Option<Ipv4Addr>,
}

impl Contact {
    /// `host:port`.
    pub fn address(&self) -> String {
        host_and_port(&self.host, self.port)
    }
}

impl From<&Member> for Contact {
    fn from(member: &Member) -> Self {
        let Metadata { key, transfer_port: port, local, .. } = member.metadata;
        Self { key, host: host(member), port, local }
    }
}

/// The members that a new machine is most likely to reach, best first. Those that need a relay and announce a private
/// address are left out unless there are no others. A public member that is down counts, since the invitation may outlast that.
/// So does a joining one: every member is joining for a moment after the roster has changed.
pub fn contacts(view: &View, me: NodeId) -> Vec<&Member> {
    let can_redeem = |member: &&Member| {
        let may_return =
            matches!(member.state, State::Suspect | State::Dead) && !is_private(member.metadata.addr);
        (matches!(member.state, State::Alive | State::Joining) || may_return) && !view.is_fenced(&member.id)
    };
    let obstacles = |member: &Member| (is_private(member.metadata.addr), !member.metadata.relays.is_empty());
    let is_open = |member: &&Member| obstacles(member) != (true, true);
    let mut members: Vec<&Member> = view.members().filter(can_redeem).collect();
    if members.iter().any(is_open) {
        members.retain(is_open);
    }
    members.sort_by_key(|member| {
        let (is_private, is_relayed) = obstacles(member);
        (is_private, member.state != State::Alive, is_relayed, member.id != me)
    });
    members.truncate(MAX_CONTACTS);
    members
}

/// `SEEDS` for a machine that has just reached `me`: the gossip addresses of `me` and of the [`contacts`].
pub fn seeds(view: &View, me: NodeId) -> Vec<String> {
    let others = contacts(view, me).into_iter().filter(|member| member.id != me);
    let members = view.member(&me).into_iter().chain(others);
    members.map(|member| host_and_port(&host(member), member.metadata.gossip_port)).collect()
}

/// Whether an address is out of reach from the internet.
pub const fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => {
            // 100.64.0.0/10, which carriers and mesh VPNs use.
            let is_shared = ip.octets()[0] == 100 && ip.octets()[1] & 0xc0 == 64;
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    }
}

/// Like [`is_private`], for the host of a URL. Names that only a LAN resolves, such as `nas` or `nas.local`, are private.
pub fn is_private_host(host: &str) -> bool {
    const LOCAL: [&str; 7] =
        [".local", ".lan", ".home", ".home.arpa", ".internal", ".localhost", ".fritz.box"];
    let name = host.trim_matches(['[', ']', '.']).to_ascii_lowercase();
    name.parse()
        .map_or_else(|_| !name.contains('.') || LOCAL.iter().any(|end| name.ends_with(end)), is_private)
}

/// `host:port`, with brackets around an IPv6 address.
pub fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn host(member: &Member) -> String {
    member.metadata.host.clone().unwrap_or_else(|| member.metadata.addr.to_string())
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = minicbor::to_vec(self).expect("writing to memory cannot fail");
        bytes.extend(checksum(&bytes));
        write!(f, "{PREFIX}{}", Base::Base32Lower.encode(bytes))
    }
}

/// Why a text is not an invitation. The message never repeats the text, which may be most of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// It lacks the prefix.
    #[error(
        "the invitation is malformed: it does not start with {PREFIX}; `kepler invite` on a member prints one"
    )]
    Prefix,
    /// The checksum or the contents are wrong.
    #[error("the invitation is malformed: it is incomplete or has a typo; copy all of it again")]
    Damaged,
}

impl FromStr for Invitation {
    type Err = Malformed;

    /// Ignores case, anything before the prefix, and all but letters and digits: line breaks, quotes, the `>` of a mail.
    fn from_str(text: &str) -> Result<Self, Malformed> {
        let mut text: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
        text.make_ascii_lowercase();
        let (_, encoded) = text.split_once(PREFIX).ok_or(Malformed::Prefix)?;
        let bytes = Base::Base32Lower.decode(encoded).map_err(|_| Malformed::Damaged)?;
        let checked = bytes.split_last_chunk().filter(|(body, sum)| checksum(body) == **sum);
        let invitation = checked.and_then(|(body, _)| minicbor::decode::<Self>(body).ok());
        invitation
            .filter(|found| (1..=MAX_CONTACTS).contains(&found.contacts.len()))
            .ok_or(Malformed::Damaged)
    }
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    *Sha256::digest(bytes).first_chunk().expect("a digest has 32 bytes")
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors;

    use super::*;

    fn invitation(contacts: usize) -> Invitation {
        let contact = Contact { key: [3; 32], host: "nas.example".to_owned(), port: 5000, local: None };
        Invitation {
            cluster: ClusterId([1; 16]),
            secret: Secret([2; 16]),
            expires: UnixMillis(1_800_000_000_000),
            contacts: vec![contact; contacts],
        }
    }

    #[test]
    fn the_string_is_as_recorded() {
        let mut at_home = invitation(1);
        at_home.contacts[0].local = Some([192, 168, 1, 10].into());
        vectors::hold(
            vectors::MESSAGES,
            "invitation",
            &[invitation(1), at_home],
            |_| "String".to_owned(),
            |invitation| invitation.to_string().into_bytes(),
            |bytes| std::str::from_utf8(bytes).ok()?.parse().ok(),
        );
    }

    #[test]
    fn a_pasted_string_is_read_whatever_came_along() {
        let text = invitation(2).to_string();
        let (head, tail) = text.split_at(70);
        for pasted in [
            format!("  {text}\r\n"),
            format!("\u{201c}{text}\u{201d}"),
            format!("'{head}\\\n  {tail}'."),
            format!("> {head}\r\n> {tail}"),
            format!("\u{feff}$ sudo kepler join `{head}\u{200b} {tail}`"),
            text.to_uppercase(),
        ] {
            assert_eq!(pasted.parse(), Ok(invitation(2)), "{pasted:?}");
        }
    }

    #[test]
    fn every_truncation_and_every_typo_is_detected() {
        let text = invitation(1).to_string();
        for at in PREFIX.len()..text.len() {
            assert_eq!(text[..at].parse::<Invitation>(), Err(Malformed::Damaged), "cut at {at}");
            let typo = if text[at..].starts_with('q') { 'a' } else { 'q' };
            let typed = format!("{}{typo}{}", &text[..at], &text[at + 1..]);
            assert_eq!(typed.parse::<Invitation>(), Err(Malformed::Damaged), "typo at {at}");
        }
        assert_eq!(text[1..].parse::<Invitation>(), Err(Malformed::Prefix));
        assert_eq!("".parse::<Invitation>(), Err(Malformed::Prefix));
        for contacts in [0, MAX_CONTACTS + 1] {
            assert_eq!(invitation(contacts).to_string().parse::<Invitation>(), Err(Malformed::Damaged));
        }
    }

    fn member(id: &str, addr: &str, is_relayed: bool) -> Member {
        let mut member = Member::sample(id, State::Alive);
        member.metadata.addr = addr.parse().unwrap();
        member.metadata.relays.extend(is_relayed.then_some(7));
        member
    }

    fn chosen(members: Vec<Member>) -> Vec<String> {
        let view = View::without_ring(members);
        contacts(&view, "me".parse().unwrap()).iter().map(|member| member.id.to_string()).collect()
    }

    #[test]
    fn a_member_behind_a_nat_names_those_that_can_be_reached() {
        let (mut old, mut dead) = (member("old", "192.0.2.2", false), member("dead", "192.0.2.3", false));
        (old.metadata.level, dead.state) = (crate::level::OLDEST_PEER - 1, State::Dead);
        let homes = vec![member("me", "10.0.0.2", true), member("server", "192.0.2.1", false), old, dead];
        assert_eq!(chosen(homes), ["server", "dead"]);
        assert_eq!(chosen(vec![member("me", "10.0.0.2", true)]), ["me"]);
        let just_joined = vec![member("me", "10.0.0.2", false), member("forwarded", "192.0.2.1", true)];
        assert_eq!(chosen(just_joined), ["forwarded", "me"]);
    }

    #[test]
    fn a_member_that_is_catching_up_with_a_new_roster_is_named() {
        let server = Member { state: State::Joining, ..member("server", "192.0.2.1", false) };
        assert_eq!(chosen(vec![member("me", "10.0.0.2", true), server]), ["server"]);
    }

    #[test]
    fn public_addresses_come_first_then_the_inviter() {
        let mut members = ["a", "b", "me"].map(|id| member(id, "100.64.0.2", false)).to_vec();
        members.push(member("z", "2001:db8::1", false));
        let port = members[3].metadata.gossip_port;
        let seeds = seeds(&View::without_ring(members.clone()), members[2].id);
        assert_eq!(seeds[..2], [format!("100.64.0.2:{port}"), format!("[2001:db8::1]:{port}")]);
        assert_eq!(chosen(members), ["z", "me", "a"]);
    }
}
