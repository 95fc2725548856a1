//! Keeps a note in KeplerFS with the library `kepler-client`.
//!
//! usage: cargo run -p kepler-client --example notes -- FOLDER    (after `kepler login`, or with KEPLER_URL)

use futures::TryStreamExt as _;
use kepler_client::{Client, Error, ErrorKind, PutOptions};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let folder = std::env::args().nth(1).unwrap_or_else(|| "notes".to_owned());
    let client = Client::from_env()?;
    add_line(&client, &format!("{folder}/shopping.txt"), "milk").await?;

    let prefix = format!("{folder}/");
    let mut files = client.list(&prefix);
    while let Some(file) = files.try_next().await? {
        println!("{} has {} bytes", file.name, file.size);
    }
    Ok(())
}

/// Adds a line to a note. If another client changes the note meanwhile, both changes are kept.
async fn add_line(client: &Client, name: &str, line: &str) -> Result<(), Error> {
    loop {
        let mut text = Vec::new();
        let options = match client.get(name, &mut text).await {
            Ok(file) => PutOptions::new().if_version(file.version),
            Err(error) if error.kind() == ErrorKind::NotFound => PutOptions::new().if_absent(),
            Err(error) => return Err(error),
        };
        text.extend(format!("{line}\n").bytes());
        match client.put(name, text, options).await {
            Err(error) if error.kind() == ErrorKind::PreconditionFailed => {}
            stored => return stored.map(drop),
        }
    }
}
