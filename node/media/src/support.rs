//! Which kinds of files this machine cannot render, and why.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::sandbox::memory_file;
use crate::{Converter, Excerpt, Format, NoThumbnail, Sandbox, ThumbnailSize};

/// Why no child process can be confined. It is a fact about the kernel, so it holds for the life of the process.
static CONFINEMENT_FAULT: OnceLock<String> = OnceLock::new();

/// A red square, coded in HEVC like a phone's photo. It was made by `heif-enc -q 10`.
const SAMPLE_PHOTO: &[u8] = include_bytes!("sample.heic");

/// How long the result of the sample holds. A failure is short-lived, because an admin may be installing the decoder.
const SUCCESS_HOLDS: Duration = Duration::from_secs(3600);
const FAILURE_HOLDS: Duration = Duration::from_secs(10);

/// When the sample is due again; `None` until [`Sandbox::probe`] has confined a process. It is locked during a render.
static SAMPLE_DUE: Mutex<Option<Instant>> = Mutex::new(None);

static HAS_SAMPLE_FAILED: AtomicBool = AtomicBool::new(false);

/// Kinds of files that get no thumbnails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsupportedKinds {
    /// The kinds, in words.
    pub kinds: &'static str,
    /// What this machine lacks.
    pub cause: String,
    pub fix: String,
}

impl Sandbox {
    /// Finds out for [`Sandbox::unrendered`] whether programs can be confined. A child process tries it, because a filter on
    /// system calls may kill the process that does.
    pub fn probe(&self) {
        if let Err(error) = self.try_confining() {
            CONFINEMENT_FAULT.get_or_init(|| error.to_string());
        } else if let Ok(mut due) = SAMPLE_DUE.lock() {
            *due = Some(Instant::now());
        }
    }

    /// Finds out for [`Sandbox::unrendered`] whether the installed libheif decodes a photo: it may lack its HEVC plugin. This blocks,
    /// unless the last result still holds.
    pub fn render_sample(&self) {
        let Ok(mut due) = SAMPLE_DUE.try_lock() else { return };
        if due.is_none_or(|due| Instant::now() < due) {
            return;
        }
        let Ok(converter) = Converter::new(self, Format::Heif) else { return };
        let rendered =
            Excerpt::of(SAMPLE_PHOTO).and_then(|photo| converter.render(&photo, ThumbnailSize::Small, drop));
        // A process that could not be started says nothing about the decoder.
        let Ok(rendered) = rendered else { return };
        HAS_SAMPLE_FAILED.store(rendered.is_err(), Ordering::Relaxed);
        *due = Some(Instant::now() + if rendered.is_ok() { SUCCESS_HOLDS } else { FAILURE_HOLDS });
    }

    /// Whether [`Sandbox::probe`] has found that no other program can run here.
    pub fn lacks_confinement(&self) -> bool {
        CONFINEMENT_FAULT.get().is_some()
    }

    /// Whether the last [`Sandbox::render_sample`] has failed, so that a decoder's failure says nothing about the file.
    pub fn has_broken_decoder(&self) -> bool {
        HAS_SAMPLE_FAILED.load(Ordering::Relaxed)
    }

    /// What cannot be rendered with the programs that are installed now.
    pub fn unrendered(&self) -> Vec<UnsupportedKinds> {
        let mut found = Vec::from_iter(CONFINEMENT_FAULT.get().map(|fault| UnsupportedKinds {
            kinds: "HEIC photos, videos and PDFs",
            cause: format!("their decoders cannot be confined ({fault})"),
            fix: "use Linux 5.13 or later with seccomp, and with `landlock` listed in /sys/kernel/security/lsm".to_owned(),
        }));
        for (kinds, format) in [("HEIC photos", Format::Heif), ("videos", Format::MP4), ("PDFs", Format::Pdf)]
        {
            if let Err(NoThumbnail::NeedsProgram { program, package }) = Converter::new(self, format) {
                let cause = format!("{program} is not installed");
                found.push(UnsupportedKinds {
                    kinds,
                    cause,
                    fix: format!("install it (Debian package {package})"),
                });
            }
        }
        if HAS_SAMPLE_FAILED.load(Ordering::Relaxed) && Converter::new(self, Format::Heif).is_ok() {
            found.push(UnsupportedKinds {
                kinds: "HEIC photos",
                cause: "heif-convert cannot decode a sample photo".to_owned(),
                fix: "install libheif's HEVC decoder (Debian package libheif-plugin-libde265)".to_owned(),
            });
        }
        found
    }

    fn try_confining(&self) -> io::Result<()> {
        // A launcher that has confined itself exits with 1 when it cannot run this as a program.
        let finished = self.run(&["/dev/null".into()], &memory_file()?)?;
        match finished.status.code() {
            Some(1) => Ok(()),
            Some(_) => Err(io::Error::other(finished.message.trim())),
            None => Err(io::Error::other(finished.status.to_string())),
        }
    }
}
