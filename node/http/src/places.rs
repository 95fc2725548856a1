//! The places of a file that one call writes at.

use kepler_service::{Body, ContentPiece, Source};
use kepler_types::version::Version;

use crate::error::Failure;

/// The most places that one call writes at.
const MOST_PLACES: usize = 1000;

/// Where part of a body goes.
pub struct Place {
    /// Where in the file.
    pub offset: u64,
    /// How many bytes.
    pub length: u64,
}

/// Reads `OFFSET`, or `OFFSET:LENGTH,…` in ascending order; `None` where the body is appended. `announced` is how long it is.
///
/// # Errors
/// 400: they are malformed, out of order, or do not fit the body.
pub fn places(
    at: Option<&str>,
    size: Option<u64>,
    announced: Option<u64>,
) -> Result<Option<Vec<Place>>, Failure> {
    let bad = Failure::bad_parameter;
    let Some(at) = at else {
        return match (size, announced) {
            (None, _) => Ok(None),
            (Some(_), Some(0)) => Ok(Some(Vec::new())),
            (Some(_), _) => Err(bad("with size and without at, the body must be empty")),
        };
    };
    let announced =
        announced.ok_or_else(|| bad("to write in the middle of a file, send a Content-Length"))?;
    let places = match at.parse() {
        Ok(offset) => ascending("at", vec![Place { offset, length: announced }])?,
        Err(_) => ranges("at", at)?,
    };
    let sum: u64 = places.iter().map(|place| place.length).sum();
    let end = places.last().map_or(0, |place| place.offset + place.length);
    if sum != announced {
        return Err(bad("the ranges in the parameter at do not add up to the body's length"));
    }
    if size.is_some_and(|size| size < end) {
        return Err(bad("the write extends past the requested file size"));
    }
    Ok(Some(places))
}

/// Reads `OFFSET:LENGTH,…` in ascending order, which is the value of a `parameter`.
///
/// # Errors
/// 400: they are malformed, too many, or out of order.
pub fn ranges(parameter: &str, text: &str) -> Result<Vec<Place>, Failure> {
    let read = |place: &str| {
        let (offset, length) = place.split_once(':')?;
        Some(Place { offset: offset.parse().ok()?, length: length.parse().ok()? })
    };
    let malformed = format!("the parameter {parameter} is not a comma-separated list of OFFSET:LENGTH");
    let places: Option<Vec<Place>> = text.split(',').map(read).collect();
    ascending(parameter, places.ok_or_else(|| Failure::bad_parameter(malformed))?)
}

fn ascending(parameter: &str, places: Vec<Place>) -> Result<Vec<Place>, Failure> {
    if places.len() > MOST_PLACES {
        return Err(Failure::bad_parameter(format!("the parameter {parameter} has more than 1,000 ranges")));
    }
    let mut end = 0_u64;
    for Place { offset, length } in &places {
        end = offset.checked_add(*length).filter(|_| *offset >= end).ok_or_else(|| {
            Failure::bad_parameter(format!("the ranges in the parameter {parameter} are out of order"))
        })?;
    }
    Ok(places)
}

/// A version with other bytes at these places, in ascending order. It ends at `size`, if that is given, else where it did or where
/// the last of them does. [`ContentPiece::Part`] explains `keeps_tail`.
pub fn pieces(
    base: &Version,
    written: impl IntoIterator<Item = (Place, Body)>,
    size: Option<u64>,
    keeps_tail: bool,
) -> Vec<ContentPiece> {
    let part = |offset, length| ContentPiece::Part {
        from: Source::Version(Box::new(base.clone())),
        offset,
        length,
        keeps_tail,
    };
    let mut pieces = Vec::new();
    let mut end = 0;
    for (Place { offset, length }, bytes) in written {
        if offset > end {
            pieces.push(part(end, Some(offset - end)));
        }
        pieces.push(ContentPiece::Announced(length, bytes));
        end = offset.saturating_add(length);
    }
    match size {
        Some(size) if size > end => pieces.push(part(end, Some(size - end))),
        Some(_) => {}
        None => pieces.push(part(end, None)),
    }
    pieces
}
