//! Thumbnails of generated media, with the real programs.
#![cfg(test)]

/// Skips the rest of the test if the kernel cannot confine a program.
macro_rules! needs_landlock {
    () => {
        if run(&sandbox(), &["true"]).message.contains("Landlock") {
            return kepler_skip::skip("a kernel with Landlock");
        }
    };
}

mod confinement;
mod images;
mod programs;

use std::io::Cursor;
use std::process::Command;
use std::time::Duration;

use image::{DynamicImage, ImageFormat, Rgb, RgbImage};
use kepler_media::{ProcessOutput, RenderResult, Sandbox};

const RED: [u8; 3] = [220, 30, 30];
const BLUE: [u8; 3] = [30, 30, 220];

fn sandbox() -> Sandbox {
    let launcher = env!("CARGO_BIN_EXE_kepler-media-launcher").into();
    Sandbox { launcher, timeout: Duration::from_secs(600), ..Sandbox::default() }
}

/// Runs a command in the sandbox.
fn run(sandbox: &Sandbox, command: &[&str]) -> ProcessOutput {
    let mut words: Vec<_> = command.iter().map(Into::into).collect();
    words[0] = sandbox.find(command[0]).expect(command[0]).into_os_string();
    sandbox.run(&words, &tempfile::tempfile().unwrap()).unwrap()
}

/// Runs a shell script beside `in.jpg`, and returns the file `out`.
fn generate(jpeg: &[u8], script: &str) -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("in.jpg"), jpeg).unwrap();
    let output = Command::new("sh").args(["-ec", script]).current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    std::fs::read(folder.path().join("out")).unwrap()
}

fn encode(image: impl Into<DynamicImage>, format: ImageFormat) -> Vec<u8> {
    let mut encoded = Cursor::new(Vec::new());
    image.into().write_to(&mut encoded, format).unwrap();
    encoded.into_inner()
}

/// A JPEG of 128 by 64 pixels, red on the left and blue on the right.
fn photo() -> Vec<u8> {
    encode(RgbImage::from_fn(128, 64, |x, _| Rgb(if x < 64 { RED } else { BLUE })), ImageFormat::Jpeg)
}

/// The JPEG with another segment in front.
fn with_segment(jpeg: &[u8], marker: u8, content: &[u8]) -> Vec<u8> {
    [&jpeg[..2], &[0xff, marker], &(content.len() as u16 + 2).to_be_bytes(), content, &jpeg[2..]].concat()
}

fn with_orientation(jpeg: &[u8], orientation: u8) -> Vec<u8> {
    let exif = b"Exif\0\0MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0";
    with_segment(jpeg, 0xe1, &[&exif[..], &[orientation, 0, 0, 0, 0, 0, 0]].concat())
}

/// Checks a thumbnail's size, and the colour of its top left corner.
#[track_caller]
fn assert_shows(thumbnail: RenderResult, size: (u32, u32), colour: [u8; 3], case: &str) {
    let image = image::load_from_memory(&thumbnail.expect(case)).unwrap().into_rgb8();
    let found = (image.dimensions(), image[(2, 2)].0);
    assert!(
        found.0 == size && found.1.iter().zip(colour).all(|(a, b)| a.abs_diff(b) <= 10),
        "{case}: {found:?}"
    );
}
