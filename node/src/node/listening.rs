//! `addresses.json`: where the node listened at its last start. That the file exists shows that the node has run before.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use anyhow::{Context as _, Result};
use kepler_store::replace_file;
use serde::{Deserialize, Serialize};

const FILE: &str = "addresses.json";

/// The ports in use, also where 0 was asked for.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct BoundPorts {
    pub http_port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3_port: Option<u16>,
    pub gossip_port: u16,
    pub transfer_port: u16,
    /// The address that was announced.
    pub address: Option<IpAddr>,
    /// The private address at which the node last heard from a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contact_address: Option<Ipv4Addr>,
}

impl BoundPorts {
    /// `None` only if there is no such file. One that cannot be read still shows that the node has run.
    pub async fn load(data_dir: &Path) -> Option<Self> {
        match tokio::fs::read(data_dir.join(FILE)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()),
        }
    }

    /// Writes it durably, because it keeps a node from founding a cluster anew.
    pub async fn save(self, data_dir: &Path) -> Result<()> {
        let path = data_dir.join(FILE);
        let json = serde_json::to_vec(&self)?;
        let shown = path.display().to_string();
        let written = tokio::task::spawn_blocking(move || replace_file(&path, 0o600, &json)).await?;
        written.with_context(|| format!("write {shown}"))
    }
}
