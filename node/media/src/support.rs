//! Which kinds of files this machine cannot render, and why.

use std::io;
use std::sync::OnceLock;

use crate::sandbox::memory_file;
use crate::{Converter, Format, NoThumbnail, Sandbox};

/// Why no child process can be confined. It is a fact about the kernel, so it holds for the life of the process.
static CONFINEMENT_FAULT: OnceLock<String> = OnceLock::new();

/// Kinds of files that get no thumbnails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsupportedKinds {
    /// The kinds, in words.
    pub kinds: &'static str,
    /// What this machine lacks.
    pub cause: String,
    /// What to do.
    pub fix: String,
}

impl Sandbox {
    /// Finds out for [`Sandbox::unrendered`] whether programs can be confined. A child process tries it, because a filter on
    /// system calls may kill the process that does.
    pub fn probe(&self) {
        if let Err(error) = self.try_confining() {
            CONFINEMENT_FAULT.get_or_init(|| error.to_string());
        }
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
