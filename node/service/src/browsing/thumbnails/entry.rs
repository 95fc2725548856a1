//! The keys and values of the thumbnail cache.

use std::time::Duration;

use kepler_media::{NoThumbnail, RenderResult, ThumbnailSize};
use kepler_types::time::UnixMillis;
use kepler_types::version::Content;

/// Raised when a release renders the same file differently.
const REVISION: u32 = 2;

/// The refusals that are cached. Each is stored as its position here, followed by the time.
const REFUSALS: [NoThumbnail; 5] = [
    NoThumbnail::Unsupported,
    NoThumbnail::Damaged,
    NoThumbnail::TooManyPixels,
    NoThumbnail::NeedsSandbox,
    NoThumbnail::DecoderFailed,
];

/// When a child process is tried again. The machine may have been busy, or the program too old.
const RETRY_AFTER: Duration = Duration::from_secs(600);

/// The name of a thumbnail in the cache. It is not a CID, so nothing takes the file for a chunk.
pub fn key(content: &Content, size: ThumbnailSize) -> String {
    format!("{}-{}-{REVISION}.{}", hex::encode(content.root.digest()), content.size, size.most())
}

/// The value for a result, unless it is not to be cached.
pub fn encode(rendered: &RenderResult, now: UnixMillis) -> Option<Vec<u8>> {
    match rendered {
        Ok(jpeg) => Some(jpeg.clone()),
        Err(refusal) => {
            let code = REFUSALS.iter().position(|known| known == refusal)?;
            Some([&[code as u8][..], &now.0.to_le_bytes()].concat())
        }
    }
}

/// The result in a value, unless it has expired.
pub fn decode(value: Vec<u8>, now: UnixMillis) -> Option<RenderResult> {
    let Ok([code, time @ ..]) = <[u8; 9]>::try_from(&value[..]) else { return Some(Ok(value)) };
    let age = Duration::from_millis(now.0.abs_diff(u64::from_le_bytes(time)));
    match REFUSALS.get(usize::from(code))? {
        NoThumbnail::NeedsSandbox | NoThumbnail::DecoderFailed if age >= RETRY_AFTER => None,
        refusal => Some(Err(*refusal)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_failures_of_child_processes_expire() {
        for (rendered, stays) in [
            (Ok(vec![0xff; 200]), true),
            (Err(NoThumbnail::Damaged), true),
            (Err(NoThumbnail::DecoderFailed), false),
        ] {
            let value = encode(&rendered, UnixMillis(0)).unwrap();
            assert_eq!(decode(value.clone(), UnixMillis(599_999)), Some(rendered));
            assert_eq!(decode(value, UnixMillis(600_000)).is_some(), stays);
        }
    }
}
