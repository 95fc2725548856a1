//! Decodes and verifies `aws-chunked` framing, without I/O. It holds one header line or the trailers, and never data.
//!
//! ```text
//! 400;chunk-signature=SIGNATURE CRLF    a header line: the size in hex, and a signature unless the body is unsigned
//! 1,024 bytes of data CRLF
//! 0;chunk-signature=SIGNATURE CRLF      the final chunk
//! x-amz-checksum-crc32:VALUE CRLF       trailers, if any
//! x-amz-trailer-signature:SIGNATURE CRLF
//! CRLF
//! ```

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;

use crate::signing::SignatureChain;

/// The most bytes of a chunk's header line. The longest size with a signature takes 99.
const MAX_HEADER_LINE: usize = 1 << 10;

/// The most bytes after the final chunk.
const MAX_TRAILERS: usize = 16 << 10;

const CRLF: &[u8] = b"\r\n";

/// The values of trailers by their names in lower case.
pub type Trailers = BTreeMap<String, String>;

/// Which signatures a body must have. Any other signature in it is verified too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Unsigned,
    /// Every chunk is signed, and so are the trailers if there are any.
    Signed,
    /// Every chunk is signed, and signed trailers follow.
    SignedWithTrailers,
}

/// Why a body is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FramingError {
    #[error("a chunk's header line exceeds {MAX_HEADER_LINE} bytes")]
    HeaderLineTooLong,
    #[error("a chunk's header line is not SIZE or SIZE;chunk-signature=SIGNATURE, followed by CRLF")]
    MalformedHeaderLine,
    #[error("a chunk has no signature")]
    MissingChunkSignature,
    #[error("a chunk's signature is wrong")]
    WrongChunkSignature,
    #[error("a chunk's data is not followed by CRLF")]
    MissingCrlf,
    #[error("the chunks have more bytes than x-amz-decoded-content-length")]
    TooMuchData,
    #[error("the chunks have fewer bytes than x-amz-decoded-content-length")]
    TooLittleData,
    #[error("it ends before its final chunk")]
    MissingFinalChunk,
    #[error("the trailers exceed {MAX_TRAILERS} bytes")]
    TrailersTooLong,
    #[error("a trailer is not NAME:VALUE, or is given twice")]
    MalformedTrailer,
    #[error("the trailers have no signature")]
    MissingTrailerSignature,
    #[error("the trailers' signature is wrong")]
    WrongTrailerSignature,
}

/// What the next byte belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    HeaderLine,
    Data { left: u64 },
    AfterData { matched: usize },
    Trailers,
}

/// The signature in a chunk's header line, and the hash of the chunk's data so far.
struct UnverifiedChunk {
    signature: Vec<u8>,
    hash: Context,
}

/// The decoder of one body. An error consumes it, so a refused body cannot be finished.
pub struct Decoder {
    framing: Framing,
    chain: SignatureChain,
    position: Position,
    /// The bytes of the decoded length that no chunk has declared yet.
    undeclared: u64,
    /// The incomplete header line, or the trailers.
    text: Vec<u8>,
    unverified: Option<UnverifiedChunk>,
}

impl Decoder {
    /// A decoder for a body with `length` bytes of data.
    pub fn new(framing: Framing, chain: SignatureChain, length: u64) -> Self {
        let position = Position::HeaderLine;
        Self { framing, chain, position, undeclared: length, text: Vec::new(), unverified: None }
    }

    /// Takes the next bytes of the body, and returns the data among them. It is not verified before [`Self::finish`].
    pub fn feed(mut self, input: Bytes) -> Result<(Self, Bytes), FramingError> {
        // Data between framing is copied: slices of tiny chunks would keep far more memory alive than they have bytes.
        let mut data = Vec::new();
        let mut rest = &input[..];
        while !rest.is_empty() {
            let taken = match self.position {
                Position::HeaderLine => self.take_header_line(rest)?,
                Position::Data { left } => {
                    let taken = self.take_data(rest, left)?;
                    if taken == input.len() {
                        return Ok((self, input));
                    }
                    data.extend_from_slice(&rest[..taken]);
                    taken
                }
                Position::AfterData { matched } => self.take_crlf_byte(rest[0], matched)?,
                Position::Trailers => self.take_text(rest, MAX_TRAILERS, FramingError::TrailersTooLong)?,
            };
            rest = &rest[taken..];
        }
        Ok((self, data.into()))
    }

    /// Ends the body. Success means that all data was returned, and that every signature is valid.
    pub fn finish(mut self) -> Result<Trailers, FramingError> {
        if self.position != Position::Trailers {
            return Err(FramingError::MissingFinalChunk);
        }
        let mut trailers = parse_trailers(&self.text).ok_or(FramingError::MalformedTrailer)?;
        let Some(signature) = trailers.remove("x-amz-trailer-signature") else {
            return match self.framing {
                Framing::Unsigned => Ok(trailers),
                Framing::Signed if trailers.is_empty() => Ok(trailers),
                Framing::Signed | Framing::SignedWithTrailers => Err(FramingError::MissingTrailerSignature),
            };
        };
        let lines: String = trailers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        if !self.chain.verify_trailers(&lines, signature.as_bytes()) {
            return Err(FramingError::WrongTrailerSignature);
        }
        Ok(trailers)
    }

    // Each `take_` function returns how many bytes it has used.

    fn take_text(&mut self, input: &[u8], max: usize, excess: FramingError) -> Result<usize, FramingError> {
        if self.text.len() + input.len() > max {
            return Err(excess);
        }
        self.text.extend_from_slice(input);
        Ok(input.len())
    }

    fn take_header_line(&mut self, input: &[u8]) -> Result<usize, FramingError> {
        let end = input.iter().position(|byte| *byte == b'\n').map_or(input.len(), |at| at + 1);
        let taken = self.take_text(&input[..end], MAX_HEADER_LINE, FramingError::HeaderLineTooLong)?;
        if self.text.ends_with(b"\n") {
            self.begin_chunk()?;
        }
        Ok(taken)
    }

    fn take_data(&mut self, input: &[u8], left: u64) -> Result<usize, FramingError> {
        let taken = usize::try_from(left).map_or(input.len(), |left| left.min(input.len()));
        if let Some(chunk) = &mut self.unverified {
            chunk.hash.update(&input[..taken]);
        }
        self.position = match left - taken as u64 {
            0 => {
                self.verify_chunk()?;
                Position::AfterData { matched: 0 }
            }
            left => Position::Data { left },
        };
        Ok(taken)
    }

    fn take_crlf_byte(&mut self, byte: u8, matched: usize) -> Result<usize, FramingError> {
        if byte != CRLF[matched] {
            return Err(FramingError::MissingCrlf);
        }
        let matched = matched + 1;
        self.position =
            if matched == CRLF.len() { Position::HeaderLine } else { Position::AfterData { matched } };
        Ok(1)
    }

    fn begin_chunk(&mut self) -> Result<(), FramingError> {
        let (size, signature) = parse_header_line(&self.text).ok_or(FramingError::MalformedHeaderLine)?;
        if signature.is_none() && self.framing != Framing::Unsigned {
            return Err(FramingError::MissingChunkSignature);
        }
        self.undeclared = self.undeclared.checked_sub(size).ok_or(FramingError::TooMuchData)?;
        self.unverified = signature
            .map(|signature| UnverifiedChunk { signature: signature.into(), hash: Context::new(&SHA256) });
        self.text.clear();
        if size > 0 {
            self.position = Position::Data { left: size };
            return Ok(());
        }
        self.verify_chunk()?;
        if self.undeclared > 0 {
            return Err(FramingError::TooLittleData);
        }
        self.position = Position::Trailers;
        Ok(())
    }

    fn verify_chunk(&mut self) -> Result<(), FramingError> {
        let Some(UnverifiedChunk { signature, hash }) = self.unverified.take() else { return Ok(()) };
        if self.chain.verify_chunk(hash.finish(), &signature) {
            Ok(())
        } else {
            Err(FramingError::WrongChunkSignature)
        }
    }
}

/// The size and the signature in a header line.
fn parse_header_line(line: &[u8]) -> Option<(u64, Option<&str>)> {
    let line = std::str::from_utf8(line.strip_suffix(CRLF)?).ok()?;
    let (size, signature) = match line.split_once(';') {
        Some((size, extension)) => (size, Some(extension.strip_prefix("chunk-signature=")?)),
        None => (line, None),
    };
    let size = size.trim_end_matches([' ', '\t']);
    // `from_str_radix` would accept a sign.
    if !size.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    Some((u64::from_str_radix(size, 16).ok()?, signature))
}

/// Clients end trailer lines with CRLF or LF, and some put an empty line before the signature.
fn parse_trailers(text: &[u8]) -> Option<Trailers> {
    let mut trailers = Trailers::new();
    for line in std::str::from_utf8(text).ok()?.split('\n') {
        if matches!(line, "" | "\r") {
            continue;
        }
        let (name, value) = line.split_once(':')?;
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_name || trailers.insert(name.to_ascii_lowercase(), value.trim_ascii().to_owned()).is_some() {
            return None;
        }
    }
    Some(trailers)
}

#[cfg(test)]
mod tests {
    use super::FramingError::*;
    use super::*;

    type Outcome = Result<(Vec<u8>, Trailers), FramingError>;

    /// A body, and what its request's head says about it.
    #[derive(Clone)]
    struct Example {
        framing: Framing,
        seed: &'static str,
        length: u64,
        body: String,
    }

    impl Example {
        /// With the example credentials of the AWS documentation.
        fn decoder(&self) -> Decoder {
            let secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
            let chain = SignatureChain::new(secret, "20130524T000000Z", "us-east-1", self.seed);
            Decoder::new(self.framing, chain, self.length)
        }

        fn decode<'a>(&self, pieces: impl IntoIterator<Item = &'a [u8]>) -> Outcome {
            let mut decoder = self.decoder();
            let mut all = Vec::new();
            for piece in pieces {
                let data;
                (decoder, data) = decoder.feed(Bytes::copy_from_slice(piece))?;
                all.extend_from_slice(&data);
            }
            Ok((all, decoder.finish()?))
        }

        fn decode_whole(&self) -> Outcome {
            self.decode([self.body.as_bytes()])
        }

        /// The outcome, which must be the same byte by byte and wherever the body is split in two.
        fn decode_at_every_split(&self) -> Outcome {
            let body = self.body.as_bytes();
            let whole = self.decode_whole();
            assert_eq!(self.decode(body.chunks(1)), whole);
            for at in 0..=body.len() {
                assert_eq!(self.decode([&body[..at], &body[at..]]), whole, "split at {at}");
            }
            whole
        }

        fn replace(&self, from: &str, to: &str) -> Self {
            assert!(self.body.contains(from), "{from}");
            Self { body: self.body.replacen(from, to, 1), ..self.clone() }
        }
    }

    const CHECKSUM: &str = "x-amz-checksum-crc32:DUoRhQ==\r\n";

    fn checksum() -> Trailers {
        Trailers::from([("x-amz-checksum-crc32".to_owned(), "DUoRhQ==".to_owned())])
    }

    fn unsigned() -> Example {
        let body = format!("1\r\nh\r\nA\r\nello world\r\n0\r\n{CHECKSUM}\r\n");
        Example { framing: Framing::Unsigned, seed: "seed", length: 11, body }
    }

    const CHUNKS: [&str; 3] = [
        "1;chunk-signature=9744518bc5156b42d468186496e0381a4a1fc54c38e26be6ceede16da92d85dd\r\nh\r\n",
        "a;chunk-signature=b356aca9ed549543e08be8646f82ab57209b038b037649dc4f0f8494a66afb76\r\nello world\r\n",
        "0;chunk-signature=2807ee9e8f54378a10e3bd41fa1e6fc2cb6376c7526cc60b7d2bb33717b11559\r\n",
    ];
    const TRAILER_SIGNATURE: &str =
        "x-amz-trailer-signature:44301e839f9c7c6b7a7607f36170c64370626f0ae4ced0bf1c82a1602f067255\r\n";

    fn signed() -> Example {
        Example { framing: Framing::Signed, body: CHUNKS.concat() + "\r\n", ..unsigned() }
    }

    fn signed_with_trailers() -> Example {
        let body = CHUNKS.concat() + CHECKSUM + TRAILER_SIGNATURE + "\r\n";
        Example { framing: Framing::SignedWithTrailers, body, ..unsigned() }
    }

    #[test]
    fn the_example_of_the_aws_documentation_is_accepted() {
        let body = format!(
            "10000;chunk-signature=b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2\r\n{}\r\n\
             400;chunk-signature=1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7\r\n{}\r\n\
             0;chunk-signature=2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992\r\n\
             x-amz-checksum-crc32c:sOO8/Q==\r\n\
             x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n",
            "a".repeat(65_536),
            "a".repeat(1024)
        );
        let seed = "106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e";
        let example = Example { framing: Framing::SignedWithTrailers, seed, length: 66_560, body };
        let (data, trailers) = example.decode_whole().unwrap();
        assert_eq!(data, [b'a'; 66_560]);
        assert_eq!(trailers["x-amz-checksum-crc32c"], "sOO8/Q==");
    }

    #[test]
    fn every_framing_gives_the_same_data_wherever_it_is_split() {
        let data = b"hello world".to_vec();
        assert_eq!(signed().decode_at_every_split(), Ok((data.clone(), Trailers::new())));
        for example in [
            unsigned(),
            unsigned().replace("==\r\n\r\n", "=="),
            unsigned().replace("A\r\n", "0000000a \r\n"),
            signed_with_trailers(),
            signed_with_trailers().replace("==\r\n", "==\n\r\n"),
            signed_with_trailers().replace("x-amz-checksum-crc32:", "X-Amz-Checksum-Crc32: "),
        ] {
            assert_eq!(example.decode_at_every_split(), Ok((data.clone(), checksum())), "{}", example.body);
        }
        let empty = Example { length: 0, body: "0\r\n\r\n".to_owned(), ..unsigned() };
        assert_eq!(empty.decode_at_every_split(), Ok((Vec::new(), Trailers::new())));
    }

    #[test]
    fn each_fault_is_named_wherever_the_body_is_split() {
        let trailed = signed_with_trailers();
        for (example, error) in [
            (unsigned().replace("A\r\n", "+A\r\n"), MalformedHeaderLine),
            (unsigned().replace("A\r\n", "\r\n"), MalformedHeaderLine),
            (unsigned().replace("A\r\n", "A\n"), MalformedHeaderLine),
            (unsigned().replace("A\r\n", "A;other=1\r\n"), MalformedHeaderLine),
            (unsigned().replace("A\r\n", "1000000000000000A\r\n"), MalformedHeaderLine),
            (unsigned().replace("A\r\n", "ffffffffffffffff\r\n"), TooMuchData),
            (unsigned().replace("A\r\n", "A;chunk-signature=0\r\n"), WrongChunkSignature),
            (unsigned().replace("world\r\n", "world!\r\n"), MissingCrlf),
            (unsigned().replace("world\r\n", "world\r\r"), MissingCrlf),
            (unsigned().replace(CHECKSUM, &CHECKSUM.repeat(2)), MalformedTrailer),
            (unsigned().replace("==\r\n\r\n", "==\r\n\r\n1\r\n!\r\n"), MalformedTrailer),
            (Example { length: 10, ..signed() }, TooMuchData),
            (Example { length: 12, ..signed() }, TooLittleData),
            (Example { seed: "other", ..signed() }, WrongChunkSignature),
            (Example { framing: Framing::Signed, ..unsigned() }, MissingChunkSignature),
            (Example { length: 10, ..signed().replace(CHUNKS[0], "") }, WrongChunkSignature),
            (signed().replace("world", "w0rld"), WrongChunkSignature),
            (signed().replace(CHUNKS[2], "0\r\n"), MissingChunkSignature),
            (signed().replace(CHUNKS[2], "0;chunk-signature=\r\n"), WrongChunkSignature),
            (Example { body: CHUNKS[..2].concat(), ..signed() }, MissingFinalChunk),
            (Example { body: CHUNKS.concat() + CHECKSUM, ..signed() }, MissingTrailerSignature),
            (Example { framing: Framing::SignedWithTrailers, ..signed() }, MissingTrailerSignature),
            (trailed.replace(TRAILER_SIGNATURE, ""), MissingTrailerSignature),
            (trailed.replace(CHECKSUM, ""), WrongTrailerSignature),
            (trailed.replace("DUoRhQ", "AAAAAA"), WrongTrailerSignature),
        ] {
            assert_eq!(example.decode_at_every_split(), Err(error), "{}", example.body);
        }
    }

    #[test]
    fn a_signed_body_that_is_cut_or_changed_anywhere_gives_no_other_result() {
        for example in [signed(), signed_with_trailers()] {
            let body = example.body.as_bytes();
            let original = example.decode_whole();
            for at in 0..example.body.trim_end().len() {
                assert!(example.decode([&body[..at]]).is_err(), "cut at {at}");
                for bit in 0..8 {
                    let changed = example.decode([&body[..at], &[body[at] ^ (1 << bit)], &body[at + 1..]]);
                    assert!(changed.is_err() || changed == original, "bit {bit} of byte {at}");
                }
            }
        }
    }

    #[test]
    fn header_lines_and_trailers_are_limited() {
        let line = |bytes: usize| unsigned().replace("A\r\n", &format!("{}A\r\n", "0".repeat(bytes - 3)));
        assert!(line(MAX_HEADER_LINE).decode_at_every_split().is_ok());
        assert_eq!(line(MAX_HEADER_LINE + 1).decode_at_every_split(), Err(HeaderLineTooLong));
        for (bytes, error) in [(MAX_TRAILERS, None), (MAX_TRAILERS + 1, Some(TrailersTooLong))] {
            let example = unsigned().replace(CHECKSUM, &format!("a:{}", "b".repeat(bytes - 4)));
            assert_eq!(example.decode_whole().err(), error);
            assert_eq!(example.decode(example.body.as_bytes().chunks(1)).err(), error);
        }
    }

    #[test]
    fn the_data_of_a_huge_chunk_is_returned_at_once_and_not_copied() {
        let decoder = Example { length: u64::MAX, ..signed() }.decoder();
        let (decoder, data) = decoder.feed("ffffffffffffffff;chunk-signature=0\r\nfirst".into()).unwrap();
        assert_eq!(data, "first");
        let piece = Bytes::from(vec![0; 4096]);
        let (_, data) = decoder.feed(piece.clone()).unwrap();
        assert_eq!(data.as_ptr_range(), piece.as_ptr_range());
    }
}
