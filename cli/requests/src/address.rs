//! Node addresses as people paste them from a browser.

use kepler_protocol::invitation::is_private_host;
use kepler_protocol::typed;

/// First path segments of a node's own pages and endpoints.
const OWN_PATHS: [&str; 18] = [
    "access",
    "account",
    "activity",
    "cluster",
    "connect",
    "dav",
    "file",
    "files",
    "healthz",
    "index.html",
    "metrics",
    "links",
    "nodes",
    "people",
    "readyz",
    "settings",
    "share",
    "v1",
];

/// Cleans a list of URLs: no quotes, blanks, query, fragment or final slash, the scheme in lower case, commas between them.
/// What is not a URL is kept, for the client to name in its error.
pub fn clean(text: &str) -> String {
    let mut urls = Vec::new();
    let mut has_path = false;
    for word in typed::entries(text).into_iter().flat_map(str::split_whitespace).map(typed::value) {
        match word.trim_matches(['<', '>']).split_once("://") {
            Some((scheme, rest)) => {
                has_path = rest.trim_end_matches('/').contains(['/', '?', '#']);
                let rest = rest.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
                urls.push(format!("{}://{rest}", scheme.to_ascii_lowercase()));
            }
            // The rest of a file name that has a comma or a space in it.
            None if has_path && !word.contains(':') => {}
            None => urls.push(word.to_owned()),
        }
    }
    urls.join(",")
}

/// The cleaned `urls` without the page that they were copied from; `None` if none of them names one. Other paths are kept:
/// they are the prefix of a reverse proxy.
pub fn without_pages(urls: &str) -> Option<String> {
    let cut = |url: &str| {
        let segments = url.split('/').enumerate();
        let kept = segments.take_while(|(at, segment)| *at < 3 || !OWN_PATHS.contains(segment));
        kept.map(|(_, segment)| segment).collect::<Vec<_>>().join("/")
    };
    Some(urls.split(',').map(cut).collect::<Vec<_>>().join(",")).filter(|roots| roots != urls)
}

/// Whether a URL works only in a home network.
pub fn is_private(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(is_private_host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_url_becomes_the_address_of_its_node() {
        for (pasted, meant) in [
            ("\"http://nas:3000/\"\r", "http://nas:3000"),
            ("HTTP://nas:3000/?x=1#top", "http://nas:3000"),
            ("<https://nas/cluster>", "https://nas"),
            ("http://[::1]:3000/files/a, b/?sort=size", "http://[::1]:3000"),
            ("http://files/dav/", "http://files"),
            ("https://host/kepler/v1/health", "https://host/kepler"),
            ("http://a:1 http://b:2/share#id.secret,", "http://a:1,http://b:2"),
            ("http://a:1/files,b:2", "http://a:1,b:2"),
        ] {
            let cleaned = clean(pasted);
            assert_eq!(without_pages(&cleaned).unwrap_or(cleaned), meant, "{pasted}");
        }
        assert_eq!(without_pages("https://host/kepler"), None);
    }
}
