//! The images that are decoded without a child process.

use image::codecs::png::PngEncoder;
use image::{ExtendedColorType, GrayImage, ImageEncoder as _, Luma, Rgba, RgbaImage};
use kepler_media::{NoThumbnail, ThumbnailSize};
use moxcms::ColorProfile;

use super::*;

fn render(source: &[u8]) -> Rendered {
    kepler_media::render(source, ThumbnailSize::Small, drop)
}

fn with_profile(jpeg: &[u8], profile: &[u8]) -> Vec<u8> {
    with_segment(jpeg, 0xe2, &[b"ICC_PROFILE\0\x01\x01", profile].concat())
}

#[test]
fn jpegs_with_the_flaws_that_browsers_tolerate_have_thumbnails() {
    for options in ["", "-progressive", "-restart 1", "-rgb", "-sample 4x1", "-sample 1x2", "-sample 3x1"] {
        let jpeg = generate(&photo(), &format!("djpeg in.jpg | cjpeg {options} >out"));
        let tables = jpeg.windows(2).position(|bytes| bytes == [0xff, 0xdb]).unwrap();
        let bare = &jpeg[..jpeg.len() - 2];
        for (flaw, source) in [
            ("no end marker", bare),
            ("a trailer in its place", &[bare, b"\0\0\x01\x0atrailer trailer"].concat()),
            ("a second image", &[jpeg.clone(), with_orientation(&jpeg, 6)].concat()),
            ("stray bytes", &[&jpeg[..tables], b"stray bytes", &jpeg[tables..]].concat()),
            ("truncated", &jpeg[..jpeg.len() - 40]),
        ] {
            assert_shows(render(source), (128, 64), RED, &format!("{options}: {flaw}"));
        }
    }
}

#[test]
fn the_scans_of_a_progressive_jpeg_are_limited() {
    let jpeg = generate(&photo(), "jpegtran -progressive in.jpg >out");
    let (last, end) = (jpeg.windows(2).rposition(|bytes| bytes == [0xff, 0xda]).unwrap(), jpeg.len() - 2);
    let with_more = |scans| [&jpeg[..end], &jpeg[last..end].repeat(scans), &jpeg[end..]].concat();
    assert!(render(&with_more(80)).is_ok());
    assert_eq!(render(&with_more(100)).err(), Some(NoThumbnail::Damaged));
}

#[test]
fn the_first_exif_segment_gives_the_orientation() {
    for (orientation, colour) in (1..).zip([RED, BLUE, BLUE, RED, RED, RED, BLUE, BLUE]) {
        let jpeg = with_orientation(&with_orientation(&photo(), 3), orientation);
        let jpeg = with_segment(&jpeg, 0xe1, b"http://ns.adobe.com/xap/1.0/\0<x/>");
        let size = if orientation < 5 { (128, 64) } else { (64, 128) };
        assert_shows(render(&jpeg), size, colour, &orientation.to_string());
    }
}

#[test]
fn a_small_profile_is_kept_and_a_large_one_is_applied() {
    let mut swapped = ColorProfile::new_srgb();
    std::mem::swap(&mut swapped.red_colorant, &mut swapped.blue_colorant);
    swapped.cicp = None;
    let mut profile = swapped.encode().unwrap();
    let kept = render(&with_profile(&photo(), &profile)).unwrap();
    assert!(kept.windows(profile.len()).any(|bytes| bytes == profile));
    profile.resize(25 << 10, 0);
    assert_shows(render(&with_profile(&photo(), &profile)), (128, 64), BLUE, "JPEG");
    for (bytes, colour) in [(25 << 10, BLUE), ((4 << 20) + 1, RED)] {
        profile.resize(bytes, 0);
        let mut png = Vec::new();
        let mut encoder = PngEncoder::new(&mut png);
        encoder.set_icc_profile(profile.clone()).unwrap();
        encoder.write_image(&RED.repeat(64), 8, 8, ExtendedColorType::Rgb8).unwrap();
        assert_shows(render(&png), (8, 8), colour, "PNG");
    }
    profile[20..].fill(7);
    assert_shows(render(&with_profile(&photo(), &profile[..25 << 10])), (128, 64), RED, "damaged");
}

#[test]
fn a_grey_profile_applies_only_to_a_grey_image() {
    let linear = ColorProfile::new_gray_with_gamma(1.0).encode().unwrap();
    let grey = encode(GrayImage::from_pixel(8, 8, Luma([128])), ImageFormat::Jpeg);
    assert_shows(render(&with_profile(&grey, &linear)), (8, 8), [188; 3], "grey");
    assert_shows(render(&with_profile(&photo(), &linear)), (128, 64), RED, "colour");
}

#[test]
fn dark_writing_on_a_transparent_png_stays_visible() {
    for hidden in [0, 255] {
        let stroke = |x, _| Rgba(if x % 2 == 0 { [0, 0, 0, 255] } else { [hidden, hidden, hidden, 0] });
        let image = DynamicImage::from(RgbaImage::from_fn(1024, 16, stroke));
        for image in
            [image.to_luma_alpha8().into(), image.to_luma_alpha16().into(), image.to_rgba16().into(), image]
        {
            let case = format!("{:?} over {hidden}", image.color());
            assert_shows(render(&encode(image, ImageFormat::Png)), (512, 8), [128; 3], &case);
        }
    }
}
