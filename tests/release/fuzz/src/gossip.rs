//! Parses datagrams and full-state exchanges, and hands them to a member. The first byte of an input selects the kind.
//!
//! The target seals each packet and signs each statement, so that it takes effect. A statement's key serves as the secret
//! key, and an accusation's key tag below 256 stands for the secret key that repeats this byte.
#![no_main]

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use kepler_catalog::roster::Constants;
use kepler_fuzz::in_bounded_memory;
use kepler_members::swim::{Config, Exchange, SigningKey, Swim};
use kepler_members::wire::gossip::{ExchangeHead, Message, Packet, Record, Statement, Update, key_tag};
use kepler_members::wire::seal::{KeyRing, Sealer};
use kepler_types::identity::ClusterId;
use kepler_types::level;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::view::{Metadata, State};

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 4000);
const PERIOD: Duration = Duration::from_millis(500);

/// How often the member's timer fires after the input.
const TIMEOUTS: usize = 12;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    match kind % 3 {
        0 => _ = in_bounded_memory(bytes, || peer_sealer().open(bytes)),
        1 => check_packet(bytes),
        _ => check_exchange(bytes),
    }
});

fn check_packet(bytes: &[u8]) {
    let Ok((packet, updates)) = in_bounded_memory(bytes, || Packet::decode(bytes)) else { return };
    let written = with_updates(packet.to_bytes(), updates.iter().cloned());
    assert_eq!(Packet::decode(&written).unwrap(), (packet, updates.clone()));

    let signed = with_updates(packet.to_bytes(), updates.into_iter().map(authenticate));
    let mut peer = peer_sealer();
    if signed.len() > peer.room(Some(&id("a"))) {
        return;
    }
    let mut member = member_in_session_with(&mut peer);
    member.handle_datagram(Instant::ZERO, ADDRESS, &peer.seal(Some(&id("a")), &signed));
    check_output(member);
}

fn check_exchange(bytes: &[u8]) {
    let Ok((head, updates)) = in_bounded_memory(bytes, || ExchangeHead::decode(bytes)) else { return };
    let head_bytes = minicbor::to_vec(&head).unwrap();
    let written = with_updates(head_bytes.clone(), updates.iter().cloned());
    assert_eq!(ExchangeHead::decode(&written).unwrap(), (head, updates.clone()));

    let signed = with_updates(head_bytes, updates.into_iter().map(authenticate));
    let mut member = member_in_session_with(&mut peer_sealer());
    let mut table = Exchange::answer(&signed).unwrap();
    while let Ok(Some(rest)) = member.merge(Instant::ZERO, table) {
        table = rest;
    }
    check_output(member);
}

/// Whatever a member has heard, its peers must be able to read all that it sends.
fn check_output(mut member: Swim) {
    let peer = peer_sealer();
    for _ in 0..TIMEOUTS {
        while let Some(transmit) = member.poll_transmit() {
            let (_, plain) = peer.open(&transmit.datagram).unwrap();
            check_statements(&Packet::decode(&plain).unwrap().1);
        }
        member.handle_timeout(member.poll_timeout().unwrap());
    }
    check_statements(&ExchangeHead::decode(&member.exchange_payload()).unwrap().1);
}

fn check_statements(updates: &[Update]) {
    for update in updates {
        if let Update::Claim(claim) = update {
            claim.statement().unwrap();
        }
    }
}

fn with_updates(mut head: Vec<u8>, updates: impl Iterator<Item = Update>) -> Vec<u8> {
    for update in updates {
        update.encode_to(&mut head);
    }
    head
}

fn authenticate(update: Update) -> Update {
    match update {
        Update::Claim(claim) => claim.statement().map_or(Update::Claim(claim), sign),
        Update::Accusation(mut accusation) => {
            if let Ok(byte) = u8::try_from(accusation.key) {
                accusation.key = key_tag(SigningKey::from_bytes(&[byte; 32]).verifying_key().as_bytes());
            }
            Update::Accusation(accusation)
        }
        Update::Unknown => Update::Unknown,
    }
}

fn sign(mut statement: Statement) -> Update {
    let identity = SigningKey::from_bytes(&statement.metadata.key);
    statement.metadata.key = identity.verifying_key().to_bytes();
    Update::of(&Record::sign(&identity, statement))
}

/// The member `a`, after its peer `b` has answered its challenge.
fn member_in_session_with(peer: &mut Sealer) -> Swim {
    thread_local! {
        static CONFIG: Config = config();
        static PEER: Update =
            sign(Statement { id: id("b"), incarnation: 1, state: State::Alive, metadata: metadata([2; 32]), stopped_at: None, name_offer: None, fitness: Default::default() });
    }
    let mut member = Swim::new(Instant::ZERO, CONFIG.with(Config::clone), fastrand::Rng::with_seed(1));
    let ping = packet(Message::Ping { nonce: 0 }).to_bytes();
    member.handle_datagram(Instant::ZERO, ADDRESS, &peer.seal(Some(&id("a")), &ping));

    let (_, answer) = peer.open(&member.poll_transmit().unwrap().datagram).unwrap();
    let nonce = Packet::decode(&answer).unwrap().0.challenge.unwrap();
    let mut ack = packet(Message::Ack { nonce }).to_bytes();
    PEER.with(|statement| statement.encode_to(&mut ack));
    member.handle_datagram(Instant::ZERO, ADDRESS, &peer.seal(Some(&id("a")), &ack));
    assert_eq!(member.counters().accepted, 1);
    member
}

fn packet(message: Message) -> Packet {
    Packet {
        message,
        cluster: None,
        announcement: None,
        health: 0,
        challenge: None,
        newcomer: false,
        unknown: false,
        latest: 1,
        via: None,
    }
}

fn config() -> Config {
    let cluster = ClusterId([1; 16]);
    Config {
        id: id("a"),
        identity: SigningKey::from_bytes(&[1; 32]),
        metadata: metadata([0; 32]),
        keys: KeyRing::open_to_all(),
        epoch: 1,
        period: PERIOD,
        seeds: Vec::new(),
        peers: Vec::new(),
        constants: Some(Constants {
            cluster,
            reference_capacity: 1 << 30,
            replication_factor: 3,
            history: None,
        }),
    }
}

fn metadata(key: [u8; 32]) -> Metadata {
    Metadata {
        key,
        addr: ADDRESS.ip(),
        gossip_port: ADDRESS.port(),
        transfer_port: 5000,
        http_port: 3000,
        zone: None,
        clock_unset: None,
        capacity: 1 << 30,
        version: "1".to_owned(),
        level: level::CURRENT,
        host: None,
        relays: Vec::new(),
        local: None,
    }
}

fn peer_sealer() -> Sealer {
    Sealer::new(id("b"), KeyRing::open_to_all(), 1, [0; 8])
}

fn id(name: &str) -> NodeId {
    name.parse().unwrap()
}
