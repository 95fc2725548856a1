//! Recognizes a file by its first bytes. Its name and content type are never trusted.

use image::ImageFormat;

/// The kinds of files that have thumbnails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Jpeg,
    /// PNG, GIF or WebP.
    Image(ImageFormat),
    /// HEIC or AVIF.
    Heif,
    /// A video, with the name of ffmpeg's demuxer. Playlists, which name other files, are not among them.
    Video(&'static str),
    Pdf,
}

impl Format {
    /// How many bytes [`Format::of`] needs.
    pub const SIGNATURE_BYTES: u64 = 1024;

    /// MP4, QuickTime and 3GP.
    pub(crate) const MP4: Self = Self::Video("mov");

    /// Whether the decoder keeps to a memory limit, and so may run in the node. That of WebP builds tables of any size.
    pub const fn has_bounded_decoder(self) -> bool {
        matches!(self, Self::Jpeg | Self::Image(ImageFormat::Png | ImageFormat::Gif))
    }

    /// The format of a file that begins with these bytes.
    pub fn of(start: &[u8]) -> Option<Self> {
        let has = |at: usize, bytes: &[u8]| start.get(at..at + bytes.len()) == Some(bytes);
        let has_packets = |first: usize, length: usize| (0..5).all(|n| has(first + n * length, b"G"));
        Some(match image::guess_format(start).ok().filter(ImageFormat::reading_enabled) {
            Some(ImageFormat::Jpeg) => Self::Jpeg,
            Some(format) => Self::Image(format),
            None if has(4, b"ftyp") => match start.get(8..12)? {
                [b'h', b'e', b'i' | b'v', _] | b"mif1" | b"msf1" | b"avif" | b"avis" => Self::Heif,
                b"M4A " | b"M4B " | b"crx " => return None,
                _ => Self::MP4,
            },
            None if has(4, b"moov") || has(4, b"mdat") || has(0, b"\0\0\0\x08wide") => Self::MP4,
            None if has(0, b"\x1a\x45\xdf\xa3") => Self::Video("matroska"),
            None if has(0, b"RIFF") && has(8, b"AVI ") => Self::Video("avi"),
            None if has(0, b"\x30\x26\xb2\x75") => Self::Video("asf"),
            None if has(0, b"OggS") => Self::Video("ogg"),
            None if has(0, b"\0\0\x01\xba") => Self::Video("mpeg"),
            None if has_packets(0, 188) || has_packets(4, 192) => Self::Video("mpegts"),
            None if (0..Self::SIGNATURE_BYTES as usize).any(|at| has(at, b"%PDF-")) => Self::Pdf,
            None => return None,
        })
    }
}
