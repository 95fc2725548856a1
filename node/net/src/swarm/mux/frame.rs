//! The header of a Yamux frame: version 0, kind, flags, stream and a number, in 12 big-endian bytes.

use std::io;

pub const HEADER_BYTES: usize = 12;

/// The frame opens its stream, or is a ping.
pub const SYN: u16 = 1;

/// The frame accepts its stream, or answers a ping.
pub const ACK: u16 = 2;

/// The sender writes no more on this stream.
pub const FIN: u16 = 4;

/// The sender has dropped this stream.
pub const RST: u16 = 8;

/// What a frame is, and what its [`Header::value`] means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// So many bytes of the stream follow.
    Data = 0,
    /// The receiver may send so many more bytes on the stream.
    WindowUpdate = 1,
    /// The answer repeats the number.
    Ping = 2,
    /// The sender ends the connection, with this error code.
    GoAway = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub kind: Kind,
    pub flags: u16,
    /// The dialer opens odd streams, and the listener even ones. 0 is the connection.
    pub stream: u32,
    pub value: u32,
}

impl Header {
    pub const fn ping(flags: u16, value: u32) -> Self {
        Self { kind: Kind::Ping, flags, stream: 0, value }
    }

    pub const fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[1] = self.kind as u8;
        bytes[2..4].copy_from_slice(&self.flags.to_be_bytes());
        bytes[4..8].copy_from_slice(&self.stream.to_be_bytes());
        bytes[8..].copy_from_slice(&self.value.to_be_bytes());
        bytes
    }

    pub fn decode(bytes: [u8; HEADER_BYTES]) -> io::Result<Self> {
        let kind = match bytes[..2] {
            [0, 0] => Kind::Data,
            [0, 1] => Kind::WindowUpdate,
            [0, 2] => Kind::Ping,
            [0, 3] => Kind::GoAway,
            _ => return Err(violation("sent a frame of an unknown version or kind")),
        };
        let number = |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        Ok(Self {
            kind,
            flags: u16::from_be_bytes([bytes[2], bytes[3]]),
            stream: number(4),
            value: number(8),
        })
    }
}

/// The error that ends a connection whose peer has broken a rule.
pub fn violation(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the peer {what}"))
}
