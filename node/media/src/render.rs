//! Turns an image into a small upright JPEG.
//!
//! An image's header says how much memory decoding takes, before any of it is allocated.

use std::io::Cursor;

use image::metadata::Orientation;
use image::{DynamicImage, ImageDecoder as _, ImageError, ImageFormat, ImageReader, Limits};
use jpeg_encoder::{ColorType, Encoder, SamplingFactor};

use crate::{DecodedImage, Format, NoThumbnail, RenderResult, ThumbnailSize, colour, jpeg};

const MAX_PIXELS: u64 = 128_000_000;

/// The memory for decoding, of one image and of all that are decoded at once.
pub const DECODING_BYTES: usize = 64 << 20;

const QUALITY: u8 = 78;

/// The thumbnail of an image. `reserve` is given the memory that this needs, and its result is held meanwhile.
pub fn render<T>(source: &[u8], size: ThumbnailSize, reserve: impl FnOnce(usize) -> T) -> RenderResult {
    let (decoded, _reserved) = decode(source, size, reserve)?;
    encode(decoded, size)
}

/// The same for an image that a program has already turned, and whose EXIF data it may have copied.
pub fn render_upright<T>(
    source: &[u8],
    size: ThumbnailSize,
    reserve: impl FnOnce(usize) -> T,
) -> RenderResult {
    let (decoded, _reserved) = decode(source, size, reserve)?;
    encode(DecodedImage { orientation: None, ..decoded }, size)
}

fn decode<T>(
    source: &[u8],
    size: ThumbnailSize,
    reserve: impl FnOnce(usize) -> T,
) -> Result<(DecodedImage, Option<T>), NoThumbnail> {
    let mut reserved = None;
    let admit = |pixels: u64, bytes: u64| {
        if pixels > MAX_PIXELS || bytes > DECODING_BYTES as u64 {
            return Err(NoThumbnail::TooManyPixels);
        }
        reserved = Some(reserve(bytes as usize));
        Ok(())
    };
    let decoded = match Format::of(source) {
        Some(Format::Jpeg) => jpeg::decode(source, size, admit)?,
        Some(Format::Image(format)) => decode_whole(source, format, size, admit)?,
        _ => return Err(NoThumbnail::Unsupported),
    };
    Ok((decoded, reserved))
}

fn decode_whole(
    source: &[u8],
    format: ImageFormat,
    size: ThumbnailSize,
    admit: impl FnOnce(u64, u64) -> Result<(), NoThumbnail>,
) -> Result<DecodedImage, NoThumbnail> {
    let mut reader = ImageReader::with_format(Cursor::new(source), format);
    let mut limits = Limits::default();
    // This bounds compressed metadata, which is unpacked with the header.
    limits.max_alloc = Some(if format == ImageFormat::Png { 8 << 20 } else { DECODING_BYTES as u64 / 2 });
    reader.limits(limits);
    let mut decoder = reader.into_decoder()?;
    let (width, height) = decoder.dimensions();
    let pixels = u64::from(width) * u64::from(height);
    // The decoders of GIF and WebP have a frame of their own beside the result.
    let frame = if format == ImageFormat::Png { 0 } else { pixels.saturating_mul(4) };
    let reduced =
        pixels.min(u64::from(size.most()).pow(2)) * u64::from(decoder.color_type().bytes_per_pixel());
    admit(pixels, decoder.total_bytes().saturating_add(frame.max(reduced)))?;
    let channels = if decoder.color_type().has_color() { 3 } else { 1 };
    let profile = decoder.icc_profile().ok().flatten().filter(|profile| colour::fits(profile, channels));
    let orientation = decoder.orientation().ok();
    Ok(DecodedImage { image: DynamicImage::from_decoder(decoder)?, orientation, profile })
}

pub(crate) fn encode(
    DecodedImage { mut image, orientation, profile }: DecodedImage,
    size: ThumbnailSize,
) -> RenderResult {
    colour::put_on_white(&mut image);
    if image.width().max(image.height()) > size.most() {
        image = image.thumbnail(size.most(), size.most());
    }
    let mut image = image.into_rgb8();
    let profile = profile.and_then(|profile| colour::keep_or_apply(profile, &mut image));
    let mut image = DynamicImage::from(image);
    image.apply_orientation(orientation.unwrap_or(Orientation::NoTransforms));
    let mut jpeg = Vec::new();
    let mut encoder = Encoder::new(&mut jpeg, QUALITY);
    // Colour at half the resolution would blur the text of screenshots.
    encoder.set_sampling_factor(SamplingFactor::R_4_4_4);
    if let Some(profile) = profile {
        encoder.add_icc_profile(&profile).map_err(|_| NoThumbnail::Unsupported)?;
    }
    let width = image.width() as u16;
    let height = image.height() as u16;
    encoder.encode(image.as_bytes(), width, height, ColorType::Rgb).map_err(|_| NoThumbnail::Damaged)?;
    Ok(jpeg)
}

impl From<ImageError> for NoThumbnail {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Limits(_) => Self::TooManyPixels,
            ImageError::Unsupported(_) => Self::Unsupported,
            _ => Self::Damaged,
        }
    }
}
