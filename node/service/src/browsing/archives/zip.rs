//! The records of an uncompressed ZIP file (PKWARE APPNOTE 6.3), for writing it as a stream.
//!
//! No record's length depends on a checksum, so [`length`] is known before any file is read. ZIP libraries cannot promise
//! that. ZIP64 fields appear only where a value needs them, so small archives open in the oldest programs.
//!
//! A file's checksum follows its bytes, and a streaming reader cannot find the end of such a member if its method is
//! "stored". So the method is "deflate", with uncompressed blocks of a fixed size (RFC 1951, section 3.2.4).

use std::ops::Range;

use bytes::{BufMut as _, Bytes};
use jiff::Timestamp;
use jiff::tz::Offset;

/// In a 32-bit field, this value says that the real one is in a ZIP64 field.
const OVERFLOW: u64 = 0xffff_ffff;

/// The same for the number of members.
const COUNT_OVERFLOW: u64 = 0xffff;

/// The versions of the format that a reader needs.
const PLAIN: u16 = 20;
const ZIP64: u16 = 45;

/// "Version made by": Unix, so that readers apply the permissions.
const MADE_BY: u16 = 3 << 8 | ZIP64;

/// Compression methods.
const STORED: u16 = 0;
const DEFLATED: u16 = 8;

/// The content of each deflate block but the last, and the header in front of it.
const BLOCK_BYTES: u64 = 0xffff;
const BLOCK_HEADER_BYTES: u64 = 5;

/// General purpose flags.
const HAS_DESCRIPTOR: u16 = 1 << 3;
const UTF8: u16 = 1 << 11;

/// The first and last second that a DOS date can express: the years 1980 to 2107.
const DOS_SECONDS: (i64, i64) = (315_532_800, 4_354_819_199);

/// A file or folder in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The relative path, of less than 64 KiB. A folder's ends in a slash.
    pub path: String,
    /// Bytes; 0 for a folder.
    pub size: u64,
    /// The modification time in seconds since 1970.
    pub modified: i64,
    /// Whether the file is a program.
    pub is_executable: bool,
}

impl Member {
    pub fn is_folder(&self) -> bool {
        self.path.ends_with('/')
    }

    /// The local header, which precedes the member's bytes.
    pub fn header(&self) -> Vec<u8> {
        // The descriptor has the sizes. A ZIP64 field here announces that they take 8 bytes there.
        let (size, wide): (u64, &[u64]) = if self.is_large() { (OVERFLOW, &[0, 0]) } else { (0, &[]) };
        let extra = self.extra_fields(wide);
        let mut out = b"PK\x03\x04".to_vec();
        self.write_description(&mut out, 0, [size, size], &extra);
        out.put_slice(self.path.as_bytes());
        out.put_slice(&extra);
        out
    }

    /// Emits the piece of the content that starts at `offset`, with the header of each block that starts in it.
    pub fn deflate(&self, mut offset: u64, mut piece: Bytes, mut emit: impl FnMut(Bytes)) {
        while !piece.is_empty() {
            if offset.is_multiple_of(BLOCK_BYTES) {
                let left = self.size.saturating_sub(offset);
                let [low, high] = (left.min(BLOCK_BYTES) as u16).to_le_bytes();
                emit(vec![u8::from(left <= BLOCK_BYTES), low, high, !low, !high].into());
            }
            let length = (BLOCK_BYTES - offset % BLOCK_BYTES).min(piece.len() as u64);
            emit(piece.split_to(length as usize));
            offset += length;
        }
    }

    /// The content of the blocks that a range of the deflated bytes touches.
    pub fn blocks_in(&self, deflated: Range<u64>) -> Range<u64> {
        if deflated.is_empty() {
            return 0..0;
        }
        let stride = BLOCK_HEADER_BYTES + BLOCK_BYTES;
        deflated.start / stride * BLOCK_BYTES..(deflated.end.div_ceil(stride) * BLOCK_BYTES).min(self.size)
    }

    /// The data descriptor, which follows the member's bytes unless it has none.
    pub fn descriptor(&self, crc: u32) -> Vec<u8> {
        if self.size == 0 {
            return Vec::new();
        }
        let mut out = b"PK\x07\x08".to_vec();
        out.put_u32_le(crc);
        let width = if self.is_large() { 8 } else { 4 };
        out.put_uint_le(deflated_length(self.size), width);
        out.put_uint_le(self.size, width);
        out
    }

    /// The bytes of its header, content and descriptor.
    pub fn stored_length(&self) -> u64 {
        (self.header().len() + self.descriptor(0).len()) as u64 + deflated_length(self.size)
    }

    /// Writes the member's record in the central directory. Its local header is at `offset`.
    fn write_central(&self, out: &mut Vec<u8>, crc: u32, offset: u64) {
        // Some readers expect all three ZIP64 values if there is one.
        let is_wide = self.is_large() || offset >= OVERFLOW;
        let wide = [self.size, deflated_length(self.size), offset];
        let extra = self.extra_fields(if is_wide { &wide } else { &[] });
        let [size, deflated, offset] = if is_wide { [OVERFLOW; 3] } else { wide };
        out.put_slice(b"PK\x01\x02");
        out.put_u16_le(MADE_BY);
        self.write_description(out, crc, [size, deflated], &extra);
        out.put_bytes(0, 6); // No comment, the first disk, no internal attributes.
        out.put_u32_le(self.external_attributes());
        out.put_u32_le(offset as u32);
        out.put_slice(self.path.as_bytes());
        out.put_slice(&extra);
    }

    /// Writes the fields that the local header and the central directory have in common.
    fn write_description(&self, out: &mut Vec<u8>, crc: u32, [size, deflated]: [u64; 2], extra: &[u8]) {
        out.put_u16_le(if size == OVERFLOW { ZIP64 } else { PLAIN });
        out.put_u16_le(if self.size > 0 { UTF8 | HAS_DESCRIPTOR } else { UTF8 });
        out.put_u16_le(if self.size > 0 { DEFLATED } else { STORED });
        out.put_u32_le(dos_time(self.modified));
        out.put_u32_le(crc);
        out.put_u32_le(deflated as u32);
        out.put_u32_le(size as u32);
        out.put_u16_le(self.path.len() as u16);
        out.put_u16_le(extra.len() as u16);
    }

    /// The ZIP64 field with these values, if there are any, and the modification time in UTC.
    fn extra_fields(&self, wide: &[u64]) -> Vec<u8> {
        let mut extra = Vec::new();
        if !wide.is_empty() {
            extra.put_u16_le(1);
            extra.put_u16_le(8 * wide.len() as u16);
            wide.iter().for_each(|value| extra.put_u64_le(*value));
        }
        extra.put_slice(b"UT\x05\x00\x01");
        // Readers tell a time before 1970 from one after 2038 by the DOS date.
        extra.put_u32_le(self.modified.clamp(i32::MIN.into(), u32::MAX.into()) as u32);
        extra
    }

    /// The Unix mode and the DOS attributes. No member is a symbolic link, through which a later one could escape.
    fn external_attributes(&self) -> u32 {
        match (self.is_folder(), self.is_executable) {
            (true, _) => 0o040_755 << 16 | 0x10,
            (false, true) => 0o100_755 << 16,
            (false, false) => 0o100_644 << 16,
        }
    }

    const fn is_large(&self) -> bool {
        deflated_length(self.size) >= OVERFLOW
    }
}

/// Writes the central directory, which follows the last member.
#[derive(Debug, Default)]
pub struct Directory {
    members: u64,
    /// Where the members that were added end.
    offset: u64,
    /// The bytes of their records in the directory.
    length: u64,
}

impl Directory {
    /// The record of the next member.
    pub fn add(&mut self, member: &Member, crc: u32) -> Vec<u8> {
        let mut out = Vec::new();
        member.write_central(&mut out, crc, self.offset);
        self.members += 1;
        self.offset += member.stored_length();
        self.length += out.len() as u64;
        out
    }

    /// The records that end the archive.
    pub fn finish(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let Self { members, offset, length } = *self;
        if members >= COUNT_OVERFLOW || offset >= OVERFLOW || length >= OVERFLOW {
            out.put_slice(b"PK\x06\x06");
            out.put_u64_le(44); // The bytes of this record that follow.
            out.put_u16_le(MADE_BY);
            out.put_u16_le(ZIP64);
            out.put_bytes(0, 8); // Everything is on the first disk.
            [members, members, length, offset].into_iter().for_each(|value| out.put_u64_le(value));
            out.put_slice(b"PK\x06\x07");
            out.put_u32_le(0);
            out.put_u64_le(offset + length);
            out.put_u32_le(1); // The number of disks.
        }
        out.put_slice(b"PK\x05\x06");
        out.put_bytes(0, 4);
        out.put_u16_le(members.min(COUNT_OVERFLOW) as u16);
        out.put_u16_le(members.min(COUNT_OVERFLOW) as u16);
        out.put_u32_le(length.min(OVERFLOW) as u32);
        out.put_u32_le(offset.min(OVERFLOW) as u32);
        out.put_u16_le(0); // No comment.
        out
    }
}

/// The bytes of an archive with these members.
pub fn length<'a>(members: impl IntoIterator<Item = &'a Member>) -> u64 {
    let mut directory = Directory::default();
    for member in members {
        directory.add(member, 0);
    }
    directory.offset + directory.length + directory.finish().len() as u64
}

/// The bytes that `size` bytes of content take with their block headers.
pub const fn deflated_length(size: u64) -> u64 {
    size + size.div_ceil(BLOCK_BYTES) * BLOCK_HEADER_BYTES
}

/// The nearest DOS date and time. It has no time zone; this is UTC.
fn dos_time(seconds: i64) -> u32 {
    let time = Timestamp::from_second(seconds.clamp(DOS_SECONDS.0, DOS_SECONDS.1));
    let time = Offset::UTC.to_datetime(time.expect("the years 1980 to 2107 are valid"));
    let date = (time.year() as u32 - 1980) << 9 | (time.month() as u32) << 5 | time.day() as u32;
    date << 16 | (time.hour() as u32) << 11 | (time.minute() as u32) << 5 | (time.second() as u32 / 2)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{Seek as _, Write as _};
    use std::path::Path;
    use std::process::Command;

    use crc_fast::CrcAlgorithm::Crc32IsoHdlc;

    use super::*;

    /// Writes an archive whose files consist of zeros, which stay holes on the disk. Unless `is_whole`, only the first block
    /// of each file gets its header.
    fn write_sparse(path: &Path, members: &[Member], is_whole: bool) {
        let (mut file, mut out) = (File::create(path).unwrap(), Vec::new());
        for member in members {
            out.extend(member.header());
            let step = if is_whole { BLOCK_BYTES } else { u64::MAX };
            for offset in (0..member.size).step_by(step as usize) {
                member.deflate(offset, vec![0].into(), |bytes| out.extend(bytes));
                file.write_all(&std::mem::take(&mut out)).unwrap();
                let hole = deflated_length(step.min(member.size - offset)) - deflated_length(1);
                file.seek_relative(hole as i64).unwrap();
            }
            out.extend(member.descriptor(crc_of_zeros(member.size)));
        }
        let mut directory = Directory::default();
        members.iter().for_each(|member| out.extend(directory.add(member, crc_of_zeros(member.size))));
        out.extend(directory.finish());
        file.write_all(&out).unwrap();
        assert_eq!(file.metadata().unwrap().len(), length(members));
    }

    fn crc_of_zeros(count: u64) -> u32 {
        if count == 0 {
            return 0;
        }
        let half = crc_of_zeros(count / 2).into();
        let even = crc_fast::checksum_combine(Crc32IsoHdlc, half, half, count / 2);
        let rest = crc_fast::checksum(Crc32IsoHdlc, &[0][..(count % 2) as usize]);
        crc_fast::checksum_combine(Crc32IsoHdlc, even, rest, count % 2) as u32
    }

    fn member(path: &str, size: u64) -> Member {
        Member { path: path.to_owned(), size, modified: 0, is_executable: false }
    }

    fn run(command: &mut Command) -> String {
        let output = command.output().unwrap();
        assert!(output.status.success(), "{command:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn zip64_archives_open_with_unzip_and_python() {
        kepler_skip::needs_programs!("unzip");
        const SCRIPT: &str = "import sys, zipfile
z = zipfile.ZipFile(sys.argv[1])
assert z.read('last') == bytes(3) and not (sys.argv[2] and z.testzip())
print(len(z.infolist()), sum(i.file_size for i in z.infolist()))";
        // Reading the large members takes a minute.
        let reads_all = std::env::var_os("FULL").is_some_and(|full| full == "1");
        let large = vec![
            member("above with its block headers", OVERFLOW - 1),
            member("above", 5 << 30),
            member("last", 3),
        ];
        let many = (1..=COUNT_OVERFLOW).map(|n| member(&n.to_string(), 0)).chain([member("last", 3)]);
        for members in [large, many.collect()] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("a.zip");
            write_sparse(&path, &members, reads_all);
            let (count, bytes) = (members.len(), members.iter().map(|member| member.size).sum::<u64>());
            let test_all = if reads_all { "1" } else { "" };
            let counted = run(Command::new("python3").args(["-c", SCRIPT]).arg(&path).arg(test_all));
            assert_eq!(counted.trim(), format!("{count} {bytes}"));
            let totals = run(Command::new("unzip").arg("-Zt").arg(&path));
            assert!(totals.starts_with(&format!("{count} files, {bytes} bytes")), "{totals}");
            run(Command::new("unzip").arg("-tq").arg(&path).arg(if reads_all { "*" } else { "last" }));
        }
    }

    #[test]
    fn dos_times_are_clamped_to_their_range() {
        assert_eq!(dos_time(i64::MIN), (1 << 5 | 1) << 16);
        assert_eq!(dos_time(i64::MAX), (127 << 9 | 12 << 5 | 31) << 16 | 23 << 11 | 59 << 5 | 29);
    }
}
