//! Every route, S3 and WebDAV, aimed at one user's folder by callers who have no permission there.

use std::collections::BTreeSet;

use kepler_api::Durability;
use kepler_api::endpoint::OPERATIONS;
use kepler_http::routes::Resource;
use kepler_records::oidc::{Connection, ConnectionRecord, Provider, ProviderRecord};
use kepler_types::access::User;
use kepler_types::record::Singleton;
use serde_json::{Value, json};

use super::accounts::grants;
use super::applications::{ALLOW_ALL, browse};
use super::client::{Answer, Gateway};
use super::s3_client::{S3, values};
use super::users::{OWNER, id_of};

/// It is in the content of Anna's files, and in the names that no request mentions.
const SECRET: &str = "s3cr3t";

/// A request a line: its class, method, path, and headers or a body. `$WORD` stands for something of Anna's.
///
/// `sees` shows [`SECRET`] to the operator, and `does` is refused to all others. `open` may succeed.
const REQUESTS: &str = r#"
sees GET /v1/files
sees GET /v1/files?prefix=anna/&as_of=before
sees GET /v1/files/anna/a
sees GET /v1/files/anna/a?version=$VERSION
open GET /v1/files/ben/a?version=$VERSION
sees GET /v1/files/anna%2Fa
sees GET /v1/files/%61nna%2f%61
sees GET /v1/archive/anna%2F
does GET /v1/stat/anna%2Fa
does GET /v1/versions/anna%2Fa
does GET /v1/thumbnails/anna%2Fa
does GET /v1/sharing/anna%2F
does PUT /v1/files/anna%2Fa
does PATCH /v1/files/anna%2Fa?size=0
does DELETE /v1/files/anna%2Fa
does DELETE /v1/folders/anna%2F
does DELETE /v1/quotas/anna%2F
does PUT /v1/files/ben%252F..%252Fanna%252Fa
open GET /v1/files/ben%2F..%2Fanna%2Fa
open GET /v1/files/ben/%2e%2e%2fanna/a
open GET /v1/files/ben/..%252Fanna/a
open GET /v1/files/%2Fanna%2Fa
open GET /v1/archive/ben%2F..%2F
open PUT /v1/files/ben%2F..%2Fanna%2Fa
open DELETE /v1/files/ben/..%2Fanna%2Fa
open DELETE /v1/folders/ben%2F%2E%2E%2Fanna%2F
open GET /dav/ben/..%2Fanna%2Fa
open GET s3:/ben/..%2Fanna%2Fa
sees GET /v1/search?q=txt
sees GET /v1/recent-files
sees GET /v1/linked-names
sees GET /v1/ended-links
sees GET /v1/sizes?depth=3
sees GET /v1/changes?cursor=$CURSOR
sees GET /v1/changes?cursor=$CURSOR&prefix=anna/
sees GET /v1/archive/anna/
sees GET /v1/archive/
sees GET /v1/trash
sees GET /v1/trash?prefix=anna/&delimiter=/
sees GET /v1/files/anna/a?as_of=before
sees GET /v1/chunks/$CID
sees GET /ipfs/$CID?format=raw
does GET /ipfs/$CID
does GET /v1/cids/$CID
does GET /v1/cids/$CID?name=anna/a
sees GET /v1/uploads
sees GET /v1/uploads/$UPLOAD
sees GET /v1/snapshots?folder=anna/
sees GET /v1/history/usage?depth=3
sees GET /v1/keys
sees GET /v1/quotas
sees GET /v1/users
sees GET /v1/sharing
open GET /v1/sharing?protected=1
does GET /v1/sharing/anna/
does PATCH /v1/sharing/anna/ {"user": "ben", "role": "read"}
does PATCH /v1/sharing/ben/ {"user": "anna", "role": "owner"}
does POST /v1/signouts {"user": "anna"}
does POST /v1/signouts {"user": "ben", "forget_password": true}
open GET /v1/recent
open GET /v1/history?folder=anna/
open GET /v1/authors?ids=$DEVICE
open GET /
open GET /_app/a.js
open GET /healthz
open GET /readyz
open GET /readyz?writes=true
open GET /minio/health/cluster
open GET /v1/openapi.json
open GET /v1/me
open POST /v1/login-certificate
open GET /v1/login
open GET /v1/cluster
open GET /v1/cluster/redundancy
open GET /v1/address
open GET /v1/ring
open GET /v1/status
open GET /v1/health
open GET /v1/summary
open GET /v1/handover
does POST /v1/handover {"ticket": "a"}
does POST /v1/signins/redeem {"code": "$DEVICE.a"}
does POST /v1/unlock {"token": "$DEVICE.a", "password": "a"}
does POST /v1/sessions {"user": "anna", "password": "a new password", "code": "$DEVICE.a"}
does POST /v1/password {"current": "a guess", "new": "a new password"}
does POST /v1/sessions/second-factor {"session": {"user": "anna", "password": "a guess"}, "otp": "123456"}
open GET /v1/second-factors
open POST /v1/second-factor/seed
does POST /v1/second-factor/enable {"password": "a guess", "secret": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", "otp": "123456"}
does POST /v1/second-factor/disable {"password": "a guess", "otp": "123456"}
does DELETE /v1/second-factors/anna
does DELETE /v1/second-factors/ben
sees GET /v1/oidc
does PUT /v1/oidc {"issuer": "http://127.0.0.1:9", "client_id": "a", "client_secret": "a"}
does DELETE /v1/oidc
open GET /v1/oidc/offer
open POST /v1/oidc/sign-in
does POST /v1/oidc/session {"ticket": "00", "code": "a", "state": "a"}
open POST /v1/oidc/connect {"password": "a guess"}
does PUT /v1/oidc/connection {"ticket": "00", "code": "a", "state": "a"}
open DELETE /v1/oidc/connection
open GET /metrics
does HEAD /v1/files/anna/a
does GET /v1/stat/anna/a
does GET /v1/earlier/anna/a
does GET /v1/versions/anna/a
does GET /v1/fate/anna/a?version=$VERSION
does POST /v1/approvals {"versions": [{"name": "anna/a", "version": "$VERSION"}]}
sees POST /v1/approvals/find {"versions": [{"name": "anna/s3cr3t.txt", "version": "$VERSION"}]}
sees GET /v1/syncs
does GET /v1/locate/anna/a
does GET /v1/thumbnails/anna/a
sees POST /v1/links {"name": "anna/a"}
sees POST /v1/archives {"folder": "anna/"}
does POST /v1/files?prefix=anna/ Content-Type: multipart/form-data; boundary=b
does PUT /v1/files/anna/a
open POST /v1/pages [{"name": "anna/a", "size": 0}]
does PATCH /v1/files/anna/a?size=0
does DELETE /v1/files/anna/a
does POST /v1/copy {"from": "anna/a", "to": "ben/b"}
does POST /v1/copy {"from": "anna/a", "version": "$VERSION", "to": "ben/b"}
does POST /v1/copy {"cid": "$CID", "to": "ben/b"}
does POST /v1/move {"from": "anna/a", "to": "ben/b"}
does POST /v1/move {"from": "ben/a", "to": "anna/a"}
does POST /v1/compose {"to": "ben/b", "pieces": [{"from": "anna/a", "offset": 0, "length": 6}]}
does POST /v1/folders {"name": "anna/new/"}
does POST /v1/folders/move {"from": "anna/", "to": "ben/b/"}
does POST /v1/folders/copy {"from": "anna/", "to": "ben/b/"}
does DELETE /v1/folders/anna/
does POST /v1/uploads {"name": "anna/a"}
does PUT /v1/uploads/$UPLOAD/1
does POST /v1/uploads/$UPLOAD/complete {"parts": 1}
does DELETE /v1/uploads/$UPLOAD
does POST /v1/restore {"name": "anna/a", "version": "$VERSION", "to": "ben/b"}
does POST /v1/restore {"name": "anna/", "as_of": "before"}
does PUT /v1/history?folder=anna/ {"keep_secs": 0}
does DELETE /v1/history?folder=anna/
does POST /v1/snapshots {"folder": "anna/"}
does DELETE /v1/snapshots?folder=anna/&name=before
does POST /v1/purge {"name": "anna/", "scope": "trash"}
open POST /v1/purge {"name": "/", "scope": "history"}
does POST /v1/purge {"name": "anna/a", "version": "$VERSION"}
does POST /v1/purge {"name": "ben/"}
does POST /v1/password/confirm {"password": "a guess"}
does POST /v1/shares {"folder": "anna/", "names": ["a"]}
does POST /v1/shares {"folder": "/", "names": ["anna/a", "ben/a"]}
does GET /v1/shares/$LINK
does PATCH /v1/shares/$LINK {}
does POST /v1/keys {"grants": [{"right": "read", "on": "anna/"}]}
does POST /v1/keys {"kind": "link", "grants": [{"right": "read", "on": "anna/"}]}
does POST /v1/keys {"kind": "public", "grants": [{"right": "read", "on": "ben/"}]}
does DELETE /v1/keys/$DEVICE
does POST /v1/credentials {"access_key": "app", "secret_key": "12345678", "grants": [{"right": "read", "on": "ben/"}]}
does POST /v1/signins {"grants": [{"right": "read", "on": "/"}]}
does DELETE /v1/signins/$CODE
open GET /v1/setup
does POST /v1/setup-code
does PUT /v1/quotas/ben/ {"bytes": 1}
does DELETE /v1/quotas/anna/
does POST /v1/users {"name": "eve", "home": "anna/"}
does PATCH /v1/users/ben {"grants": [{"right": "admin", "on": "/"}]}
does DELETE /v1/users/anna
does POST /v1/welcomes {"user": "anna"}
does GET /v1/https
does PUT /v1/https {"name": "a.test", "directory": "https://127.0.0.1:9/"}
does POST /v1/https
does DELETE /v1/https
does PUT /v1/https/follow {"url": "http://127.0.0.1:9/", "nodes": ["node-a"]}
does DELETE /v1/https/follow
does GET /v1/tasks
does GET /v1/verify
does POST /v1/scrub {"action": "start"}
does POST /v1/repair {"action": "start"}
does GET /v1/disks
does POST /v1/disks {"action": "drain", "disk": "/a"}
does GET /v1/disks/node-a
does POST /v1/disks/node-a {"action": "drain", "disk": "/a"}
does POST /v1/cluster/leave
does POST /v1/cluster/forget/node-b
does DELETE /v1/cluster/forget/node-b
does POST /v1/cluster/lock-out {"stolen": ["node-b"]}
does GET /v1/cluster/release
does POST /v1/cluster/release?plan=a
does PUT /v1/cluster/redundancy {"redundancy": "copies"}
does POST /v1/invitations {}
does DELETE /v1/invitations
does GET /v1/key-reset
does POST /v1/key-reset {"generation": 7}
does GET /v1/backups
does POST /v1/backups {"name": "a", "target": "node-a:/a", "secrets": {"password": "a"}}
does POST /v1/backups/a {"task": "run"}
does PATCH /v1/backups/a {"keep_daily": 1}
does POST /v1/backup-cancel/a
does DELETE /v1/backups/a
does POST /v1/backup-restore {"target": "node-a:/a", "secrets": {"password": "a"}}
does POST /v1/backup-target {"target": "node-a:/a"}
does POST /v1/backup-check {"name": "a", "target": "node-a:/a"}
does POST /v1/backup-snapshots {"backup": "a"}
does POST /v1/backup-snapshots/folder {"from": {"backup": "a"}, "snapshot": "0"}
does POST /v1/backup-snapshots/restore {"from": {"backup": "a"}}
does GET /v1/alerts
does POST /v1/alerts {"url": "http://127.0.0.1:9/"}
does POST /v1/email-alerts {"to": "a@home.test", "server": "127.0.0.1:9"}
does POST /v1/alerts/a
does DELETE /v1/alerts/a
does PUT /v1/muted-keys/$DEVICE
does DELETE /v1/muted-keys/$DEVICE
open GET /v1/mass-deletions
open GET /v1/folder-moves
does DELETE /v1/records/$VERSION
sees GET /dav/anna/a
sees GET /dav/ben/../anna/a
sees PROPFIND /dav/anna/ Depth: 1
does PUT /dav/anna/a
does MKCOL /dav/anna/new/
does DELETE /dav/anna/
does COPY /dav/anna/a Destination: /dav/ben/b
does MOVE /dav/anna/ Destination: /dav/ben/b/
does MOVE /dav/ben/a Destination: /dav/anna/a
does PROPPATCH /dav/anna/a <propertyupdate xmlns="DAV:"><set><prop><a xmlns="b">c</a></prop></set></propertyupdate>
does LOCK /dav/anna/a <lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>
sees GET s3:/anna/a
sees GET s3:/anna//a
does GET s3:/anna?logging
does GET s3:/anna?policyStatus
sees GET s3:/anna?list-type=2
sees GET s3:/anna?versions
sees GET s3:/anna?uploads
open POST s3:/anna?delete <Delete><Object><Key>a</Key></Object></Delete>
sees GET s3:/anna/a?versionId=null
does HEAD s3:/anna/a
does DELETE s3:/anna/a?versionId=null
does GET s3:/anna/a?tagging
does GET s3:/anna/a?retention
does GET s3:/anna/a?attributes x-amz-object-attributes: ETag
does PUT s3:/anna/a?legal-hold <LegalHold><Status>ON</Status></LegalHold>
does PUT s3:/anna/a?retention <Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>
does PUT s3:/anna/a
does FORM s3:/anna/a
does PUT s3:/ben/b x-amz-copy-source: /anna/a
does POST s3:/anna/a?uploads
does DELETE s3:/anna/a
does DELETE s3:/anna/a?tagging
does DELETE s3:/anna?policy
does DELETE s3:/anna?lifecycle
does DELETE s3:/anna
does PUT s3:/anna?versioning <VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>
"#;

const FORM: &str =
    "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a\"\r\n\r\nx\r\n--b--\r\n";

fn rows(table: &str) -> impl Iterator<Item = [&str; 4]> {
    table.trim().lines().map(|line| {
        let mut words = line.splitn(4, ' ');
        [(); 4].map(|()| words.next().unwrap_or_default())
    })
}

async fn send(gateway: &Gateway, token: &str, [_, method, path, rest]: [&str; 4]) -> Answer {
    let header = rest.starts_with(char::is_alphabetic).then_some(rest);
    let body = header.map_or(rest, |header| if header.contains("form-data") { FORM } else { "" });
    let answer = match path.strip_prefix("s3:") {
        Some(path) if method == "FORM" => S3::with_token(gateway, token).post_form(path).await,
        Some(path) => {
            S3::with_token(gateway, token).send(&format!("{method} {path}"), header.as_slice(), body).await
        }
        None => gateway.by(token, &format!("{method} {path}\n{}", header.unwrap_or_default()), body).await,
    };
    // A ticket is judged by what it opens.
    match serde_json::from_slice::<Value>(&answer.body).unwrap_or_default()["url"].as_str() {
        Some(url) => gateway.get(url).await,
        None => answer,
    }
}

/// Connects Anna to a provider that nobody calls.
async fn connect_anna(gateway: &Gateway) {
    let records = &gateway.node.services.records;
    let issuer = "http://127.0.0.1:9".to_owned();
    let provider = Provider { id: 1, issuer, client_id: "kepler".to_owned(), sealed_secret: Vec::new() };
    records.put(&Singleton, &ProviderRecord(Some(provider)), Durability::Quorum).await.unwrap();
    let users = records.scan::<User>().await.unwrap().records;
    let anna =
        users.into_iter().map(|stored| stored.value).find(|user| user.name.as_str() == "anna").unwrap();
    let connection = Connection {
        provider: 1,
        subject: SECRET.to_owned(),
        name: None,
        epoch: 0,
        connected_at: anna.created_at,
    };
    records.put(&anna.id, &ConnectionRecord(Some(connection)), Durability::Quorum).await.unwrap();
}

/// Fills Anna's folder, and returns [`REQUESTS`] with her ids.
async fn move_in(gateway: &Gateway) -> String {
    let device = gateway.add_user("anna", grants(&["read"], &format!("{SECRET}/"))).await;
    connect_anna(gateway).await;
    let done = async |token: &str, request: &str, body: Value| {
        let answer = gateway.by(token, request, body.to_string()).await;
        assert!(answer.status < 300, "{request}: {}", answer.json());
        answer
    };
    done(OWNER, "PUT /v1/history", json!({ "keep_secs": 604_800 })).await;
    let feed = gateway.by(OWNER, "GET /v1/changes", "").await.json();
    let first = gateway.store("anna/a", SECRET).await;
    for name in ["anna/a", &format!("anna/{SECRET}.txt"), &format!("anna/{SECRET}/gone")] {
        gateway.store(name, SECRET).await;
    }
    for name in ["before", SECRET] {
        done(OWNER, "POST /v1/snapshots", json!({ "folder": "anna/", "name": name })).await;
    }
    for name in [format!("anna/{SECRET}/gone"), format!("anna/{SECRET}.txt")] {
        gateway.made_by(&device, "link", grants(&["read"], &name)).await;
    }
    gateway.by(&device, &format!("DELETE /v1/files/anna/{SECRET}/gone"), "").await;
    done(OWNER, &format!("PUT /v1/quotas/anna/{SECRET}/"), json!({ "bytes": 99 })).await;
    done(&device, "POST /v1/keys", json!({ "name": SECRET, "grants": [] })).await;
    let approved = json!({ "name": format!("anna/{SECRET}.txt"), "version": first["version"] });
    done(&device, "POST /v1/approvals", json!({ "versions": [approved] })).await;
    gateway.report_sync(&device, "a", &format!("stuck&reason={SECRET}")).await;
    let upload =
        done(&device, "POST /v1/uploads", json!({ "name": format!("anna/{SECRET}.bin") })).await.json();
    let code = done(&device, "POST /v1/signins", json!({})).await.json();
    let link = done(&device, "POST /v1/shares", json!({ "folder": "anna/", "names": ["a"] })).await.json();
    let ids = [
        ("$LINK", &link["id"]),
        ("$VERSION", &first["version"]),
        ("$CURSOR", &feed["cursor"]),
        ("$CID", &first["cid"]),
        ("$UPLOAD", &upload["id"]),
        ("$CODE", &code["id"]),
    ];
    ids.iter().fold(REQUESTS.replace("$DEVICE", id_of(&device)), |table, (word, id)| {
        table.replace(word, id.as_str().unwrap())
    })
}

/// All that the operator can list.
async fn everything(gateway: &Gateway) -> Vec<Value> {
    let mut lists = Vec::new();
    for list in [
        "files",
        "trash",
        "versions/anna/a",
        "snapshots",
        "uploads",
        "users",
        "https",
        "backups",
        "alerts",
        "oidc",
    ] {
        lists.push(gateway.by(OWNER, &format!("GET /v1/{list}"), "").await.json());
    }
    let keys = gateway.by(OWNER, "GET /v1/keys", "").await.json();
    lists.extend(keys["keys"].as_array().unwrap().iter().map(|key| key["id"].clone()));
    lists
}

#[test]
fn the_table_has_every_method_of_every_route() {
    let route = |path: &str| Resource::of(path.split('?').next()?).map(Resource::pattern);
    let tried: BTreeSet<_> = rows(REQUESTS).map(|[_, method, path, _]| (route(path), method)).collect();
    // The stream of events never ends, and has a test of its own.
    for operation in OPERATIONS.iter().filter(|operation| operation.id != "FollowEvents") {
        assert!(tried.contains(&(route(operation.path), operation.method.as_str())), "{}", operation.id);
    }
}

#[tokio::test]
async fn another_user_a_removed_user_and_a_link_see_and_change_nothing() {
    let gateway = Gateway::owned(&["ben/a"]).await;
    let table = move_in(&gateway).await;
    let ben = gateway.add_user("ben", json!([])).await;
    let removed = gateway.add_user("carl", grants(&["admin"], "/")).await;
    let callers = [
        ("an app", gateway.made_by(&ben, "key", json!([])).await),
        ("a link", gateway.made_by(&ben, "link", grants(&["read", "write"], "ben/")).await),
        ("a removed user's link", gateway.made_by(&removed, "link", grants(&["read"], "anna/")).await),
        ("a removed user", removed),
        ("another user", ben),
    ];
    assert_eq!(gateway.by(OWNER, "DELETE /v1/users/carl", "").await.status, 204);

    assert_isolated(&gateway, &table, &callers).await;
}

#[tokio::test]
async fn members_of_a_renamed_or_deleted_folder_see_and_change_nothing_in_the_next_one_of_its_name() {
    for ending in ["MOVE /dav/anna/\nDestination: /dav/renamed/", "DELETE /dav/anna/"] {
        let gateway = Gateway::owned(&["ben/a", "anna/a"]).await;
        let ben = gateway.add_user("ben", grants(&["read", "write", "share"], "anna/")).await;
        assert_eq!(S3::with_token(&gateway, &ben).post_form("/anna/a").await.status, 204);
        let callers = [
            ("an app", gateway.made_by(&ben, "key", grants(&["read", "write"], "anna/")).await),
            ("a link", gateway.made_by(&ben, "link", grants(&["read", "write"], "anna/")).await),
            ("a member", ben),
        ];
        assert!(gateway.by(OWNER, ending, "").await.status < 300, "{ending}");
        assert_isolated(&gateway, &move_in(&gateway).await, &callers).await;
    }
}

#[tokio::test]
async fn members_of_a_recreated_folder_see_nothing_of_the_earlier_one() {
    let gateway = Gateway::owned(&["ben/a"]).await;
    S3::with_token(&gateway, &format!("root.{OWNER}")).ok("PUT /anna", &[], "").await;
    S3::with_token(&gateway, &format!("root.{OWNER}")).set_versioning("anna", "Enabled").await;
    let table = move_in(&gateway).await;
    // A quota belongs to its name, and would apply to the new folder too.
    for ending in [&format!("DELETE /v1/quotas/anna/{SECRET}/"), "DELETE /dav/anna/"] {
        assert!(gateway.by(OWNER, ending, "").await.status < 300, "{ending}");
    }
    let ben = gateway.add_user("ben", grants(&["read", "write"], "anna/")).await;
    let app = gateway.made_by(&ben, "key", json!([])).await;
    // Such a request proves that its sender knew the name or the upload already.
    let tells = |row: &[&str; 4]| row[3].contains(SECRET) || row[2].starts_with("/v1/uploads/");
    let undelete = ["does", "POST", "/v1/restore", r#"{"name": "anna/"}"#];
    let mut faults = Vec::new();
    for row in std::iter::once(undelete).chain(rows(&table)).filter(|row| !tells(row)) {
        for token in [&ben, &app] {
            let answer = send(&gateway, token, row).await;
            let has_copied = row[1] != "GET" && shows(&gateway.by(token, "GET /v1/archive/", "").await);
            if shows(&answer) || has_copied {
                faults.push(row);
            }
        }
    }
    assert!(faults.is_empty(), "{faults:?}");
}

#[tokio::test]
async fn a_page_of_another_site_gains_nothing_from_cors_rules_or_a_signed_in_browser() {
    let gateway = Gateway::owned(&["ben/a", "v1/a", "dav/a"]).await;
    let table = move_in(&gateway).await;
    for bucket in ["anna", "ben", "v1", "dav"] {
        S3::with_token(&gateway, &format!("root.{OWNER}"))
            .ok(&format!("PUT /{bucket}?cors"), &[], ALLOW_ALL)
            .await;
    }
    let public = ["ben/", "v1/", "dav/"].map(|on| json!({ "right": "read", "on": on }));
    let chosen =
        json!({ "access_key": "app", "secret_key": "12345678", "grants": grants(&["admin"], "ben/") });
    for (request, body) in
        [("POST /v1/keys", json!({ "kind": "public", "grants": public })), ("POST /v1/credentials", chosen)]
    {
        assert_eq!(gateway.by(OWNER, request, body.to_string()).await.status, 200);
    }
    let app = S3::with_token(&gateway, "app.12345678");
    // What a browser adds by itself: the cookies of the host, and a password that it was given for WebDAV.
    let cookie = format!("Cookie: session={OWNER}; token={OWNER}");
    let password =
        format!("Authorization: Basic {}", base64_simd::STANDARD.encode_to_string(format!("root:{OWNER}")));
    let origin = "Origin: https://app.test";
    let before = everything(&gateway).await;
    for row @ [class, method, path, rest] in rows(&table) {
        let header = rest.starts_with(char::is_alphabetic).then_some(rest);
        let body = if header.is_some() { "" } else { rest };
        let target = path.trim_start_matches("s3:");
        let mut answers = Vec::new();
        let send = async |target: &str, added: &[&str]| {
            browse(&gateway, &format!("{method} {target}"), &[added, header.as_slice()].concat(), body).await
        };
        for added in [
            &[&*cookie][..],
            &[origin, &cookie],
            &[origin, &password],
            &["Sec-Fetch-Site: same-site", &password],
        ] {
            answers.push(send(target, added).await);
        }
        if method == "FORM" {
            answers.push(app.post_form_from(target, "https://app.test").await);
        } else if path.starts_with("s3:") {
            answers.push(send(&app.presigned(method, target), &[origin, &cookie]).await);
            let signed = app.signed(&format!("{method} {target}"), header.as_slice());
            answers.push(gateway.send(&format!("{signed}\r\n{origin}"), body).await);
        } else {
            let asks = format!("Access-Control-Request-Method: {method}");
            assert_eq!(
                browse(&gateway, &format!("OPTIONS {target}"), &[origin, &asks], "").await.status,
                403,
                "{row:?}"
            );
            // What looks like a signature must not carry a request past the check of its origin.
            let separator = if target.contains('?') { '&' } else { '?' };
            answers.push(send(&format!("{target}{separator}X-Amz-Signature=0"), &[origin, &password]).await);
        }
        for (way, answer) in answers.iter().enumerate() {
            assert!(
                !shows(answer) && (class != "does" || answer.status >= 400),
                "way {way}, {row:?}: {}",
                answer.status
            );
        }
    }
    assert_eq!(everything(&gateway).await, before);
}

fn shows(answer: &Answer) -> bool {
    String::from_utf8_lossy(&answer.body).contains(SECRET)
}

/// Sends every request of the table as each caller.
async fn assert_isolated(gateway: &Gateway, table: &str, callers: &[(&str, String)]) {
    let before = everything(gateway).await;
    let mut faults = Vec::new();
    for row in rows(table) {
        if row[0] == "sees" && !shows(&send(gateway, &format!("root.{OWNER}"), row).await) {
            faults.push(format!("{row:?} shows nothing to the operator either"));
        }
        for (who, token) in callers {
            let answer = send(gateway, token, row).await;
            // WebDAV answers 409 if the parent folder is not found, and 423 for any lock that it refuses.
            let is_refused = matches!(answer.status, 401 | 403 | 404)
                || matches!(answer.status, 409 | 423) && row[2].starts_with("/dav");
            if shows(&answer) || row[0] == "does" && !is_refused {
                faults.push(format!(
                    "{who}, {row:?}: {} {}",
                    answer.status,
                    String::from_utf8_lossy(&answer.body)
                ));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(everything(gateway).await, before);
}

#[tokio::test]
async fn a_part_is_copied_only_from_a_file_that_the_user_may_read() {
    let gateway = Gateway::owned(&["anna/a", "ben/a"]).await;
    let ben = S3::with_token(&gateway, &gateway.add_user("ben", json!([])).await);
    let upload = values(&ben.ok("POST /ben/b?uploads", &[], "").await, "UploadId").remove(0);
    let request = format!("PUT /ben/b?partNumber=1&uploadId={upload}");
    for (source, expected) in
        [("ben/a", 200..=200), ("anna/a", 403..=404), ("anna/a?versionId=null", 403..=404)]
    {
        let status = ben.send(&request, &[&format!("x-amz-copy-source: /{source}")], "").await.status;
        assert!(expected.contains(&status), "{source}: {status}");
    }
}

#[tokio::test]
async fn a_user_gets_only_their_own_events_and_only_until_their_permissions_change() {
    let gateway = Gateway::owned(&[]).await;
    let (ben, mut stream) =
        (gateway.add_user("ben", grants(&["read"], "family/")).await, gateway.connect().await);
    stream
        .request(&format!("GET /v1/events HTTP/1.1\r\nAuthorization: Bearer {ben}\r\nConnection: close"), "")
        .await;
    stream.until("retry").await;
    gateway.store(SECRET, "").await;
    gateway.store("family/a", "").await;
    assert!(!stream.until("family/a").await.contains(SECRET));
    gateway.by(OWNER, "PATCH /v1/users/ben", r#"{"grants": []}"#).await;
    stream.rest().await.unwrap();
}
