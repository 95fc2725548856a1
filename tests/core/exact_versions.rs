//! Fetching exactly one version: a file by its CID, and a folder as it was.

use anyhow::{Result, ensure};
use kepler_tests::cluster::Cluster;
use kepler_tests::command::{text, user};

/// Runs a script on one node with small chunks. `fails CODE TEXT COMMAND…` expects that exit code and message.
async fn run(script: &str) -> Result<()> {
    let cluster = Cluster::start_with(1, &[("CHUNK_SIZE_MB", "1")]).await?;
    let folder = tempfile::tempdir()?;
    let prelude = r#"set -x; export XDG_STATE_HOME=$PWD/state
        fails() { code=0; "${@:3}" 2>said || code=$?; test $code = "$1"; grep -q -- "$2" said; }"#;
    let out = user(&cluster.nodes[0], folder.path()).sh(&format!("{prelude}\n{script}"))?;
    ensure!(out.status.success(), "{}", text(&out.stderr));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cid_fetches_its_content_after_the_file_was_replaced() -> Result<()> {
    run(r#"head -c 1500K /dev/urandom >old; echo new >new
        cid=$(kepler cid old --chunk-size 1 --json --url http://127.0.0.1:1 | jq -r .cid)
        fails 3 'no file with the CID' kepler get "$cid"
        test "$(kepler put old d/a --json | jq -r .cid)" = "$cid"
        kepler put new d/a
        kepler put new d/b
        kepler get "$cid"
        cmp old "$cid"
        kepler cat "$cid" | cmp old
        kepler get d/a - --cid "$cid" | cmp old
        fails 1 'd/b has the CID' kepler get d/b - --cid "$cid"
        fails 1 'd/a has the CID' kepler get d/a - --cid "$cid" --at now
        kepler rm d/a
        kepler get d/a - --cid "$cid" | cmp old

        kepler put new "kepler:$cid"
        kepler get "$cid" - 2>said | cmp new
        grep -q 'another CID' said
        kepler get "ipfs://$cid" - | cmp old
        kepler cat "/ipfs/$cid/" | cmp old"#)
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn sync_fetches_a_folder_as_it_was_and_deletes_only_by_complete_history() -> Result<()> {
    // The versions of `same` have one size and one time.
    run(r#"mkdir d
        for state in one two new; do
          rm -f d/*; echo $state >d/same; touch -d 2020-01-01 d/same; touch d/$state; ln -s $state d/link
          kepler sync --delete --force d kepler:d
          kepler snapshot create d $state
          cp -a d $state
        done
        for state in new one two one; do
          kepler sync --delete --at $state kepler:d copy
          diff -r --no-dereference $state copy
        done
        kepler sync --delete kepler:d copy
        diff -r --no-dereference new copy
        fails 2 'only downloads' kepler sync --at one d kepler:d

        touch copy/extra
        then=$(date -u +%FT%T.%3NZ)
        kepler history d/scratch --keep 0
        fails 1 'history is incomplete for d/scratch/' kepler sync --delete --force --at "$then" kepler:d copy
        test -e copy/extra
        kepler sync --delete --at "$then" kepler:d copy --exclude scratch/
        test ! -e copy/extra

        for text in 1 22 333; do echo $text | kepler put - p/f; date -u +%FT%T.%3NZ >after-$text; done
        kepler rm --purge --force p/f --version "$(kepler log p/f --json | jq -r 'select(.size == 3).version')"
        fails 1 'history is incomplete for p/f' kepler sync --delete --force --at "$(cat after-22)" kepler:p copy
        diff -r --no-dereference new copy"#)
    .await
}
