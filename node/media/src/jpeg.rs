//! Decodes a JPEG directly at a fraction of its size, which takes a fraction of the time and memory.
//!
//! Like a browser, it tolerates stray bytes and a missing end. The missing part of a truncated file is grey.

mod header;

use image::RgbImage;
use zune_jpeg::zune_core::bytestream::ZCursor;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;
use zune_jpeg::{JpegDecoder, JpegScale};

use crate::{DecodedImage, NoThumbnail, ThumbnailSize, colour};

/// The most scans of a progressive JPEG. Each is a pass over the whole image, and encoders write about ten.
const MAX_SCANS: usize = 100;

/// An image with more pixels needs a plausible file size, so that a few bytes cannot cost the work of a huge image.
const CHEAP_PIXELS: u64 = 8_000_000;

/// The fractions at which a JPEG can be decoded, smallest first.
const SCALES: [JpegScale; 7] = [
    JpegScale::Eighth,
    JpegScale::Quarter,
    JpegScale::ThreeEighths,
    JpegScale::Half,
    JpegScale::FiveEighths,
    JpegScale::ThreeQuarters,
    JpegScale::SevenEighths,
];

/// Decodes at least the pixels that `size` needs. `admit` can refuse the pixels and the memory that this takes.
pub(crate) fn decode(
    source: &[u8],
    size: ThumbnailSize,
    admit: impl FnOnce(u64, u64) -> Result<(), NoThumbnail>,
) -> Result<DecodedImage, NoThumbnail> {
    let options = DecoderOptions::default()
        .set_strict_mode(false)
        .set_max_width(usize::MAX)
        .set_max_height(usize::MAX)
        .jpeg_set_max_scans(MAX_SCANS)
        .jpeg_set_out_colorspace(ColorSpace::RGB);
    let stripped;
    let mut decoder = JpegDecoder::new_with_options(ZCursor::new(source), options);
    if decoder.decode_headers().is_err() {
        stripped = header::without_metadata(source);
        decoder = JpegDecoder::new_with_options(ZCursor::new(&stripped[..]), options);
        decoder.decode_headers().map_err(|_| NoThumbnail::Damaged)?;
    }
    // This is `None` for lossless JPEG, and if the height is not in the header.
    decoder.scaled_dimensions(JpegScale::Half).ok_or(NoThumbnail::Unsupported)?;
    let (full, planes) =
        decoder.dimensions().zip(decoder.raw_output().layout()).ok_or(NoThumbnail::Damaged)?;
    let scaled =
        SCALES.into_iter().filter_map(|scale| Some((Some(scale), decoder.scaled_dimensions(scale)?)));
    let mut sufficient = scaled.filter(|(_, (width, height))| *width.max(height) >= size.least() as usize);
    let (scale, (width, height)) = sufficient.next().unwrap_or((None, full));

    // Huffman coding takes at least a bit for each block of 64 pixels.
    let pixels = full.0 as u64 * full.1 as u64;
    if pixels > CHEAP_PIXELS.max(source.len() as u64 * 8 * 64) {
        return Err(NoThumbnail::Damaged);
    }
    let channels = planes.iter().filter(|plane| plane.byte_size > 0).count();
    let samples: u64 = planes.iter().map(|plane| plane.byte_size as u64).sum();
    let coefficients = if decoder.buffers_all_coefficients() == Some(false) { 0 } else { 2 * samples };
    // A pixel takes two bytes in each of the decoder's planes, and three or four in the result.
    let pixel_bytes = 2 * channels as u64 + channels.max(3) as u64;
    admit(pixels, coefficients + width as u64 * height as u64 * pixel_bytes)?;

    let mut profile = decoder.icc_profile().filter(|profile| colour::fits(profile, channels));
    let inks = profile.take_if(|_| channels == 4).and_then(|profile| colour::Inks::new(&profile));
    if inks.is_some() {
        decoder.set_options(options.jpeg_set_out_colorspace(ColorSpace::CMYK));
    }
    let mut samples = vec![0; width * height * if inks.is_some() { 4 } else { 3 }];
    let decoded = match scale {
        Some(scale) => decoder.decode_scaled_into(scale, &mut samples),
        None => decoder.decode_into(&mut samples),
    };
    decoded.map_err(|_| NoThumbnail::Damaged)?;
    drop(decoder);
    if let Some(inks) = inks {
        samples = inks.to_srgb(samples).ok_or(NoThumbnail::Damaged)?;
    }
    let image =
        RgbImage::from_raw(width as u32, height as u32, samples).expect("three samples for each pixel");
    Ok(DecodedImage { image: image.into(), orientation: header::orientation(source), profile })
}
