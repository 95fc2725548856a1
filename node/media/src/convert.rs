//! Thumbnails that a child process decodes. Its output is untrusted, so it is rendered like any stored image.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;

use tracing::{debug, warn};

use crate::confine::{BUILT_IN, INPUT, UNCONFINED};
use crate::render::render_upright;
use crate::{Excerpt, Format, NoThumbnail, RenderResult, Sandbox, ThumbnailSize, heif};

/// If a video's first frame is black, its thumbnail shows the frame at this second.
const LATER_SECOND: u32 = 2;

/// A frame without a brighter sample is black.
const BLACK: u8 = 32;

/// The installed program for a format.
pub struct Converter {
    sandbox: Sandbox,
    format: Format,
    program: PathBuf,
}

impl Converter {
    /// Finds the program for a format.
    pub fn new(sandbox: &Sandbox, format: Format) -> Result<Self, NoThumbnail> {
        let find =
            |program, package| sandbox.find(program).ok_or(NoThumbnail::NeedsProgram { program, package });
        let program = match format {
            Format::Jpeg | Format::Image(_) => BUILT_IN.into(),
            Format::Heif => find("heif-convert", "libheif-examples")?,
            Format::Video(_) => find("ffmpeg", "ffmpeg")?,
            Format::Pdf => find("pdftoppm", "poppler-utils")?,
        };
        Ok(Self { sandbox: sandbox.clone(), format, program })
    }

    /// Blocks until the thumbnail is made. `reserve` is used as in [`render`](crate::render()).
    ///
    /// # Errors
    /// If no process could be started.
    pub fn render<T>(
        &self,
        input: &Excerpt,
        size: ThumbnailSize,
        reserve: impl Fn(usize) -> T,
    ) -> io::Result<RenderResult> {
        let run = |arguments: Vec<OsString>| -> io::Result<RenderResult> {
            let image = self.run(arguments, input)?;
            Ok(image
                .and_then(|image| render_upright(&image, size, &reserve).or(Err(NoThumbnail::DecoderFailed))))
        };
        match self.format {
            Format::Jpeg | Format::Image(_) => run(Vec::new()),
            Format::Pdf => {
                run(words(&format!("-f 1 -singlefile -cropbox -png -scale-to {} {INPUT}", size.most())))
            }
            Format::Heif => {
                heif::keep_primary_image(&input.file)?;
                // The program takes the format from its output's name, which it numbers if the file has several images.
                let links = tempfile::tempdir()?;
                for name in ["image.jpg", "image-1.jpg"] {
                    std::os::unix::fs::symlink("/proc/self/fd/1", links.path().join(name))?;
                }
                let mut arguments = words(&format!("--quiet -q 90 {INPUT}"));
                arguments.push(links.path().join("image.jpg").into());
                run(arguments)
            }
            Format::Video(demuxer) => {
                let first = run(ffmpeg_arguments(demuxer, 0, size))?;
                if !first.as_deref().is_ok_and(is_black) {
                    return Ok(first);
                }
                Ok(run(ffmpeg_arguments(demuxer, LATER_SECOND, size))?.or(first))
            }
        }
    }

    /// The image that the program writes.
    fn run(&self, mut command: Vec<OsString>, input: &Excerpt) -> io::Result<RenderResult> {
        command.insert(0, self.program.clone().into());
        let finished = self.sandbox.run(&command, &input.file)?;
        let program = self.program.display();
        let error = finished.message.trim();
        if finished.status.code() == Some(UNCONFINED.into()) {
            warn!(%program, ?error, "could not confine a thumbnail decoder");
            return Ok(Err(NoThumbnail::NeedsSandbox));
        }
        // A program may fail on a file's second image, so the end of the JPEG or PNG counts, and not the exit code.
        if finished.output.ends_with(b"\xff\xd9") || finished.output.ends_with(b"IEND\xae\x42\x60\x82") {
            return Ok(Ok(finished.output));
        }
        debug!(%program, status = %finished.status, ?error, "a thumbnail decoder failed");
        Ok(Err(NoThumbnail::DecoderFailed))
    }
}

/// Asks for one frame with square pixels. ffmpeg applies the video's rotation by itself.
fn ffmpeg_arguments(demuxer: &str, second: u32, size: ThumbnailSize) -> Vec<OsString> {
    let factor = format!("min(1,{}/max(iw*sar,ih))", size.most());
    words(&format!(
        "-nostdin -loglevel error -filter_threads 1 -threads 1 -protocol_whitelist file -f {demuxer} -i {INPUT} \
         -map 0:V:0 -frames:v 1 \
         -vf setpts=PTS-STARTPTS,trim=start={second},scale='max(1,round(iw*sar*{factor}))':'max(1,round(ih*{factor}))' \
         -threads 1 -pix_fmt rgb24 -c:v png -compression_level 1 -f image2pipe pipe:1"
    ))
}

fn is_black(thumbnail: &[u8]) -> bool {
    image::load_from_memory(thumbnail)
        .is_ok_and(|image| image.as_bytes().iter().all(|sample| *sample <= BLACK))
}

fn words(text: &str) -> Vec<OsString> {
    text.split_whitespace().map(OsString::from).collect()
}
