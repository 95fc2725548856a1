//! The images that are decoded without a child process.

use image::codecs::png::PngEncoder;
use image::{ExtendedColorType, GrayImage, ImageEncoder as _, Luma, Rgba, RgbaImage};
use kepler_media::{NoThumbnail, ThumbnailSize};
use moxcms::ColorProfile;

use super::*;

fn render(source: &[u8]) -> RenderResult {
    kepler_media::render(source, ThumbnailSize::Small, drop)
}

fn with_profile(jpeg: &[u8], profile: &[u8]) -> Vec<u8> {
    with_segment(jpeg, 0xe2, &[b"ICC_PROFILE\0\x01\x01", profile].concat())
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

#[test]
fn an_orientation_in_the_exif_directory_counts_too() {
    let first = b"Exif\0\0II*\0\x08\0\0\0\x01\0\x69\x87\x04\0\x01\0\0\0\x1a\0\0\0\0\0\0\0";
    let exif = [&first[..], b"\x01\0\x12\x01\x03\0\x01\0\0\0\x08\0"].concat();
    assert_shows(render(&with_segment(&photo(), 0xe1, &exif)), (64, 128), BLUE, "whole");
    for length in 0..exif.len() {
        assert_shows(render(&with_segment(&photo(), 0xe1, &exif[..length])), (128, 64), RED, "cut");
    }
}

#[test]
fn a_cmyk_jpeg_is_converted_by_its_profile() {
    // One block of each ink, with the sample 160, which means 37 %.
    let table = |class: u8, symbol: u8| [&[class, 1][..], &[0; 15], &[symbol]].concat();
    let segments: [(u8, &[u8]); 4] = [
        (0xda, &[4, 1, 0, 2, 0, 3, 0, 4, 0, 0, 63, 0]),
        (0xc4, &[table(0, 1), table(0x10, 0)].concat()),
        (0xc0, &[8, 0, 8, 0, 8, 4, 1, 0x11, 0, 2, 0x11, 0, 3, 0x11, 0, 4, 0x11, 0]),
        (0xdb, &[&[0][..], &[255; 64]].concat()),
    ];
    let scan = b"\xff\xd8\x49\x2f\xff\xd9".to_vec();
    let jpeg = segments.iter().fold(scan, |jpeg, (marker, content)| with_segment(&jpeg, *marker, content));
    assert_shows(render(&jpeg), (8, 8), [100; 3], "without a profile");

    // A lookup table in which only the black ink shows.
    let matrix = [1, 0, 0, 0, 1, 0, 0, 0, 1].map(|value: u32| (value << 16).to_be_bytes());
    let (curve, grid) = (Vec::from_iter(0..=255), [255, 128, 128, 0, 128, 128].repeat(8));
    let table =
        [b"mft1\0\0\0\0\x04\x03\x02\0", matrix.as_flattened(), &curve.repeat(4), &grid, &curve.repeat(3)]
            .concat();
    let mut profile = ColorProfile::new_srgb().encode().unwrap()[..128].to_vec();
    profile[12..24].copy_from_slice(b"prtrCMYKLab ");
    profile.extend([&b"\0\0\0\x01A2B0\0\0\0\x90"[..], &(table.len() as u32).to_be_bytes(), &table].concat());
    assert_shows(render(&with_profile(&jpeg, &profile)), (8, 8), [152; 3], "with a profile");
}

/// Tests that need the programs of libjpeg-turbo.
mod scenarios {
    use super::*;

    #[test]
    fn jpegs_with_the_flaws_that_browsers_tolerate_have_thumbnails() {
        kepler_skip::needs_programs!("djpeg", "cjpeg");
        for options in ["", "-progressive", "-restart 1", "-rgb", "-sample 4x1", "-sample 1x2", "-arithmetic"]
        {
            let jpeg = generate(&photo(), &format!("djpeg in.jpg | cjpeg {options} >out"));
            let tables = jpeg.windows(2).position(|bytes| bytes == [0xff, 0xdb]).unwrap();
            let bare = &jpeg[..jpeg.len() - 2];
            for (flaw, source) in [
                ("no end marker", bare),
                ("a trailer in its place", &[bare, b"\0\0\x01\x0atrailer trailer"].concat()),
                ("a second image", &[jpeg.clone(), with_orientation(&jpeg, 6)].concat()),
                ("stray bytes", &[&jpeg[..tables], b"stray bytes", &jpeg[tables..]].concat()),
                ("a stray marker", &[&jpeg[..2], b"\xff\xd0", &jpeg[2..]].concat()),
                ("a segment of length 0", &[&jpeg[..2], b"\xff\xe5\0\0", &jpeg[2..]].concat()),
                ("a short Adobe segment", &with_segment(&jpeg, 0xee, b"Adobe")),
                ("bad XMP", &with_segment(&jpeg, 0xe1, b"http://ns.adobe.com/xmp/extension/\0x")),
                ("truncated", &jpeg[..jpeg.len() - 12]),
            ] {
                assert_shows(render(source), (128, 64), RED, &format!("{options}: {flaw}"));
            }
        }
    }

    #[test]
    fn the_scans_of_a_progressive_jpeg_are_limited() {
        kepler_skip::needs_programs!("jpegtran");
        let jpeg = generate(&photo(), "jpegtran -progressive in.jpg >out");
        let (last, end) = (jpeg.windows(2).rposition(|bytes| bytes == [0xff, 0xda]).unwrap(), jpeg.len() - 2);
        let with_more = |scans| [&jpeg[..end], &jpeg[last..end].repeat(scans), &jpeg[end..]].concat();
        assert!(render(&with_more(80)).is_ok());
        assert_eq!(render(&with_more(100)).err(), Some(NoThumbnail::Damaged));
    }
}
