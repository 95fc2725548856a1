//! One multicast DNS question from an ordinary port (RFC 6762, section 6.7). A node answers it at once, and only to that port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use if_addrs::{IfAddr, Ifv4Addr};
use socket2::SockRef;
use tokio::net::UdpSocket;

const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(224, 0, 0, 251), 5353);

/// Wi-Fi does not repeat a lost multicast packet.
const REPEAT_EVERY: Duration = Duration::from_millis(300);

/// The largest message of multicast DNS.
const MAX_MESSAGE_BYTES: usize = 9000;

/// The header of a query with one question.
const HEADER: [u8; 12] = [0x4b, 0x50, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];

/// Type A and class IN.
const ADDRESS: [u8; 4] = [0, 1, 0, 1];

/// Asks in every connected IPv4 network until a machine answers. `None` if the question cannot be sent in any.
pub(super) async fn ask(name: &str) -> Option<Ipv4Addr> {
    let question = question(name)?;
    let mut lookups = FuturesUnordered::new();
    for interface in if_addrs::get_if_addrs().ok()? {
        let is_usable = interface.is_oper_up() && !interface.is_loopback() && !interface.is_p2p();
        if is_usable && let IfAddr::V4(own) = interface.addr {
            lookups.push(ask_in(own, &question));
        }
    }
    loop {
        if let Ok(ip) = lookups.next().await? {
            return Some(ip);
        }
    }
}

async fn ask_in(own: Ifv4Addr, question: &[u8]) -> io::Result<Ipv4Addr> {
    let socket = UdpSocket::bind((own.ip, 0)).await?;
    SockRef::from(&socket).set_multicast_if_v4(&own.ip)?;
    socket.set_multicast_ttl_v4(255)?;
    let query = [&HEADER, question].concat();
    let mut repeat = tokio::time::interval(REPEAT_EVERY);
    let mut buffer = vec![0; MAX_MESSAGE_BYTES];
    loop {
        tokio::select! {
            _ = repeat.tick() => drop(socket.send_to(&query, GROUP).await?),
            received = socket.recv_from(&mut buffer) => {
                if let (length, SocketAddr::V4(from)) = received?
                    && *from.ip() & own.netmask == own.ip & own.netmask
                    && let Some(ip) = address_in(&buffer[..length], question)
                {
                    return Ok(ip);
                }
            }
        }
    }
}

/// The question for the IPv4 address of `name`; `None` if DNS cannot express that name.
fn question(name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for label in name.split('.') {
        bytes.push(u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length))?);
        bytes.extend(label.as_bytes());
    }
    bytes.push(0);
    bytes.extend(ADDRESS);
    Some(bytes)
}

/// The first IPv4 address in a response that repeats `question`.
fn address_in(message: &[u8], question: &[u8]) -> Option<Ipv4Addr> {
    let (header, rest) = message.split_first_chunk::<12>()?;
    let (repeated, mut rest) = rest.split_at_checked(question.len())?;
    let is_response = header[..2] == HEADER[..2] && header[2] & 0x80 != 0 && header[4..6] == HEADER[4..6];
    if !is_response || !repeated.eq_ignore_ascii_case(question) {
        return None;
    }
    for _ in 0..u16::from_be_bytes([header[6], header[7]]) {
        // The type, the class, the time to live and the length of the data.
        let (fields, after) = after_name(rest)?.split_first_chunk::<10>()?;
        let (data, after) = after.split_at_checked(u16::from_be_bytes([fields[8], fields[9]]).into())?;
        if fields[..2] == ADDRESS[..2] {
            return <[u8; 4]>::try_from(data).ok().map(Ipv4Addr::from);
        }
        rest = after;
    }
    None
}

/// Skips a name, which ends with an empty label or with a pointer to an earlier name.
fn after_name(mut bytes: &[u8]) -> Option<&[u8]> {
    loop {
        match *bytes.first()? {
            0 => return bytes.get(1..),
            0xc0.. => return bytes.get(2..),
            length => bytes = bytes.get(1 + usize::from(length)..)?,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_response_to_the_question_gives_an_address() {
        let asked = question("kepler-3f9a.local").unwrap();
        assert_eq!(asked, b"\x0bkepler-3f9a\x05local\0\0\x01\0\x01");
        let denial = b"\x0bkepler-3f9a\x05local\0\0\x2f\0\x01\0\0\0\x0a\0\x05\xc0\x0c\0\x01\x40";
        let address = b"\xc0\x0c\0\x01\0\x01\0\0\0\x0a\0\x04\xc0\xa8\x01\x0a";
        let response = [&b"KP\x84\0\0\x01\0\x02\0\0\0\0"[..], &asked, denial, address].concat();
        assert_eq!(address_in(&response, &asked), Some(Ipv4Addr::new(192, 168, 1, 10)));

        assert_eq!(address_in(&response, &question("kepler-0000.local").unwrap()), None);
        for length in 0..response.len() {
            assert_eq!(address_in(&response[..length], &asked), None, "{length} bytes");
        }
        for (at, why) in [(0, "another id"), (2, "a query"), (7, "no answers")] {
            let mut other = response.clone();
            other[at] = 0;
            assert_eq!(address_in(&other, &asked), None, "{why}");
        }
    }
}
