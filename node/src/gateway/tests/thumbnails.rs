//! Thumbnails: orientation, sizes, limits, caching and permissions.

use std::io::Cursor;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use image::codecs::jpeg::JpegEncoder;
use image::{ExtendedColorType, ImageEncoder as _, ImageFormat, Rgb, RgbImage, Rgba, RgbaImage};
use kepler_service::{ThumbnailError, ThumbnailSize};

use super::client::{Answer, Gateway, p};
use super::users::OWNER;

/// The markers of a JPEG's frame header.
const BASELINE: u8 = 0xc0;
const PROGRESSIVE: u8 = 0xc2;

/// A JPEG whose left half is red and whose right half is blue, with an EXIF orientation.
fn photo(width: u32, height: u32, orientation: u8) -> Vec<u8> {
    let image =
        RgbImage::from_fn(width, height, |x, _| Rgb(if x < width / 2 { [255, 0, 0] } else { [0, 0, 255] }));
    let exif = [b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0", &[orientation, 0, 0, 0, 0, 0, 0, 0][..]];
    let mut jpeg = Vec::new();
    let mut encoder = JpegEncoder::new(&mut jpeg);
    encoder.set_exif_metadata(exif.concat()).unwrap();
    encoder.write_image(&image, width, height, ExtendedColorType::Rgb8).unwrap();
    jpeg
}

/// An image that is transparent all over.
fn transparent(width: u32, height: u32, format: ImageFormat) -> Vec<u8> {
    let mut encoded = Cursor::new(Vec::new());
    RgbaImage::from_pixel(width, height, Rgba([0; 4])).write_to(&mut encoded, format).unwrap();
    encoded.into_inner()
}

/// A small JPEG whose frame header has another marker, and claims this width and height.
fn claiming(marker: u8, side: u16) -> Vec<u8> {
    let mut jpeg = photo(16, 16, 1);
    let at = jpeg.windows(2).position(|bytes| bytes == [0xff, BASELINE]).unwrap();
    jpeg[at + 1] = marker;
    jpeg[at + 5..at + 9].copy_from_slice(&side.to_be_bytes().repeat(2));
    // The first scan of a progressive image ends with coefficient 0.
    let scan = jpeg.windows(2).position(|bytes| bytes == [0xff, 0xda]).unwrap();
    jpeg[scan + 12] = if marker == PROGRESSIVE { 0 } else { 63 };
    jpeg
}

async fn thumbnail(gateway: &Gateway, content: &[u8], query: &str) -> Answer {
    gateway.store("image", content).await;
    gateway.by(OWNER, &format!("GET /v1/thumbnails/image?{query}"), "").await
}

fn decode(answer: &Answer) -> RgbImage {
    assert_eq!(answer.header("content-type"), Some("image/jpeg"), "{}", answer.json());
    image::load_from_memory_with_format(&answer.body, ImageFormat::Jpeg).unwrap().into_rgb8()
}

fn count(gateway: &Gateway, outcome: &str) -> u32 {
    let (metrics, name) =
        (gateway.node.handles.metrics.encode(), format!("kepler_thumbnails_total{{outcome=\"{outcome}\"}} "));
    metrics.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
}

#[tokio::test]
async fn thumbnails_are_upright_and_of_a_bounded_size() {
    let gateway = Gateway::owned(&[]).await;
    for (orientation, size, is_red_first) in
        [(1, (64, 32), true), (3, (64, 32), false), (6, (32, 64), true), (8, (32, 64), false)]
    {
        let answer = thumbnail(&gateway, &photo(64, 32, orientation), "").await;
        let image = decode(&answer);
        assert_eq!((image.dimensions(), image[(2, 2)][0] > 200), (size, is_red_first), "{orientation}");
        assert!(!answer.body.windows(4).any(|bytes| bytes == b"Exif"));
    }
    let wide = photo(4000, 32, 6);
    assert_eq!(decode(&thumbnail(&gateway, &wide, "size=small").await).dimensions(), (4, 500));
    assert_eq!(decode(&thumbnail(&gateway, &wide, "size=large").await).dimensions(), (12, 1500));
    assert_eq!(decode(&thumbnail(&gateway, &photo(8192, 16, 1), "").await).dimensions(), (512, 1));
    for format in [ImageFormat::Png, ImageFormat::Gif] {
        let image = decode(&thumbnail(&gateway, &transparent(1024, 16, format), "").await);
        assert_eq!((image.dimensions(), image[(0, 0)]), ((512, 8), Rgb([255; 3])), "{format:?}");
    }
    let screenshot = transparent(1536, 1536, ImageFormat::Png);
    assert_eq!(decode(&thumbnail(&gateway, &screenshot, "").await).dimensions(), (512, 512));
    assert_eq!(thumbnail(&gateway, &wide, "size=100").await.problem(), p(400, "bad-parameter"));
}

#[tokio::test]
async fn damaged_and_oversized_images_are_refused_with_the_cause() {
    let gateway = Gateway::owned(&[]).await;
    let (whole, png) = (photo(256, 256, 1), transparent(64, 64, ImageFormat::Png));
    let mut huge_png = png.clone();
    huge_png[16..24].copy_from_slice(&5000_u32.to_be_bytes().repeat(2));
    let checksum = crc_fast::crc32_iso_hdlc(&huge_png[12..29]);
    huge_png[29..33].copy_from_slice(&checksum.to_be_bytes());
    let mut huge_gif = transparent(8, 8, ImageFormat::Gif);
    huge_gif[6..10].fill(0xff);
    for (content, cause) in [
        (&b""[..], "not a JPEG"),
        (b"<svg xmlns='http://www.w3.org/2000/svg'/>", "not a JPEG"),
        (&whole[..100], "damaged"),
        (&png[..png.len() / 2], "damaged"),
        (&claiming(BASELINE, 12_000), "damaged"),
        (&claiming(PROGRESSIVE, 4_000), "damaged"),
        (&huge_png, "64 MiB"),
        (&huge_gif, "64 MiB"),
        (&[&png[..], &vec![0; 32 << 20]].concat(), "32 MiB"),
    ] {
        // The second answer may come from the cache.
        for answer in
            [thumbnail(&gateway, content, "").await, gateway.by(OWNER, "GET /v1/thumbnails/image", "").await]
        {
            assert_eq!(answer.problem(), p(422, "no-thumbnail"), "{cause}");
            assert!(answer.json()["detail"].as_str().unwrap().contains(cause), "{cause}: {}", answer.json());
        }
    }
}

#[tokio::test]
async fn thumbnails_are_cached_by_content_and_need_the_permission_to_read() {
    let gateway = Gateway::owned(&[]).await;
    let cid = gateway.store("a/1", photo(16, 16, 1)).await["cid"].as_str().unwrap().to_owned();
    gateway.store("b", photo(16, 16, 1)).await;
    let friend = gateway.grant("link", "read", &["a/"]).await;
    let get =
        async |token: &str, rest: &str| gateway.by(token, &format!("GET /v1/thumbnails/{rest}"), "").await;
    let first = get(&friend, &format!("a/1?cid={cid}")).await;
    assert_eq!(first.header("cache-control"), Some("private, max-age=31536000, immutable"));
    assert_eq!(get(OWNER, "b").await.body, first.body);
    assert_eq!((count(&gateway, "rendered"), count(&gateway, "cached")), (1, 1));
    assert_eq!(get(&friend, &format!("b?cid={cid}")).await.problem(), p(404, "not-found"));
    let revalidate = format!("a/1\nIf-None-Match: {}", first.header("etag").unwrap());
    assert_eq!(get(&friend, &revalidate).await.status, 304);

    gateway.store("a/1", photo(32, 16, 1)).await;
    let replaced = get(&friend, &format!("a/1?cid={cid}")).await;
    assert_eq!(
        (decode(&replaced).width(), replaced.header("cache-control")),
        (32, Some("private, no-cache"))
    );
    let link = gateway.by(&friend, "POST /v1/links", r#"{"name": "a/1"}"#).await.json();
    let url = link["url"].as_str().unwrap().replace("/files/", "/thumbnails/");
    assert_eq!(gateway.get(&url).await.body, replaced.body);
    assert_eq!(gateway.get(&url.replace("a/1", "b")).await.status, 401);
}

#[tokio::test]
async fn requests_beyond_the_queue_are_refused() {
    let gateway = Gateway::owned(&[]).await;
    gateway.store("a", photo(16, 16, 1)).await;
    let file = gateway.node.root.open(&"a".parse().unwrap(), None).await.unwrap();
    let stalled = file.read_by(|_| Box::pin(futures::stream::pending()));
    let mut requests: FuturesUnordered<_> =
        (0..257).map(|_| gateway.node.root.thumbnail(&stalled, ThumbnailSize::Small)).collect();
    assert!(matches!(requests.next().await, Some(Err(ThumbnailError::Busy))));
    drop(requests);
    assert!(gateway.node.root.thumbnail(&file, ThumbnailSize::Small).await.is_ok());
}
