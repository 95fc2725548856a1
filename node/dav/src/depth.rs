//! The `Depth` header (RFC 4918, section 10.2). The library takes a malformed one for a missing one, and applies it to files.

use warp::http::{HeaderMap, HeaderValue, StatusCode};

const HEADER: &str = "depth";

/// How far below a folder a request reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    Zero,
    One,
    /// Microsoft's `1,noroot`: the entries without their folder.
    OneWithoutRoot,
    Infinity,
}

impl Depth {
    /// The depth that a request names, if any.
    ///
    /// # Errors
    /// 400: the header is malformed or repeated.
    pub fn of(headers: &HeaderMap) -> Result<Option<Self>, StatusCode> {
        let mut values = headers.get_all(HEADER).iter();
        let Some(value) = values.next() else { return Ok(None) };
        if values.next().is_some() {
            return Err(StatusCode::BAD_REQUEST);
        }
        match value.as_bytes().to_ascii_lowercase().as_slice() {
            b"0" => Ok(Some(Self::Zero)),
            b"1" => Ok(Some(Self::One)),
            b"1,noroot" => Ok(Some(Self::OneWithoutRoot)),
            b"infinity" => Ok(Some(Self::Infinity)),
            _ => Err(StatusCode::BAD_REQUEST),
        }
    }
}

/// Checks the depth of a `DELETE`, `MOVE`, `COPY` or `LOCK`, and writes it as the library reads it. A file has nothing
/// below it, so its depth is ignored.
///
/// # Errors
/// 400: the method does not take this depth.
pub(crate) fn check(method: &str, is_folder: bool, headers: &mut HeaderMap) -> Result<(), StatusCode> {
    let depth = match (method, Depth::of(headers)) {
        ("DELETE" | "MOVE" | "COPY", _) if !is_folder => "infinity",
        (_, Ok(None | Some(Depth::Infinity))) => "infinity",
        ("COPY" | "LOCK", Ok(Some(Depth::Zero))) => "0",
        _ => return Err(StatusCode::BAD_REQUEST),
    };
    headers.insert(HEADER, HeaderValue::from_static(depth));
    Ok(())
}
