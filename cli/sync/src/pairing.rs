//! Remembers which cluster a local folder is synchronized with.
//!
//! A node that starts without its data disk founds a new, empty cluster at the old address. `--delete` would then empty a
//! backup, so it is refused for a cluster that the folder has not been paired with. The first sync pairs them, and after that
//! only `--new-cluster` does: a plain sync with the wrong cluster must not make the next `--delete` look safe.

use std::cell::Cell;
use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use kepler_local::platform::flush;
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_requests::Client;
use kepler_requests::login::user_folder;

use crate::journal;

/// The cluster that a sync started with.
pub struct ClusterPairing<'a> {
    client: &'a Client,
    local: &'a Path,
    prefix: &'a str,
    /// `None` if the key may not ask, or the node has not joined a cluster.
    cluster: Option<String>,
    /// The node that last confirmed `cluster`.
    node: Cell<usize>,
}

impl<'a> ClusterPairing<'a> {
    /// Asks which cluster `client` talks to.
    pub async fn new(client: &'a Client, local: &'a Path, prefix: &'a str) -> Result<Self> {
        let cluster = client.cluster_id().await?;
        Ok(Self { client, local, prefix, cluster, node: Cell::new(client.nodes.current()) })
    }

    /// Describes the difference if the folder is paired with other clusters only.
    ///
    /// # Errors
    /// The record exists and cannot be read.
    pub fn mismatch(&self) -> Result<Option<String>> {
        let known = self.known()?;
        let (Some(now), Some(before)) = (&self.cluster, known.last()) else { return Ok(None) };
        Ok((!known.contains(now)).then(|| {
            format!(
                "{} belongs to a different cluster ({now}) than the one {} was synchronized with ({before})",
                self.client.nodes.address(),
                self.local.display()
            )
        }))
    }

    /// Checks that a node that the client has failed over to is in the same cluster.
    ///
    /// # Errors
    /// It is not, or it does not answer.
    pub async fn check_failover(&self) -> Result<()> {
        let node = self.client.nodes.current();
        if self.node.replace(node) == node || self.cluster.is_none() {
            return Ok(());
        }
        if self.client.cluster_id().await?.is_some_and(|now| self.cluster.as_ref() != Some(&now)) {
            bail!("{} belongs to a different cluster than the other addresses", self.client.nodes.address());
        }
        Ok(())
    }

    /// Pairs the folder with the cluster.
    pub fn save(&self) -> Result<()> {
        let (Some(cluster), Some(path)) = (&self.cluster, self.record()) else { return Ok(()) };
        if self.known()?.contains(cluster) {
            return Ok(());
        }
        let append = || -> io::Result<()> {
            let folder = path.parent().unwrap_or(&path);
            fs::create_dir_all(folder)?;
            let mut file = fs::File::options().append(true).create(true).open(&path)?;
            file.write_all(format!("{cluster}\n").as_bytes())?;
            file.sync_all()?;
            flush::path(folder)
        };
        append().with_context(|| format!("record the cluster in {}", path.display()))
    }

    /// The clusters that the folder is paired with, oldest first.
    fn known(&self) -> Result<Vec<String>> {
        let Some(path) = self.record() else { return Ok(Vec::new()) };
        match fs::read_to_string(&path) {
            Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
            // A user without a usable home folder has no records.
            Err(error) if error.kind() == ErrorKind::NotFound || !path.exists() => Ok(Vec::new()),
            Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
        }
    }

    /// The journal of this pair of folders. Each cluster has its own, since it has not had the files of another.
    pub fn journal(&self) -> Option<PathBuf> {
        let cluster = self.cluster.as_deref().unwrap_or("unknown");
        Some(journal::folder()?.join(format!("{}-{cluster}", self.key()?)))
    }

    /// The file that lists the clusters of this pair of folders, one per line.
    fn record(&self) -> Option<PathBuf> {
        Some(user_folder("XDG_STATE_HOME", ".local/state").ok()?.join("sync").join(self.key()?.to_string()))
    }

    fn key(&self) -> Option<ChunkId> {
        let local = self.local.canonicalize().ok()?;
        let pair = [local.as_os_str().as_encoded_bytes(), b"\0", self.prefix.as_bytes()].concat();
        Some(ChunkId::of(Codec::Raw, &pair))
    }
}
