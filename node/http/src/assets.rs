//! The browser UI: files embedded when the node was built.
//!
//! `/` and every screen of the UI are answered with its page, which reads its own address; files under
//! `/_app/` with themselves, compressed where the browser takes it. Hashed files are cached for ever,
//! the others asked for anew. Where the UI was not built there is a plain page, which says
//! what there is and how to build it.

use kepler_api::endpoint::OPERATIONS;
use warp::http::StatusCode;
use warp::http::header::{self, HeaderMap};
use warp::reply::Response;

use crate::error::Failure;
use crate::headers::nameable_host;
use crate::openapi::summary_and_description;
use crate::routes::methods;
use crate::{Call, set, text};

/// One embedded file.
pub(crate) struct Asset {
    /// The path in its URL.
    path: &'static str,
    /// In quotes.
    etag: &'static str,
    plain: &'static [u8],
    brotli: Option<&'static [u8]>,
    gzip: Option<&'static [u8]>,
}

include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// The one inline style there is: the router hides its announcer, which tells screen readers where they are.
const ANNOUNCER: &str = "'sha256-S8qMpvofolR8Mpjy4kQvEm7m1q8clzU4dfDH0AmvZjo='";

/// `GET /` and the UI's screens.
pub(crate) fn index(call: &Call) -> Result<Response, Failure> {
    let Some(asset) = find("/index.html") else { return Ok(plain_page()) };
    let mut response = serve(asset, &call.headers);
    set(&mut response, header::CONTENT_SECURITY_POLICY, &policy(&call.headers, call.path.as_str()));
    Ok(response)
}

/// Whether a path is that of the page that holders of a link see: they are told nothing of the machines.
fn is_for_friends(path: &str) -> bool {
    path.strip_prefix("/share").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// `GET /_app/{path}`
pub(crate) fn asset(call: &Call) -> Result<Response, Failure> {
    match find(call.path.as_str()) {
        Some(asset) => Ok(serve(asset, &call.headers)),
        None => {
            Err(Failure::not_found("no such UI file: the page may be from another version, so reload it"))
        }
    }
}

fn find(path: &str) -> Option<&'static Asset> {
    ASSETS.iter().find(|asset| asset.path == path)
}

fn serve(asset: &Asset, headers: &HeaderMap) -> Response {
    let known = headers.get(header::IF_NONE_MATCH).and_then(|v| v.to_str().ok());
    // A proxy that compresses makes the ETag weak, and `If-None-Match` ignores that.
    let is_current = |tag: &str| tag.trim().trim_start_matches("W/") == asset.etag;
    let unchanged = known.is_some_and(|known| known.split(',').any(is_current));
    let (body, encoding) = match (accepts(headers, "br"), accepts(headers, "gzip"), asset.brotli, asset.gzip)
    {
        (true, _, Some(bytes), _) => (bytes, Some("br")),
        (_, true, _, Some(bytes)) => (bytes, Some("gzip")),
        _ => (asset.plain, None),
    };
    let mut response = if unchanged { Response::default() } else { Response::new(body.into()) };
    if unchanged {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    } else {
        set(&mut response, header::CONTENT_TYPE, content_type(asset.path));
        if let Some(encoding) = encoding {
            set(&mut response, header::CONTENT_ENCODING, encoding);
        }
    }
    // The names of these files are hashes of what is in them.
    let hashed = asset.path.starts_with("/_app/immutable/");
    let cache = if hashed { "public, max-age=31536000, immutable" } else { "no-cache" };
    set(&mut response, header::CACHE_CONTROL, cache);
    set(&mut response, header::ETAG, asset.etag);
    set(&mut response, header::VARY, "Accept-Encoding");
    response
}

/// Whether `Accept-Encoding` names a coding and does not refuse it.
fn accepts(headers: &HeaderMap, coding: &str) -> bool {
    headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|v| v.to_str().ok()).any(|value| {
        value.split(',').any(|item| {
            let (name, weight) = item.split_once(';').unwrap_or((item, ""));
            let refused = weight.trim().strip_prefix("q=").is_some_and(|q| q.trim().parse() == Ok(0.0));
            name.trim().eq_ignore_ascii_case(coding) && !refused
        })
    })
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit_once('.').map(|(_, extension)| extension) {
        Some("html") => "text/html; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("webp") => "image/webp",
        Some("webmanifest") => "application/manifest+json",
        Some("json") => "application/json",
        _ => "application/octet-stream",
    }
}

/// The Content Security Policy of the page at `path`: no inline scripts or styles, no other origin, and no frames except
/// the page's own PDF previews. It names no host, so it holds behind any proxy and reveals no member's address.
fn policy(headers: &HeaderMap, path: &str) -> String {
    // Failover probes the other members.
    let probes = if is_for_friends(path) { "" } else { " http://*:*/healthz https://*:*/healthz" };
    // Browsers enforce both policies, so a script must come from this origin *and* from `/_app/`: a stored file never runs,
    // even if a page were tricked into loading it. Host patterns need not match IPv6 addresses; `harmless` covers those.
    let scripts = nameable_host(headers).map_or("", |_| ", script-src http://*:*/_app/ https://*:*/_app/");
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; style-src-attr 'unsafe-hashes' {ANNOUNCER}; \
         img-src 'self' blob:; media-src 'self' blob:; frame-src blob:; connect-src 'self'{probes}; \
         manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'{scripts}"
    )
}

/// The page where the UI was not built.
fn plain_page() -> Response {
    let mut response = text("text/html; charset=utf-8", html());
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";
    set(&mut response, header::CONTENT_SECURITY_POLICY, policy);
    response
}

fn html() -> String {
    let rows: String = OPERATIONS
        .iter()
        .map(|operation| {
            let path = operation.path;
            let methods = methods(operation).collect::<Vec<_>>().join(", ");
            // An operation that takes no HEAD runs for long, or writes.
            let is_link = !path.contains('{') && methods == "GET, HEAD";
            let shown = if is_link { format!("<a href=\"{path}\">{path}</a>") } else { path.to_owned() };
            let (summary, _) = summary_and_description(operation);
            format!("<tr><td>{methods}<td>{shown}<td>{summary}\n")
        })
        .collect();
    format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>KeplerFS</title>\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <style>body{{font:16px/1.5 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 1rem}}\
         td{{padding:.2rem 1rem .2rem 0;vertical-align:top}}code{{white-space:pre-wrap}}</style>\n\
         <h1>KeplerFS {}</h1>\n\
         <p>This node of a KeplerFS cluster takes any read or write. Its browser UI was not built: run \
         <code>make ui</code>, which needs Node.js 20, and build the node again.</p>\n\
         <p><code>curl -T photo.jpg http://HOST/v1/files/photos/photo.jpg\ncurl -O http://HOST/v1/files/photos/photo.jpg</code></p>\n\
         <table>\n{rows}</table>\n</html>\n",
        kepler_build_info::VERSION
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Asset = Asset {
        path: "/_app/immutable/a.js",
        etag: "\"1\"",
        plain: b"plain",
        brotli: Some(b"br"),
        gzip: Some(b"gz"),
    };

    fn ask(pairs: &[(header::HeaderName, &'static str)]) -> Response {
        let headers = pairs.iter().map(|(n, v)| (n.clone(), header::HeaderValue::from_static(v))).collect();
        serve(&FILE, &headers)
    }

    #[test]
    fn a_browser_gets_the_form_that_it_takes() {
        for (accepted, encoding) in [
            ("gzip, deflate, br, zstd", Some("br")),
            ("gzip", Some("gzip")),
            ("br;q=0, gzip;q=0.5", Some("gzip")),
            ("BR", Some("br")),
            ("brotli", None),
            ("", None),
        ] {
            let response = ask(&[(header::ACCEPT_ENCODING, accepted)]);
            let given = response.headers().get(header::CONTENT_ENCODING).map(|v| v.to_str().unwrap());
            assert_eq!(given, encoding, "{accepted}");
            assert_eq!(response.headers()[header::VARY], "Accept-Encoding");
        }
    }

    #[test]
    fn hashed_files_are_kept_for_ever_and_the_page_is_asked_for_anew() {
        assert!(ask(&[]).headers()[header::CACHE_CONTROL].to_str().unwrap().contains("immutable"));
        let page = Asset { path: "/index.html", ..FILE };
        assert_eq!(serve(&page, &HeaderMap::new()).headers()[header::CACHE_CONTROL], "no-cache");
        assert_eq!(ask(&[(header::IF_NONE_MATCH, "\"0\", \"1\"")]).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(ask(&[(header::IF_NONE_MATCH, "W/\"1\"")]).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(ask(&[(header::IF_NONE_MATCH, "\"2\"")]).status(), StatusCode::OK);
    }

    #[test]
    fn the_policy_allows_scripts_only_from_the_files_of_the_ui() {
        let at = |host: &str| policy(&HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]), "");
        let policy = at("files.example");
        for bad in ["'unsafe-inline'", "'unsafe-eval'", "data:", "files.example"] {
            assert!(!policy.contains(bad), "{bad} in {policy}");
        }
        let (first, second) = policy.split_once(", ").unwrap();
        assert!(first.contains("script-src 'self';"), "{first}");
        assert_eq!(second, "script-src http://*:*/_app/ https://*:*/_app/");
        assert_eq!(at("[::1]:3001"), first);
    }

    #[test]
    fn the_page_of_a_share_link_connects_to_its_own_origin_only() {
        let is_confined = |path| policy(&HeaderMap::new(), path).contains("connect-src 'self';");
        for path in ["/share", "/share/", "/share/a"] {
            assert!(is_confined(path), "{path}");
        }
        for path in ["", "/access", "/files/share", "/sharing"] {
            assert!(!is_confined(path), "{path}");
        }
    }

    #[test]
    fn an_embedded_page_brings_everything_that_it_names() {
        let Some(page) = find("/index.html") else {
            // Built without the UI: then nothing of it is there, and the plain page stands in for it.
            return assert!(ASSETS.is_empty(), "files of the UI without its page");
        };
        let html = std::str::from_utf8(page.plain).unwrap();
        for name in html.split('"').filter(|part| part.starts_with("/_app/")) {
            assert!(find(name).is_some(), "{name}");
        }
        assert!(!html.contains("<script>"));
    }

    #[test]
    fn the_plain_page_lists_the_calls_and_how_to_build_the_ui() {
        let html = html();
        for part in ["/v1/files/{name}", "/v1/events", "make ui"] {
            assert!(html.contains(part), "{part}");
        }
        assert!(!html.contains("/_app/"));
    }
}
