//! What people do in a browser: a folder of photos, a search, and a folder as a ZIP file.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use image::codecs::jpeg::JpegEncoder;
use image::{Rgb, RgbImage};
use kepler_protocol::api::{Listing, NodeStatus};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use serde_json::{Value, json};

use crate::meter::peak_mib;
use crate::{CLIENTS, put_large, rate};

/// The photos of the folder, and how many of them differ. The others are copies.
const PHOTOS: usize = 10_000;
const DISTINCT_PHOTOS: usize = 240;

/// The thumbnails of a first screen, and the connections that a browser opens for them.
const SCREEN: usize = 40;
const CONNECTIONS: usize = 6;

/// The names of each folder that is searched.
const FOLDER: usize = 1_000;

/// Prints a table. The search covers `names` names, and the archive has ten files of `large_mib`.
pub async fn measure(names: usize, large_mib: usize) -> Result<()> {
    println!("\n## Browsing\n");
    println!("| what | figure | peak memory of a node |");
    println!("| --- | --- | --- |");
    thumbnails(&Cluster::start(3).await?).await?;
    archive(&Cluster::start(3).await?, large_mib).await?;
    // A search reads only the catalog of the node that is asked.
    search(&Cluster::start(1).await?, names).await
}

async fn thumbnails(cluster: &Cluster) -> Result<()> {
    let (node, photo) = (&cluster.nodes[0], photo()?);
    let name = |number: usize| format!("photos/IMG_{number:05}.jpg");
    for number in 0..DISTINCT_PHOTOS {
        // A comment segment gives each its own CID.
        let comment = [&[0xff, 0xfe, 0, 10][..], &(number as u64).to_be_bytes()].concat();
        node.put(&name(number), [&photo[..2], &comment[..], &photo[2..]].concat()).await?;
    }
    let copy = |number: usize| {
        post(node, "copy", json!({ "from": name(number % DISTINCT_PHOTOS), "to": name(number) }))
    };
    stream::iter(DISTINCT_PHOTOS..PHOTOS).map(copy).buffer_unordered(CLIENTS).try_collect::<()>().await?;

    let fetch = async |numbers: std::ops::Range<usize>| {
        let paths = stream::iter(numbers).map(|number| format!("/v1/thumbnails/{}", name(number)));
        let fetching = paths.map(|path| async move { download(node, &path).await.map(drop) });
        fetching.buffer_unordered(CONNECTIONS).try_collect::<()>().await
    };
    let megabytes = photo.len() as f64 / 1e6;
    for state in ["cold", "cached on the node"] {
        let started = Instant::now();
        node.json::<Listing>("/v1/files?prefix=photos/&delimiter=/").await?;
        fetch(0..SCREEN).await?;
        let what = format!(
            "first page and {SCREEN} thumbnails of {PHOTOS} photos, 12 MP and {megabytes:.1} MB, {state}"
        );
        row(cluster, &what, &seconds(started.elapsed()))?;
    }
    let pause = async {
        tokio::time::sleep(Duration::from_secs(10)).await;
        Ok(())
    };
    let alone = puts_beside(node, 0, pause).await?;
    // Thumbnails give way to the puts, so they may not all be done.
    let making = tokio::time::timeout(Duration::from_secs(20), fetch(SCREEN..DISTINCT_PHOTOS));
    let beside = puts_beside(node, 1, async { making.await.unwrap_or(Ok(())) }).await?;
    let figure = format!("{beside:.0}/s, {:.0} % of {alone:.0}/s", 100.0 * beside / alone);
    row(cluster, &format!("put 4 KiB, {CLIENTS} clients, while thumbnails are made"), &figure)
}

/// A JPEG of 12 megapixels, with enough noise to be about as large as a phone's.
fn photo() -> Result<Vec<u8>> {
    let mut rng = fastrand::Rng::with_seed(1);
    let image = RgbImage::from_fn(4000, 3000, |x, y| {
        let noise = rng.u32(..20);
        Rgb([x / 20, y / 15, (x + y) / 35].map(|value| (value + noise) as u8))
    });
    let mut jpeg = Vec::new();
    JpegEncoder::new_with_quality(&mut jpeg, 90).encode_image(&image)?;
    Ok(jpeg)
}

/// Puts per second until `meanwhile` is over.
async fn puts_beside(node: &Node, run: u64, meanwhile: impl Future<Output = Result<()>>) -> Result<f64> {
    let (is_over, count, started) = (AtomicBool::new(false), AtomicU64::new(0), Instant::now());
    let clients = (0..CLIENTS).map(async |_| {
        while !is_over.load(Ordering::Relaxed) {
            let number = run << 32 | count.fetch_add(1, Ordering::Relaxed);
            node.put(&format!("beside/{number}"), random_bytes(number, 4096)).await?;
        }
        anyhow::Ok(())
    });
    let watched = async {
        let result = meanwhile.await;
        is_over.store(true, Ordering::Relaxed);
        result
    };
    futures::try_join!(watched, futures::future::try_join_all(clients))?;
    Ok(count.load(Ordering::Relaxed) as f64 / started.elapsed().as_secs_f64())
}

async fn archive(cluster: &Cluster, large_mib: usize) -> Result<()> {
    let node = &cluster.nodes[0];
    put_large(cluster, "large", 1, large_mib).await?;
    for number in 0..10 {
        post(node, "copy", json!({ "from": "large", "to": format!("films/{number}") })).await?;
    }
    // Both measurements then find the chunks in the page cache.
    download(node, "/v1/files/large").await?;
    let (started, mut bytes) = (Instant::now(), 0);
    for number in 0..10 {
        bytes += download(node, &format!("/v1/files/films/{number}")).await?;
    }
    let plain = started.elapsed();
    row(cluster, &format!("get 10 files of {large_mib} MiB"), &rate(bytes, plain))?;
    let started = Instant::now();
    let bytes = download(node, "/v1/archive/films/").await?;
    let zipped = started.elapsed();
    let figure = format!("{}, {:.0} %", rate(bytes, zipped), 100.0 * plain.div_duration_f64(zipped));
    row(cluster, "the same as one archive", &figure)
}

async fn search(cluster: &Cluster, names: usize) -> Result<()> {
    let (node, words) = (&cluster.nodes[0], ["IMG", "Scan of a letter", "Übergabe Büro", "Отпуск на море"]);
    let put = async |number: usize| {
        node.put(&format!("albums/0/{} {number:04}.jpg", words[number % words.len()]), "").await.map(drop)
    };
    stream::iter(0..FOLDER).map(put).buffer_unordered(CLIENTS).try_collect::<()>().await?;
    for folder in 1..names.div_ceil(FOLDER) {
        post(node, "folders/copy", json!({ "from": "albums/0/", "to": format!("albums/{folder}/") })).await?;
    }
    node.put("zoo/Needle.txt", "").await?;
    // A folder copy reports its failures in the body of a 200.
    let stored = node.json::<NodeStatus>("/v1/status").await?.files;
    ensure!(stored > names as u64, "only {stored} of {names} names were stored");
    for (what, words, found) in
        [("only the last matches", "needle", 1), ("a quarter match", "%C3%BCbergabe", 200)]
    {
        let started = Instant::now();
        let page: Listing = node.json(&format!("/v1/search?q={words}")).await?;
        ensure!(page.files.len() == found, "{what}: {} results", page.files.len());
        row(
            cluster,
            &format!("search {names} names, half of them not ASCII; {what}"),
            &seconds(started.elapsed()),
        )?;
    }
    Ok(())
}

/// Makes a call, and waits for the end of its response.
async fn post(node: &Node, call: &str, body: Value) -> Result<()> {
    let request = node.client().post(format!("{}/v1/{call}", node.url())).header("Kepler-Client", "bench");
    request.json(&body).send().await?.error_for_status()?.bytes().await?;
    Ok(())
}

/// Reads a response to its end, however long that takes, and returns its length.
async fn download(node: &Node, path: &str) -> Result<usize> {
    let request = node.client().get(node.url() + path).timeout(Duration::from_secs(3600));
    let body = request.send().await?.error_for_status()?.bytes_stream();
    body.try_fold(0, async |total, piece| Ok(total + piece.len())).await.with_context(|| path.to_owned())
}

fn seconds(elapsed: Duration) -> String {
    format!("{:.2} s", elapsed.as_secs_f64())
}

fn row(cluster: &Cluster, what: &str, figure: &str) -> Result<()> {
    println!("| {what} | {figure} | {} MiB |", peak_mib(cluster)?);
    Ok(())
}
