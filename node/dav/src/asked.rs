//! What is looked at before the library has a request.

use dav_server::davpath::DavPath;
use dav_server::fs::FsError;
use kepler_http::routes::{DRIVE, is_drive};
use kepler_records::lock::is_within;
use kepler_types::access::Right;
use kepler_types::name::Name;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode};
use warp::http::header::{self, HeaderMap, HeaderValue};
use warp::http::request::Parts;
use warp::http::uri::Authority;
use warp::http::{Method, StatusCode, Uri};

use crate::tree::{StoreItem, Tree};
use crate::{conditions, depth};

/// What is escaped in the paths of an answer.
const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// What no URL may contain, besides bytes beyond ASCII. Clients such as git-annex and Joplin send them all the same.
const ILLEGAL: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`').add(b'{').add(b'}');

/// How long a body must be that comes without `Content-Length`, where the client says so in a way of its own. The library would look
/// only once the file is stored, so it does not get to see that.
///
/// # Errors
/// 411 where part of a file is written, and nobody knows how much.
pub fn measure(head: &mut Parts) -> Result<Option<u64>, StatusCode> {
    let expected = head.headers.remove("x-expected-entity-length");
    if head.headers.contains_key(header::CONTENT_LENGTH) {
        return Ok(None);
    }
    if head.method == Method::PATCH || head.headers.contains_key(header::CONTENT_RANGE) {
        return Err(StatusCode::LENGTH_REQUIRED);
    }
    let length = expected.map(|length| length.to_str().ok().and_then(|length| length.parse().ok()));
    length.map(|length| length.ok_or(StatusCode::BAD_REQUEST)).transpose()
}

/// The place on the drive that an address names, without a slash at either end.
fn place(path: &str) -> Option<String> {
    let path = DavPath::new(path).ok()?;
    let text = std::str::from_utf8(path.as_bytes()).ok()?;
    is_drive(text).then(|| text[DRIVE.len()..].trim_matches('/').to_owned())
}

/// The address of a place on the drive.
pub(crate) fn href(place: &str, is_folder: bool) -> String {
    let slash = if is_folder && !place.is_empty() { "/" } else { "" };
    format!("{DRIVE}/{}{slash}", percent_encode(place.as_bytes(), RESERVED))
}

/// Parses a URL in which the client may have left characters unescaped.
fn lenient_uri(sent: &[u8]) -> Result<Uri, StatusCode> {
    percent_encode(sent, ILLEGAL).to_string().parse().map_err(|_| StatusCode::BAD_REQUEST)
}

/// Turns away what would do harm, and tells `tree` what the library does not.
///
/// # Errors
/// How the request is answered instead.
pub(crate) async fn look_at(mut head: Parts, tree: &mut Tree) -> Result<Parts, StatusCode> {
    head.uri = lenient_uri(head.uri.path().as_bytes())?;
    let from = place(head.uri.path()).ok_or(StatusCode::BAD_REQUEST)?;
    if head.method != Method::OPTIONS {
        check_name(tree, &from, head.method == "MKCOL")?;
    }
    conditions::check(&mut head.headers)?;
    tree.path.clone_from(&from);
    tree.uploads = matches!(head.method, Method::PUT | Method::PATCH);
    if tree.uploads {
        tree.prefetch_for_upload().await;
    } else if head.method == "MKCOL" {
        tree.prefetch_for_new_folder().await;
    }
    if conditions::has_date(&head.headers)
        && let Some(StoreItem::File(version)) = look(tree, &from, head.uri.path()).await?
        && tree.caller.may(Right::Read, &version.name)
    {
        conditions::evaluate(&mut head.headers, &version)?;
    }
    let said = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
    tree.unchanged = said("if-match").is_some() || said("if").is_some();
    tree.keeps = said("overwrite") == Some("F");
    said("if").unwrap_or_default().clone_into(&mut tree.submitted.tokens);
    let many = |range: &str| range.contains(',') || range.split(['=', '-']).any(|number| number.len() > 18);
    let is_much = said("range").is_some_and(many);
    let moves = head.method.as_str() == "MOVE";
    if from.is_empty() && (moves || matches!(head.method.as_str(), "DELETE" | "COPY" | "LOCK")) {
        return Err(StatusCode::FORBIDDEN);
    }
    if moves || head.method.as_str() == "COPY" {
        let path = destination(&head.headers)?;
        let to = place(path.as_str()).ok_or(StatusCode::BAD_GATEWAY)?;
        if to.is_empty() || is_within(&to, &from) || is_within(&from, &to) {
            return Err(StatusCode::FORBIDDEN);
        }
        let source = look(tree, &from, head.uri.path()).await?;
        let is_folder = matches!(source, Some(StoreItem::Folder(_)));
        check_name(tree, &to, is_folder)?;
        depth::check(head.method.as_str(), is_folder, &mut head.headers)?;
        let there = look(tree, &to, path.as_str()).await?;
        let replaces_folder = source.is_some() && matches!(there, Some(StoreItem::Folder(_))) && !tree.keeps;
        look_before(tree, (&from, source), (&to, there), moves)?;
        if replaces_folder {
            check_deletable(tree, &to).await?;
        }
        // The library reads a whole address in another way. A path it takes as it is.
        let path = HeaderValue::from_str(path.as_str()).map_err(|_| StatusCode::BAD_REQUEST)?;
        head.headers.insert("destination", path);
    }
    if head.method == Method::DELETE {
        let is_folder = matches!(look(tree, &from, head.uri.path()).await?, Some(StoreItem::Folder(_)));
        depth::check("DELETE", is_folder, &mut head.headers)?;
        // The library would delete what the caller may, and then say that it may not.
        if is_folder {
            check_deletable(tree, &from).await?;
        }
    }
    if head.method == "LOCK" {
        depth::check("LOCK", true, &mut head.headers)?;
    }
    if moves || head.method == Method::DELETE {
        tree.keep_parent().await;
    }
    if is_much {
        // All of it is an answer too.
        head.headers.remove(header::RANGE);
    }
    Ok(head)
}

/// Refuses a place that cannot be a name, with the reason. The top of the drive has no name.
fn check_name(tree: &Tree, place: &str, is_folder: bool) -> Result<(), StatusCode> {
    let slash = if is_folder { "/" } else { "" };
    match format!("{place}{slash}").parse::<Name>() {
        Err(error) if !place.is_empty() => {
            tree.trouble.explain(error.to_string());
            Err(StatusCode::FORBIDDEN)
        }
        _ => Ok(()),
    }
}

/// Fails unless the caller may delete this folder with all that is in it.
async fn check_deletable(tree: &Tree, path: &str) -> Result<(), StatusCode> {
    let folder = format!("{path}/").parse().map_err(|_| StatusCode::FORBIDDEN)?;
    tree.services.check_delete_folder(&folder).await.map_err(|error| match tree.trouble.unwritten(error) {
        FsError::Forbidden => StatusCode::FORBIDDEN,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    })
}

/// What is at a place, as the library finds it by this address.
async fn look(tree: &Tree, place: &str, address: &str) -> Result<Option<StoreItem>, StatusCode> {
    match tree.find(place, address.ends_with('/')).await {
        Ok(found) => Ok(Some(found)),
        Err(FsError::NotFound) => Ok(None),
        Err(FsError::Forbidden) => Err(StatusCode::FORBIDDEN),
        Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
    }
}

/// The library deletes the target first, but on a retry the target may be what the first attempt has moved there. So it may delete
/// only a target that exists now, once the caller's permissions for the whole request are certain. A folder that is moved onto
/// another is left to a folder job, which recognizes retries.
fn look_before(
    tree: &mut Tree,
    (from, source): (&str, Option<StoreItem>),
    (to, there): (&str, Option<StoreItem>),
    moves: bool,
) -> Result<(), StatusCode> {
    if matches!((&source, &there), (Some(StoreItem::File(_)), Some(StoreItem::File(_)))) {
        tree.replaced = Some(to.to_owned());
        return Ok(());
    }
    let may = |right, path: &str, found: &Option<StoreItem>| match found {
        Some(StoreItem::Folder(_)) => tree.caller.may_all(right, &format!("{path}/")),
        _ => path.parse().is_ok_and(|name| tree.caller.may(right, &name)),
    };
    // What comes in place of a folder, or as one, goes where all of that is.
    let place = if matches!(source, Some(StoreItem::Folder(_))) { &source } else { &there };
    let may_all = may(Right::Read, from, &source)
        && may(Right::Write, to, place)
        && (!moves || may(Right::Write, from, &source));
    // Of what is not there the library tells.
    if source.is_some() && !may_all {
        let verb = if moves { "move" } else { "copy" };
        tree.trouble.explain(tree.services.refusal(&format!("{verb} {from} to {to}")));
        return Err(StatusCode::FORBIDDEN);
    }
    tree.clears =
        moves && matches!((&source, &there), (Some(StoreItem::Folder(_)), Some(StoreItem::Folder(_))));
    let deletes_first = source.is_some() && there.is_some() && !tree.clears;
    tree.replaced = (!deletes_first).then(|| to.to_owned());
    Ok(())
}

/// The path that `Destination` names, which must be at this node.
fn destination(headers: &HeaderMap) -> Result<String, StatusCode> {
    let sent = headers.get("destination").ok_or(StatusCode::BAD_REQUEST)?.as_bytes();
    // Either is probably an unescaped part of a name. Cutting the name there would replace another file.
    if sent.contains(&b'?') || sent.contains(&b'#') {
        return Err(StatusCode::BAD_REQUEST);
    }
    let uri = lenient_uri(sent)?;
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()?.parse::<Authority>().ok());
    // Some name whoever asks too, or a port that goes without saying.
    let is_ours = |named: &str| host.as_ref().is_some_and(|host| host.host().eq_ignore_ascii_case(named));
    if uri.host().is_some_and(|named| !is_ours(named)) {
        return Err(StatusCode::BAD_GATEWAY);
    }
    Ok(uri.path().to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn addresses_name_one_place_however_they_are_written() {
        for (path, named) in [
            ("/dav", Some("")),
            ("/dav//", Some("")),
            ("/dav/a%20b/", Some("a b")),
            ("/dav/./a//b", Some("a/b")),
            ("/dav/a/..", Some("")),
            ("/dav/../v1/files/a", None),
            ("/davy/a", None),
        ] {
            assert_eq!(place(path).as_deref(), named, "{path}");
        }
    }
}
