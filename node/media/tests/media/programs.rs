//! HEIC, video, PDF, WebP and very large JPEGs.

use std::cell::Cell;
use std::ops::Range;

use bytes::Bytes;
use futures::executor::block_on;
use kepler_media::{Converter, Excerpt, Format, NoThumbnail, ThumbnailSize};

use super::*;

const FFMPEG: &str = "ffmpeg -nostdin -loglevel error -loop 1 -t 3 -i in.jpg -pix_fmt yuv420p";

fn convert(source: &[u8]) -> RenderResult {
    convert_sparse(source, 0, &[]).0
}

/// The thumbnail of a file with a `gap` of zeros, and the number of bytes that were read.
fn convert_sparse(start: &[u8], gap: u64, end: &[u8]) -> (RenderResult, u64) {
    let (format, read_bytes, end_at) = (Format::of(start).unwrap(), Cell::new(0), start.len() as u64 + gap);
    let read = |range: Range<u64>| {
        read_bytes.set(read_bytes.get() + range.end - range.start);
        let mut piece = vec![0; (range.end - range.start) as usize];
        for (at, byte) in (0..).zip(start).chain((end_at..).zip(end)).filter(|(at, _)| range.contains(at)) {
            piece[(at - range.start) as usize] = *byte;
        }
        futures::stream::iter([anyhow::Ok(Bytes::from(piece))])
    };
    let input: anyhow::Result<_> = block_on(Excerpt::load(format, end_at + end.len() as u64, read));
    let rendered = input.map_err(|error| error.downcast().unwrap()).and_then(|input| {
        Converter::new(&sandbox(), format)?.render(&input, ThumbnailSize::Small, drop).unwrap()
    });
    (rendered, read_bytes.get())
}

#[test]
fn a_launcher_that_cannot_confine_is_reported() {
    needs_landlock!();
    let is_reported = || sandbox().unrendered().iter().any(|found| found.cause.contains("confined"));
    sandbox().probe();
    assert!(!is_reported());
    // It exits with 125 for the unknown flag, like a launcher without Landlock.
    Sandbox { launcher: "/usr/bin/env".into(), ..sandbox() }.probe();
    assert!(is_reported());
}

#[test]
fn a_child_decodes_webp() {
    needs_landlock!();
    let webp = encode(image::RgbaImage::new(1024, 16), ImageFormat::WebP);
    assert!(!Format::of(&webp).unwrap().has_bounded_decoder());
    assert_shows(convert(&webp), (384, 6), [255; 3], "transparent");
}

#[test]
fn playlists_reach_no_program() {
    assert_eq!(Format::of(b"#EXTM3U\n#EXTINF:1,\nother.ts\n"), None);
    assert_eq!(Format::of(b"ffconcat version 1.0\nfile other.mp4\n"), None);
}

/// Tests that need other projects' programs.
mod scenarios {
    use super::*;

    #[test]
    fn heic_photos_are_turned_once() {
        kepler_skip::needs_programs!("heif-enc");
        needs_landlock!();
        for options in ["", "--avif", "in.jpg"] {
            let heic = generate(&photo(), &format!("heif-enc -o out {options} in.jpg"));
            assert_shows(convert(&heic), (128, 64), RED, options);
            assert_eq!(convert(&heic[..100]), Err(NoThumbnail::DecoderFailed));
        }
        // Like an iPhone, this has both an EXIF orientation and the property `irot`. Older encoders do not write the latter.
        let mut turned = generate(&with_orientation(&photo(), 8), "heif-enc -o out in.jpg");
        if !turned.windows(4).any(|bytes| bytes == b"irot") {
            let optional = turned.windows(4).position(|bytes| bytes == b"pixi").unwrap();
            turned[optional..optional + 5].copy_from_slice(b"irot\x01");
        }
        assert_shows(convert(&turned), (64, 128), BLUE, "turned");
    }

    #[test]
    fn a_heic_whose_attachments_refer_to_several_images_has_a_thumbnail() {
        kepler_skip::needs_programs!("heif-enc");
        needs_landlock!();
        // The file has two attachments: a preview, and EXIF data.
        let plain = generate(&with_orientation(&photo(), 1), "heif-enc -t 64 -o out in.jpg");
        let position = |kind: &[u8]| plain.windows(4).position(|bytes| bytes == kind).unwrap();
        let number_at = |at: usize| u16::from_be_bytes([plain[at], plain[at + 1]]);
        let start = position(b"iref") + 8;
        let length = number_at(start - 10) - 12;
        for (kind, attachment) in [(b"auxl", b"thmb"), (b"thmb", b"thmb"), (b"cdsc", b"cdsc")] {
            // One reference with many targets takes the place of all others, so no offset changes.
            let targets = (length - 12) / 2;
            let header = [0, length, 0, 0, number_at(position(attachment) + 4), targets];
            let reference = header.into_iter().chain(1..=targets).flat_map(u16::to_be_bytes);
            let mut heic = plain.clone();
            heic.splice(start..start + usize::from(length), reference);
            heic[start + 4..start + 8].copy_from_slice(kind);
            assert_shows(convert(&heic), (128, 64), RED, &String::from_utf8_lossy(kind));
        }
    }

    #[test]
    fn videos_show_an_upright_frame_that_is_not_black() {
        kepler_skip::needs_programs!("ffmpeg");
        needs_landlock!();
        for container in ["mp4", "mp4 -movflags empty_moov", "webm", "avi", "asf", "ogv", "vob", "mpegts"] {
            let video = generate(&photo(), &format!("{FFMPEG} -frames:v 5 -f {container} out"));
            assert_shows(convert(&video), (128, 64), RED, container);
        }
        for (filter, size, colour) in [
            ("setsar=8", (512, 32), RED),
            ("fade=in:0:10", (128, 64), RED),
            ("fade=in:0:10 -frames:v 1", (128, 64), [0; 3]),
        ] {
            let video = generate(&photo(), &format!("{FFMPEG} -vf {filter} -f mp4 out"));
            assert_shows(convert(&video), size, colour, filter);
        }
        // Like an iPhone that is held upright: HEVC, with a rotation in the track's matrix.
        let mut video = generate(&photo(), &format!("{FFMPEG} -frames:v 2 -c:v libx265 -f mov out"));
        let matrix = video.windows(4).position(|bytes| bytes == b"tkhd").unwrap() + 44;
        video[matrix..matrix + 20]
            .copy_from_slice([0, 1 << 16, 0, -1 << 16, 0].map(i32::to_be_bytes).as_flattened());
        assert_shows(convert(&video), (64, 128), RED, "turned");
    }

    #[test]
    fn only_the_start_and_the_index_of_a_long_video_are_read() {
        kepler_skip::needs_programs!("ffmpeg");
        needs_landlock!();
        let mut video = generate(&photo(), &format!("{FFMPEG} -f mp4 out"));
        let [frames, index] =
            [b"free", b"moov"].map(|kind| video.windows(4).position(|b| b == kind).unwrap() - 4);
        let (mut end, gap) = (video.split_off(index), 5 << 30);
        // ffmpeg leaves the box `free` as room for a 64-bit length.
        let header = [*b"\0\0\0\x01mdat", ((index - frames) as u64 + gap).to_be_bytes()];
        video[frames..frames + 16].copy_from_slice(header.as_flattened());
        let (thumbnail, read_bytes) = convert_sparse(&video, gap, &end);
        assert_shows(thumbnail, (128, 64), RED, "5 GiB");
        assert!(read_bytes < 17 << 20, "{read_bytes}");

        end.splice(0..0, b"\0\0\0\x08free".repeat(32));
        assert_eq!(convert_sparse(&video, gap, &end).0, Err(NoThumbnail::DecoderFailed));
        assert_eq!(convert_sparse(b"\0\0\0\0moov", 129 << 20, &[]).0, Err(NoThumbnail::TooManyBytes));
    }

    #[test]
    fn a_pdf_shows_its_first_page_with_the_systems_fonts() {
        kepler_skip::needs_programs!("pdftoppm");
        needs_landlock!();
        let pdf = b"%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R>> endobj
2 0 obj <</Type/Pages/Count 2/Kids[3 0 R 4 0 R]/MediaBox[0 0 200 100]>> endobj
3 0 obj <</Type/Page/Contents 5 0 R/Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>> endobj
4 0 obj <</Type/Page>> endobj
5 0 obj <</Length 33>> stream
BT /F 60 Tf 20 20 Td (Text) Tj ET
endstream endobj
trailer <</Root 1 0 R>>";
        let thumbnail = convert(pdf);
        assert_shows(thumbnail.clone(), (512, 256), [255; 3], "PDF");
        assert!(image::load_from_memory(&thumbnail.unwrap()).unwrap().as_bytes().contains(&0), "no text");
        assert_eq!(convert(&pdf[..30]), Err(NoThumbnail::DecoderFailed));
        assert_eq!(convert_sparse(pdf, 128 << 20, &[]), (Err(NoThumbnail::TooManyBytes), 0));
    }

    #[test]
    fn a_child_decodes_the_jpegs_that_are_too_large_for_the_node() {
        kepler_skip::needs_programs!("jpegtran");
        needs_landlock!();
        // Cropping beyond the edges adds grey.
        let jpeg = with_orientation(
            &generate(&photo(), "jpegtran -progressive -crop 4096x3072+512+512 in.jpg >out"),
            5,
        );
        assert_eq!(kepler_media::render(&jpeg, ThumbnailSize::Small, drop), Err(NoThumbnail::TooManyPixels));
        assert_shows(convert(&jpeg), (288, 384), [128; 3], "progressive");

        let mut huge = photo();
        let frame = huge.windows(2).position(|bytes| bytes == [0xff, 0xc0]).unwrap();
        huge[frame + 5..frame + 9].copy_from_slice(&12_000_u16.to_be_bytes().repeat(2));
        huge.resize(1 << 20, 0);
        assert_eq!(kepler_media::render(&huge, ThumbnailSize::Small, drop), Err(NoThumbnail::TooManyPixels));
    }
}
