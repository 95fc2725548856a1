//! WebDAV as RFC 4918 defines it and as clients send it: depths, properties, ETags, destinations and origins.

use kepler_http::Config;
use xmltree::{Element, XMLNode};

use super::client::{Answer, Gateway, p};
use super::dav::{LOCK, ask, text, update};
use super::users::OWNER;

/// A gateway with the files `d/a.txt` and `d/e/b`.
async fn with_tree() -> Gateway {
    let gateway = Gateway::start(Config::default()).await;
    gateway.put("/v1/files/d/a.txt", "four").await;
    gateway.put("/v1/files/d/e/b", "b").await;
    gateway
}

fn children(element: &Element) -> impl Iterator<Item = &Element> {
    element.children.iter().filter_map(XMLNode::as_element)
}

fn child_text(element: &Element, name: &str) -> String {
    element.get_child(name).unwrap().get_text().unwrap_or_default().into_owned()
}

fn multistatus(answer: &Answer) -> Element {
    assert_eq!(answer.status, 207, "{answer:?}");
    Element::parse(&answer.body[..]).unwrap()
}

fn hrefs(answer: &Answer) -> Vec<String> {
    children(&multistatus(answer)).map(|response| child_text(response, "href")).collect()
}

/// The properties of one resource, each as `STATUS NAMESPACE|NAME=TEXT`.
async fn properties(gateway: &Gateway, path: &str, selection: &str) -> Vec<String> {
    let body = format!("<propfind xmlns='DAV:'>{selection}</propfind>");
    let root = multistatus(&ask(gateway, &format!("PROPFIND {path}"), &["Depth: 0"], body).await);
    let mut rows = Vec::new();
    for propstat in children(root.get_child("response").unwrap()).filter(|child| child.name == "propstat") {
        let status = child_text(propstat, "status");
        let status = status.split(' ').nth(1).unwrap();
        for property in children(propstat.get_child("prop").unwrap()) {
            let namespace = property.namespace.as_deref().unwrap_or_default();
            let value = property.get_text().unwrap_or_default();
            rows.push(format!("{status} {namespace}|{}={value}", property.name));
        }
    }
    rows
}

#[tokio::test]
async fn a_listing_has_the_depth_that_was_asked_for_or_is_refused() {
    let gateway = with_tree().await;
    let one_level = ["/dav/d/", "/dav/d/a.txt", "/dav/d/e/"];
    for (depth, listed) in [
        (&[][..], &one_level[..]),
        (&["Depth: 0"], &one_level[..1]),
        (&["Depth: 1"], &one_level[..]),
        (&["Depth: 1,noroot"], &one_level[1..]),
    ] {
        let answer = ask(&gateway, "PROPFIND /dav/d", depth, "").await;
        assert_eq!(hrefs(&answer), listed, "{depth:?}");
        assert_eq!(answer.header("content-location"), Some("/dav/d/"));
    }
    for depth in [&[][..], &["Depth: 1"], &["Depth: infinity"]] {
        assert_eq!(hrefs(&ask(&gateway, "PROPFIND /dav/d/a.txt", depth, "").await), ["/dav/d/a.txt"]);
        assert_eq!(ask(&gateway, "PROPFIND /dav/missing/", depth, "").await.status, 404);
    }
    for depth in ["Depth: infinity", "Depth: Infinity"] {
        let refused = ask(&gateway, "PROPFIND /dav/d/", &[depth], "").await;
        assert!(refused.status == 403 && text(&refused).contains("propfind-finite-depth"), "{refused:?}");
    }
    assert_eq!(ask(&gateway, "PROPFIND /dav/d/", &["Depth: 2"], "").await.status, 400);
}

#[tokio::test]
async fn a_folder_refuses_a_depth_that_the_method_lacks_and_a_file_ignores_it() {
    let gateway = with_tree().await;
    for (request, depth, destination, status) in [
        ("DELETE /dav/d/", "0", "", 400),
        ("DELETE /dav/d/", "2", "", 400),
        ("MOVE /dav/d/", "0", "x/", 400),
        ("COPY /dav/d/", "1", "x/", 400),
        ("COPY /dav/d/", "0", "empty/", 201),
        ("COPY /dav/d/a.txt", "1", "copy", 201),
        ("MOVE /dav/copy", "0", "moved", 201),
        ("DELETE /dav/moved", "1", "", 204),
    ] {
        let headers = [&*format!("Depth: {depth}"), &format!("Destination: /dav/{destination}")];
        assert_eq!(ask(&gateway, request, &headers, "").await.status, status, "{request} {depth}");
    }
    assert_eq!(ask(&gateway, "LOCK /dav/d/", &["Depth: 2"], LOCK).await.status, 400);
    assert_eq!(gateway.node.names().await, ["d/a.txt", "d/e/b", "empty/"]);
}

#[tokio::test]
async fn each_named_property_is_answered_once_and_no_other() {
    let gateway = with_tree().await;
    let set = update("<colour xmlns='urn:x'>red</colour><D:displayname>A</D:displayname>");
    ask(&gateway, "PROPPATCH /dav/d/a.txt", &[], set).await;
    let named = "<prop><odd xmlns='urn:y'/><getcontentlength/><colour xmlns='urn:x'/><bare xmlns=''/></prop>";
    assert_eq!(
        properties(&gateway, "/dav/d/a.txt", named).await,
        ["200 DAV:|getcontentlength=4", "200 urn:x|colour=red", "404 urn:y|odd=", "404 |bare="]
    );
    assert_eq!(properties(&gateway, "/dav/d/", "<prop><getetag/></prop>").await, ["404 DAV:|getetag="]);

    let all = properties(&gateway, "/dav/d/a.txt", "<allprop/><include><odd/></include>").await;
    for row in ["200 DAV:|getcontenttype=text/plain", "200 DAV:|displayname=A", "404 DAV:|odd="] {
        assert_eq!(all.iter().filter(|found| *found == row).count(), 1, "{row}: {all:?}");
    }
    let names = properties(&gateway, "/dav/d/a.txt", "<propname/>").await;
    assert!(names.contains(&"200 urn:x|colour=".to_owned()), "{names:?}");
    assert!(names.iter().all(|row| row.ends_with('=')), "{names:?}");

    let name = "<prop><displayname/></prop>";
    let removal = format!("<propertyupdate xmlns='DAV:'><remove>{name}</remove></propertyupdate>");
    let removed = ask(&gateway, "PROPPATCH /dav/d/a.txt", &[], removal).await;
    assert!(text(&removed).contains("<D:displayname"), "{}", text(&removed));
    assert_eq!(properties(&gateway, "/dav/d/a.txt", name).await, ["404 DAV:|displayname="]);
}

#[tokio::test]
async fn the_etag_and_the_lock_of_a_listing_work_in_conditions() {
    let gateway = with_tree().await;
    let etag = gateway.get("/dav/d/a.txt").await.header("etag").unwrap().to_owned();
    let listed = properties(&gateway, "/dav/d/a.txt", "<prop><getetag/></prop>").await;
    assert_eq!(listed, [format!("200 DAV:|getetag={etag}")]);

    let locked = ask(&gateway, "LOCK /dav/d/a.txt", &[], LOCK).await;
    let token = locked.header("lock-token").unwrap();
    let listing = ask(&gateway, "PROPFIND /dav/d/", &[], "").await;
    assert_eq!(text(&listing).matches(token.trim_matches(['<', '>'])).count(), 1);
    // The resource is named by its path, and Joplin adds a malformed tag to defeat caches.
    let conditions = [&*format!("If: </dav/d/a.txt> ({token} [{etag}])"), "If-None-Match: JoplinIgnore-1"];
    assert_eq!(ask(&gateway, "PUT /dav/d/a.txt", &conditions, "new").await.status, 204);
    assert_eq!(ask(&gateway, "PUT /dav/d/a.txt", &conditions, "stale").await.status, 412);
}

#[tokio::test]
async fn a_folder_answers_reads_and_names_its_methods() {
    let gateway = with_tree().await;
    for request in ["HEAD /dav", "HEAD /dav/d", "HEAD /dav/d/", "GET /dav/d/"] {
        assert_eq!(ask(&gateway, request, &[], "").await.status, 200, "{request}");
    }
    assert_eq!(ask(&gateway, "HEAD /dav/missing/", &[], "").await.status, 404);
    let options = ask(&gateway, "OPTIONS /dav/d/", &[], "").await;
    assert!(
        ["HEAD", "PUT", "PROPPATCH"].iter().all(|method| options.header("allow").unwrap().contains(method))
    );
    let again = ask(&gateway, "MKCOL /dav/d/", &[], "").await;
    assert!(again.status == 405 && !again.header("allow").unwrap().contains("MKCOL"), "{again:?}");
}

#[tokio::test]
async fn a_destination_need_not_be_escaped_but_is_never_cut_short() {
    let gateway = with_tree().await;
    for (destination, status) in [
        ("http://localhost/dav/a b", 201),
        ("https://user@LOCALHOST:443/dav/grün {1} <2>", 201),
        ("/dav/100% c%2Bd+e", 201),
        ("/dav/d/e/b#1", 400),
        ("/dav/d/e/b?.txt", 400),
    ] {
        let answer = ask(&gateway, "COPY /dav/d/a.txt", &[&format!("Destination: {destination}")], "").await;
        assert_eq!(answer.status, status, "{destination}");
    }
    assert_eq!(gateway.put("/dav/süß", "").await.status, 201);
    assert_eq!(gateway.node.names().await, ["100% c+d+e", "a b", "d/a.txt", "d/e/b", "grün {1} <2>", "süß"]);
}

#[tokio::test]
async fn a_browser_extension_may_sign_in_to_the_drive_and_a_web_page_may_not() {
    let gateway = Gateway::owned(&["a"]).await;
    let basic = |password: &str| {
        format!("Authorization: Basic {}", base64_simd::STANDARD.encode_to_string(format!("root:{password}")))
    };
    let password = basic(OWNER);
    for scheme in ["chrome-extension", "moz-extension", "safari-web-extension"] {
        let origin = format!("Origin: {scheme}://abc");
        assert_eq!(ask(&gateway, "PUT /dav/a", &[&origin, &password], "new").await.status, 204, "{scheme}");
    }
    let extension = "Origin: chrome-extension://abc";
    assert_eq!(ask(&gateway, "PUT /dav/a", &[extension, &basic("wrong")], "").await.status, 401);
    for (request, headers) in [
        ("PUT /dav/a", &[extension][..]),
        ("PUT /v1/files/a", &[extension, &password]),
        // An extension that has no permission for this host.
        ("GET /dav/a", &[extension, &password, "Sec-Fetch-Site: cross-site"]),
        // A browser adds a password that it remembers.
        ("PUT /dav/a", &["Origin: https://page.test", &password]),
        ("PUT /dav/a", &["Origin: null", &password]),
    ] {
        let answer = ask(&gateway, request, headers, "").await;
        assert_eq!(answer.problem(), p(403, "foreign-origin"), "{request} {headers:?}");
    }
}
