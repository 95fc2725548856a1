//! Renders thumbnails. It knows nothing of the store, and leaves caching and queueing to its caller.
//!
//! | module | job |
//! | --- | --- |
//! | `format` | recognizes a file by its first bytes |
//! | `render`, `jpeg`, `colour` | turn an image into a small upright JPEG, in this process |
//! | `excerpt` | copies what a child process needs of a file |
//! | `heif` | reduces a HEIC file to its primary image |
//! | `support` | says which kinds of files this machine cannot render |
//! | `convert` | the programs for HEIC, video, PDF and very large JPEGs, and their arguments |
//! | `sandbox`, `confine` | the parent's and the child's side of a confined process |

mod colour;
pub mod confine;
mod convert;
mod excerpt;
mod format;
mod heif;
mod jpeg;
mod render;
mod sandbox;
mod support;

pub use self::convert::Converter;
pub use self::excerpt::Excerpt;
pub use self::format::Format;
pub use self::render::{DECODING_BYTES, render};
pub use self::sandbox::{ProcessOutput, Sandbox};
pub use self::support::UnsupportedKinds;

/// A JPEG, or why there is none.
pub type RenderResult = Result<Vec<u8>, NoThumbnail>;

struct DecodedImage {
    image: image::DynamicImage,
    orientation: Option<image::metadata::Orientation>,
    /// Its ICC profile.
    profile: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThumbnailSize {
    /// For a grid.
    Small,
    /// For a viewer.
    Large,
}

impl ThumbnailSize {
    /// The least pixels of the longer side, unless the image is smaller.
    const fn least(self) -> u32 {
        match self {
            Self::Small => 360,
            Self::Large => 1440,
        }
    }

    /// The most pixels of the longer side.
    pub const fn most(self) -> u32 {
        match self {
            Self::Small => 512,
            Self::Large => 2048,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoThumbnail {
    #[error("it is not a JPEG, PNG, GIF, WebP, HEIC, video or PDF file that this node can decode")]
    Unsupported,
    /// Decoding failed.
    #[error("the image is damaged")]
    Damaged,
    /// The image exceeds the limits of decoding.
    #[error("the image has more than 128 megapixels, or needs more than 64 MiB to decode")]
    TooManyPixels,
    #[error(
        "the file is larger than 32 MiB (PNG and GIF) or 128 MiB (JPEG, WebP, HEIC, PDF and a video's index)"
    )]
    TooManyBytes,
    /// An optional program is missing.
    #[error("the program {program} is not installed on this node (Debian package {package})")]
    NeedsProgram {
        program: &'static str,
        /// The package that has it.
        package: &'static str,
    },
    /// The kernel cannot confine a child process.
    #[error("its decoder runs only on a node whose kernel has Landlock and seccomp enabled")]
    NeedsSandbox,
    /// A child process returned no image.
    #[error("it is damaged, encrypted, of an unknown codec, or needs more than 30 s or 1 GiB to decode")]
    DecoderFailed,
}
