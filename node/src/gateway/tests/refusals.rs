//! What a refusal tells its caller, in each interface.

use serde_json::json;

use super::accounts::grants;
use super::client::Gateway;
use super::s3_client::{S3, text, values};
use super::users::OWNER;

#[tokio::test]
async fn a_refusal_names_the_person_and_their_folders_but_not_to_a_guest() {
    let gateway = Gateway::owned(&["films/a"]).await;
    let anna = gateway.add_user("anna", grants(&["read"], "films/")).await;
    let detail =
        async |token: &str| gateway.by(token, "PUT /v1/files/films/b", "").await.json()["detail"].take();
    let expected = "anna may not write films/b; anna may write anna/, and read films/";
    assert_eq!(detail(&anna).await, expected);
    let s3 = S3::with_token(&gateway, &anna);
    assert_eq!(values(&s3.send("PUT /films/b", &[], "").await, "Message"), [expected]);
    for request in ["PUT /dav/films/b", "MKCOL /dav/films/b/", "MOVE /dav/films/a\nDestination: /dav/anna/a"]
    {
        let refused = gateway.by(&anna, request, "").await;
        assert_eq!(refused.status, 403, "{request}");
        assert!(text(&refused).ends_with("; anna may write anna/, and read films/\n"), "{request}");
    }

    let app = gateway.made_by(&anna, "key", grants(&["read"], "films/")).await;
    assert_eq!(detail(&app).await, "anna's key may not write films/b; anna's key may read films/");

    let for_guests = "this link may not write films/b";
    assert_eq!(detail(&gateway.made_by(&anna, "link", grants(&["read"], "anna/")).await).await, for_guests);
    assert_eq!(values(&gateway.put(&s3.presigned("PUT", "/films/b"), "").await, "Message"), [for_guests]);
    assert_eq!(values(&s3.post_form("/films/b").await, "Message"), [for_guests]);
}

#[tokio::test]
async fn webdav_says_which_quota_is_full_in_the_unit_that_was_typed() {
    let gateway = Gateway::owned(&["q/a"]).await;
    gateway.by(OWNER, "PUT /v1/quotas/q/", json!({ "bytes": 2000 }).to_string()).await;
    let refused = gateway.by(OWNER, "PUT /dav/q/b", [0; 2001]).await;
    assert_eq!((refused.status, text(&refused)), (507, "the quota of q/ is 2.0 kB, of which 3 B are used\n"));
}
