//! An S3 client uploads, copies and downloads coded objects, also while a node is down.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::shard::Scheme;
use kepler_tests::cluster::Node;
use kepler_tests::files::MIB;
use kepler_tests::signed::{self, Key};
use reqwest::{Method, RequestBuilder, Response, StatusCode};

use super::clients::{File, start};

/// The smallest first part that S3 allows.
const PART: usize = 5 * MIB;

/// The shards of the second part are large enough to be files.
const SIZE: usize = PART + 600_001;

/// The credentials of a cluster without a token.
fn root() -> Key {
    Key { id: "root".to_owned(), secret: "kepler".to_owned() }
}

fn request(node: &Node, method: Method, name: &str, query: &str) -> RequestBuilder {
    signed::request(node.client(), method, &node.url(), &format!("/{name}"), query, &root())
}

async fn send(request: RequestBuilder) -> Result<Response> {
    let response = request.send().await?;
    let (url, status) = (response.url().clone(), response.status());
    ensure!(status.is_success(), "{url}: {status} {}", response.text().await?);
    Ok(response)
}

/// The text of an element of the answer. A slow completion or copy reports its failure in the body of a 200.
async fn element(request: RequestBuilder, name: &str) -> Result<String> {
    let xml = send(request).await?.text().await?;
    let text = xml.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split_once('<'));
    Ok(text.with_context(|| format!("no {name} in {xml}"))?.0.to_owned())
}

/// Uploads a file in two parts, each through another node.
async fn upload(nodes: &[Node], file: &File) -> Result<()> {
    let id = element(request(&nodes[0], Method::POST, &file.name, "uploads="), "UploadId").await?;
    let (parts, mut listed) = ([file.bytes.slice(..PART), file.bytes.slice(PART..)], String::new());
    for ((part, node), number) in parts.into_iter().zip(nodes).zip(1..) {
        let query = format!("partNumber={number}&uploadId={id}");
        let stored = send(request(node, Method::PUT, &file.name, &query).body(part)).await?;
        let etag = stored.headers().get("etag").context("a part has no ETag")?.to_str()?;
        write!(listed, "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")?;
    }
    let complete = request(&nodes[0], Method::POST, &file.name, &format!("uploadId={id}"));
    let complete = complete.body(format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"));
    element(complete, "ETag").await.map(drop)
}

async fn copy(node: &Node, file: &File, name: &str) -> Result<File> {
    let (from, to) = (format!("/{}", file.name), format!("/{name}"));
    element(signed::copy(node.client(), &node.url(), &from, &to, &root()), "ETag").await?;
    Ok(File { name: name.to_owned(), bytes: file.bytes.clone() })
}

/// Downloads a file in three ranges, which meet inside shards. The second crosses from one part to the next.
async fn download(node: &Node, file: &File) -> Result<()> {
    for range in [0..PART - 70_000, PART - 70_000..PART + 9, PART + 9..SIZE] {
        let header = format!("bytes={}-{}", range.start, range.end - 1);
        let response = send(request(node, Method::GET, &file.name, "").header("Range", &header)).await?;
        ensure!(response.status() == StatusCode::PARTIAL_CONTENT, "{header}: {}", response.status());
        ensure!(response.bytes().await? == file.bytes[range], "{header} of {} differ", file.name);
    }
    Ok(())
}

#[tokio::test]
async fn coded_objects_are_uploaded_in_parts_copied_and_read_in_ranges() -> Result<()> {
    let scheme = Scheme::TwoPlusOne;
    let mut cluster = start(3, scheme).await?;
    send(request(&cluster.nodes[0], Method::PUT, "box", "")).await?;
    let before = File::new("box/before", 1, SIZE);
    upload(&cluster.nodes, &before).await?;
    before.until_coded(&cluster, scheme).await?;
    let copied = copy(&cluster.nodes[1], &before, "box/copy").await?;
    download(&cluster.nodes[2], &copied).await?;

    cluster.nodes[2].kill();
    let copied = copy(&cluster.nodes[0], &copied, "box/second-copy").await?;
    download(&cluster.nodes[1], &copied).await?;
    let during = File::new("box/during", 2, SIZE);
    upload(&cluster.nodes, &during).await?;
    download(&cluster.nodes[1], &during).await
}
