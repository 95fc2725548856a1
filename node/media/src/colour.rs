//! Transparency and colour profiles, so that a thumbnail looks like its image in a browser.

use std::sync::Arc;

use image::{DynamicImage, RgbImage};
use moxcms::{CmsError, ColorProfile, Layout, Transform8BitExecutor, TransformOptions};

/// The largest colour profile that a thumbnail keeps.
const MAX_KEPT_BYTES: usize = 8 << 10;

/// The largest colour profile that is applied.
const MAX_APPLIED_BYTES: usize = 4 << 20;

/// The profile of a CMYK image.
pub struct Inks(Arc<Transform8BitExecutor>);

impl Inks {
    /// `None` if the profile is damaged.
    pub fn new(profile: &[u8]) -> Option<Self> {
        transform_to_srgb(profile, Layout::Rgba).ok().map(Self)
    }

    /// Converts the samples of a JPEG, in which 255 means no ink.
    pub fn to_srgb(&self, mut samples: Vec<u8>) -> Option<Vec<u8>> {
        samples.iter_mut().for_each(|sample| *sample = !*sample);
        let mut rgb = vec![0; samples.len() / 4 * 3];
        self.0.transform(&samples, &mut rgb).ok().map(|()| rgb)
    }
}

/// Puts the image on white, since a JPEG has no transparency. This must precede scaling, which would mix the colour of
/// transparent pixels into thin lines.
pub fn put_on_white(image: &mut DynamicImage) {
    match image {
        DynamicImage::ImageLumaA8(image) => blend(image, 2, u8::MAX),
        DynamicImage::ImageRgba8(image) => blend(image, 4, u8::MAX),
        DynamicImage::ImageLumaA16(image) => blend(image, 2, u16::MAX),
        DynamicImage::ImageRgba16(image) => blend(image, 4, u16::MAX),
        _ => {}
    }
}

/// Returns a profile that is small enough to embed, which keeps a phone's wide gamut. Any other one is applied by
/// converting the image to sRGB. Like browsers, this ignores a profile that is damaged.
pub fn keep_or_apply(profile: Vec<u8>, image: &mut RgbImage) -> Option<Vec<u8>> {
    let layout = match space_of(&profile) {
        b"RGB " if profile.len() <= MAX_KEPT_BYTES => return Some(profile),
        b"RGB " => Layout::Rgb,
        b"GRAY" => Layout::Gray,
        _ => return None,
    };
    if let Err(error) = convert_to_srgb(&profile, layout, image) {
        tracing::debug!(%error, "ignoring a colour profile");
    }
    None
}

/// Whether a profile can describe an image with this number of colour channels. Editors sometimes leave a stale one.
pub fn fits(profile: &[u8], channels: usize) -> bool {
    matches!((space_of(profile), channels), (b"RGB ", 1 | 3) | (b"GRAY", 1) | (b"CMYK", 4))
}

fn space_of(profile: &[u8]) -> &[u8] {
    profile.get(16..20).unwrap_or_default()
}

fn convert_to_srgb(profile: &[u8], layout: Layout, image: &mut RgbImage) -> Result<(), CmsError> {
    let transform = transform_to_srgb(profile, layout)?;
    for pixels in image.chunks_mut(3 << 12) {
        let source = match layout {
            Layout::Gray => pixels.iter().step_by(3).copied().collect(),
            _ => pixels.to_vec(),
        };
        transform.transform(&source, pixels)?;
    }
    Ok(())
}

fn transform_to_srgb(profile: &[u8], layout: Layout) -> Result<Arc<Transform8BitExecutor>, CmsError> {
    if profile.len() > MAX_APPLIED_BYTES {
        return Err(CmsError::InvalidProfile);
    }
    let profile = ColorProfile::new_from_slice(profile)?;
    let srgb = ColorProfile::new_srgb();
    profile.create_transform_8bit(layout, &srgb, Layout::Rgb, TransformOptions::default())
}

fn blend<T: Copy + Into<u32> + TryFrom<u32>>(samples: &mut [T], channels: usize, white: T) {
    let most = white.into();
    for pixel in samples.chunks_exact_mut(channels) {
        let alpha = std::mem::replace(&mut pixel[channels - 1], white).into();
        if alpha < most {
            for value in &mut pixel[..channels - 1] {
                *value = T::try_from(most - (most - (*value).into()) * alpha / most).unwrap_or(white);
            }
        }
    }
}
