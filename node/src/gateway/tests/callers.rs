//! What each caller may do, whichever gateway they come through.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use kepler_api::{Durability, NewUpload};
use kepler_catalog::command::Precondition;
use kepler_records::folder::{FolderWork, OverwritePolicy};
use kepler_records::rename::Rename;
use kepler_service::*;
use kepler_types::access::{Caller, CallerId, Grant, Right};
use kepler_types::attributes::Attributes;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use tokio_util::sync::CancellationToken;

use super::node::TestNode;

const QUORUM: Durability = Durability::Quorum;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn request(to: &str, piece: ContentPiece) -> WriteRequest {
    let description = Some(Description::default());
    WriteRequest {
        name: name(to),
        pieces: vec![piece],
        description,
        precondition: Precondition::None,
        durability: QUORUM,
        sums: None,
    }
}

fn bytes() -> ContentPiece {
    ContentPiece::Bytes(Box::pin(stream::iter([Ok(Bytes::from_static(b"x"))])))
}

async fn node_with(files: &[&str]) -> TestNode {
    let node = TestNode::ready().await;
    for file in files {
        node.root.write(request(file, bytes())).await.unwrap();
    }
    node
}

/// What goes through, of one call each, in the order of [`CALLS`].
async fn allowed(caller: Caller, granted: CancellationToken) -> String {
    let node = node_with(&["photos/a", "inbox/a", "b"]).await;
    let services = GuardedServices::new(node.services.clone(), caller, granted);
    let stored = |from: &str| ContentPiece::Whole(Source::Name(name(from), None));
    let listed = |prefix: &str| ListQuery { prefix: prefix.into(), delimiter: None, after: None, limit: 10 };
    let (photo, letter, other) = (name("photos/a"), name("inbox/a"), name("b"));
    let nowhere = ChunkId::of(Codec::Raw, b"x");
    let (content_type, attributes) = (None, Attributes::default());
    let new = NewUpload { name: name("inbox/u"), content_type, attributes, size: None };
    let copies = async |from: &str, to: &str| match services
        .change_folder(
            FolderWork::Copy { from: name(from), to: name(to), existing: OverwritePolicy::Keep },
            None,
            None,
        )
        .await
    {
        Ok(lines) => lines.count().await > 0,
        Err(_) => false,
    };
    let none = Precondition::None;
    let done = [
        services.open(&photo, None).await.is_ok(),
        services.open(&other, None).await.is_ok(),
        services.stat(&photo).await.is_ok(),
        services.list(listed("")).await.unwrap().0.files.iter().any(|file| file.head.name == photo),
        services.list(listed("")).await.unwrap().0.files.iter().any(|file| file.head.name == other),
        services.chunk(nowhere).await.is_ok(),
        services.write(request("inbox/b", bytes())).await.is_ok(),
        services.write(request("c", bytes())).await.is_ok(),
        services.write(request("inbox/c", stored("photos/a"))).await.is_ok(),
        services.write(request("inbox/d", stored("b"))).await.is_ok(),
        copies("photos/", "inbox/p/").await,
        copies("inbox/", "photos/").await,
        services.begin_upload(new).await.is_ok(),
        services.rename(Rename::new(photo.clone(), name("inbox/e"))).await.is_ok(),
        services.delete(&letter, None, none, QUORUM).await.is_ok(),
        services.delete(&photo, None, none, QUORUM).await.is_ok(),
        async { services.operator().await?.forget(BTreeSet::new(), false).await }.await.is_ok(),
    ];
    done.iter().map(|done| if *done { 'x' } else { '.' }).collect()
}

/// read: a photo, another file, of a photo; list: photos, others; a chunk. write: the inbox, elsewhere, there from a photo, from another
/// file; copy a folder: photos to the inbox, the other way; an upload; move: a photo away; delete: in the inbox, a photo; operate
const CALLS: usize = 17;

#[tokio::test]
async fn a_caller_does_what_was_granted_and_nothing_else() {
    let grant = |right, on: &str| Grant { right, on: on.to_owned() };
    let phone = vec![grant(Right::Read, "photos/"), grant(Right::Write, "inbox/")];
    let by_key = |grants| Caller { id: CallerId::Anyone, grants, knows_cluster: true };
    for (who, caller, expected) in [
        ("root", Caller::root(), "xxxxxxxxxxxxxxx.x"),
        ("reader", by_key(vec![grant(Right::Read, "")]), "xxxxxx..........."),
        ("writer", by_key(vec![grant(Right::Write, "")]), "......xx....x.xx."),
        ("friend", by_key(vec![grant(Right::Add, "inbox/")]), "......x.....x...."),
        ("phone", by_key(phone), "x.xx..x.x.x.x.x.."),
        ("nobody", by_key(vec![]), "................."),
    ] {
        assert_eq!(expected.len(), CALLS);
        assert_eq!(allowed(caller, CancellationToken::new()).await, expected, "{who}");
    }
}

#[tokio::test]
async fn what_began_with_a_token_that_was_replaced_meanwhile_changes_nothing() {
    let replaced = CancellationToken::new();
    replaced.cancel();
    assert_eq!(allowed(Caller::root(), replaced).await, "xxxxxx...........");
}

/// What a caller is shown, a page of `limit` after another.
async fn listed(
    node: &TestNode,
    grants: &[&str],
    prefix: &str,
    delimiter: Option<&str>,
    limit: usize,
) -> Vec<String> {
    let mut caller = Caller::new(CallerId::Anyone, Right::Write, "");
    caller.grants.extend(grants.iter().map(|on| Grant { right: Right::Read, on: (*on).to_owned() }));
    let services = GuardedServices::new(node.services.clone(), caller, CancellationToken::new());
    let (mut seen, mut after) = (Vec::new(), None);
    loop {
        let delimiter = delimiter.map(str::to_owned);
        let query = ListQuery { prefix: prefix.to_owned(), delimiter, after, limit };
        let (page, _) = services.list(query).await.unwrap();
        let mut entries: Vec<String> = page.files.iter().map(|file| file.head.name.to_string()).collect();
        entries.extend(page.prefixes);
        entries.sort();
        assert!(entries.len() <= limit);
        seen.extend(entries);
        after = page.next;
        if after.is_none() {
            return seen;
        }
        assert_eq!(after.as_ref(), seen.last(), "a page ends with what they may see");
    }
}

#[tokio::test]
async fn a_listing_tells_of_nothing_that_its_reader_may_not_see() {
    let node = node_with(&["a/1", "a/2", "a/x/1", "a/x/2", "b", "c/1", "c/2", "d/e/f", "d/g", "z"]).await;
    let grants = ["a/x/", "b", "c/", "d/e/", "nothing/", "missing"];
    for limit in [1, 2, 3, 100] {
        let list = async |prefix, delimiter| listed(&node, &grants, prefix, delimiter, limit).await;
        assert_eq!(list("", None).await, ["a/x/1", "a/x/2", "b", "c/1", "c/2", "d/e/f"], "{limit}");
        assert_eq!(list("", Some("/")).await, ["a/", "b", "c/", "d/"], "{limit}");
        assert_eq!(list("a/", Some("/")).await, ["a/x/"], "{limit}");
        assert_eq!(list("a/x/", Some("/")).await, ["a/x/1", "a/x/2"], "{limit}");
        assert_eq!(list("d", None).await, ["d/e/f"], "{limit}");
        assert_eq!(list("z", None).await, [""; 0], "{limit}");
    }
}

#[tokio::test]
async fn a_quota_is_set_by_who_may_do_everything_with_a_folder_and_seen_by_who_reads_it() {
    let node = node_with(&["photos/a"]).await;
    let as_caller = |right, on: &str| {
        GuardedServices::new(
            node.services.clone(),
            Caller::new(CallerId::Anyone, right, on),
            CancellationToken::new(),
        )
    };
    for (right, on, may) in [
        (Right::Admin, "photos/", true),
        (Right::Admin, "", true),
        (Right::Admin, "photos/may/", false),
        (Right::Write, "", false),
        (Right::Read, "", false),
    ] {
        let set = as_caller(right, on).set_quota(name("photos/"), Some(kepler_api::NewQuota::new(1))).await;
        assert_eq!(set.is_ok(), may, "{right:?} {on}");
    }
    for (right, on, sees) in [
        (Right::Read, "photos/", true),
        (Right::Write, "photos/", false),
        (Right::Read, "photos/may/", false),
    ] {
        let caller = as_caller(right, on);
        assert_eq!(caller.quotas().await.unwrap().len(), usize::from(sees), "{right:?} {on}");
        if right == Right::Write {
            let refused = caller.write(request("photos/b", bytes())).await;
            assert!(matches!(refused, Err(WriteError::OverQuota(None))), "{refused:?}");
        }
    }
}

#[tokio::test]
async fn only_an_admin_changes_the_redundancy_or_releases_chunks() {
    let node = node_with(&[]).await;
    let grants = [Right::Read, Right::Write].map(|right| Grant { right, on: String::new() }).to_vec();
    let caller = Caller { id: CallerId::Anyone, grants, knows_cluster: true };
    let user = GuardedServices::new(node.services.clone(), caller, CancellationToken::new());
    let copies = kepler_types::shard::Redundancy::Copies;
    assert!(user.redundancy(&Default::default()).await.is_ok());
    let plan = kepler_api::endpoint::GetRedundancy { copies: Some(2), ..Default::default() };
    assert!(matches!(user.redundancy(&plan).await, Err(OperatorError::Denied(_))));
    assert!(matches!(user.operator().await, Err(OperatorError::Denied(_))));
    let operator = node.root.operator().await.unwrap();
    assert!(operator.recode(copies, Default::default()).await.is_ok());
    assert!(operator.release("").await.is_ok());
}
