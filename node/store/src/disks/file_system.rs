//! The file system under a data directory: which it is, and whether a node can live on it.

use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};

use crate::error::{DiskError, OpenError};
use crate::layout::Layout;

/// A mounted file system.
#[derive(Clone, Copy, Debug)]
pub struct FileSystem {
    /// Its type, such as `ext4`; `unknown` for a rare one.
    pub name: &'static str,
    /// Its device number.
    pub(crate) device: u64,
}

impl FileSystem {
    /// The file system of a data directory.
    pub(crate) fn of(layout: &Layout) -> Result<Self, DiskError> {
        let failed = || DiskError::when("inspect", &layout.root);
        let device = fs::metadata(&layout.root).map_err(failed())?.dev();
        let magic = rustix::fs::statfs(&layout.root).map_err(|errno| failed()(errno.into()))?.f_type;
        // From statfs(2) and linux/magic.h.
        let name = match magic as u32 {
            0xef53 => "ext4",
            0x5846_5342 => "xfs",
            0x9123_683e => "btrfs",
            0x2fc1_2fc1 => "zfs",
            0xf2f5_2010 => "f2fs",
            0x794c_7630 => "overlay",
            0x0102_1994 | 0x8584_58f6 => "tmpfs",
            0x6969 => "nfs",
            0x517b | 0xff53_4d42 | 0xfe53_4d42 => "smb",
            0x0102_1997 => "9p",
            0x6573_5546 => "fuse",
            0x4d44 => "fat",
            0x2011_bab0 => "exfat",
            0x5346_544e | 0x7366_746e => "ntfs",
            _ => "unknown",
        };
        Ok(Self { name, device })
    }

    /// Why a node should not stay on this file system although it runs there.
    pub fn warning(&self) -> Option<String> {
        let risk = match self.name {
            "tmpfs" => "which loses everything at a reboot",
            "nfs" | "smb" | "9p" | "fuse" => "where locks and fsync may not protect the database",
            "fat" | "exfat" | "ntfs" => "where a power cut can damage acknowledged data",
            _ => return None,
        };
        Some(format!(
            "the data directory is on {}, {risk}: move DATA_DIR to a local ext4, XFS, Btrfs or ZFS disk",
            self.name
        ))
    }

    /// The same for a folder of `CHUNK_DIRS`, which needs no locks.
    pub(crate) fn chunk_warning(&self) -> Option<String> {
        let risk = match self.name {
            "tmpfs" => "which loses everything at a reboot",
            "fat" | "exfat" | "ntfs" | "nfs" | "smb" | "9p" | "fuse" => {
                "where a power cut can damage acknowledged data"
            }
            _ => return None,
        };
        Some(format!("the folder is on {}, {risk}: use a local ext4, XFS, Btrfs or ZFS disk", self.name))
    }

    /// Refuses a file system that cannot keep a file private. The identity key needs that at every later start.
    pub(crate) fn check(&self, layout: &Layout) -> Result<(), OpenError> {
        let path = layout.root.join("probe.tmp");
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let file = created.map_err(DiskError::when("create", &path))?;
        // Some file systems refuse this and others ignore it: the resulting mode decides.
        let _ = file.set_permissions(Permissions::from_mode(0o600));
        drop(file);
        let mode = fs::metadata(&path).map_err(DiskError::when("inspect", &path))?.mode();
        fs::remove_file(&path).map_err(DiskError::when("remove", &path))?;
        match mode & 0o077 {
            0 => Ok(()),
            _ => Err(OpenError::NoPermissions { path: layout.root.clone(), file_system: self.name }),
        }
    }
}
