//! The used and available space that a drive shows (RFC 4331).

use dav_server::fs::{FsError, FsResult};

use super::Tree;

/// Bytes in the tightest limit that applies to a folder.
#[derive(Clone, Copy)]
pub(crate) struct DriveSpace {
    pub used: u64,
    pub free: u64,
}

impl Tree {
    /// The space of the request's folder. At the top of the drive, a user who cannot see the disks gets that of their home.
    pub async fn space(&self) -> FsResult<DriveSpace> {
        let unread = |error| self.trouble.unread(error);
        // A caller that may not see the cluster's space is told nothing, rather than that there is none.
        let disks = self.services.cluster().await.space;
        let disks = disks.map(|space| DriveSpace { used: space.used, free: space.free });
        let mut here = format!("{}/", self.path);
        if self.path.is_empty()
            && disks.is_none()
            && let Some(home) = self.services.home().await.map_err(unread)?
        {
            here = home.to_string();
        }
        let quotas = self.services.quotas().await.map_err(unread)?;
        let around = quotas.iter().filter(|quota| here.starts_with(quota.folder.as_str()));
        let limits =
            around.map(|quota| DriveSpace { used: quota.used, free: quota.bytes.saturating_sub(quota.used) });
        limits.chain(disks).min_by_key(|space| space.free).ok_or(FsError::NotImplemented)
    }
}
