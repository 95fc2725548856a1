//! The KeplerFS mounts and network shares of this machine, from the mount table of Linux.

use std::path::PathBuf;

#[cfg(target_os = "linux")]
use procfs_core::process::MountInfo;

/// A KeplerFS mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// As [`super::files::device`] gives it for the files on the mount.
    pub device: u64,
    pub point: PathBuf,
    /// The folder of the store that is mounted.
    pub folder: PathBuf,
}

/// Other systems have no mount.
#[cfg(not(target_os = "linux"))]
pub const fn read_mounts() -> Vec<Mount> {
    Vec::new()
}

/// The type of the network file system on this device. Only Linux tells.
#[cfg(not(target_os = "linux"))]
pub const fn network_type(_device: u64) -> Option<String> {
    None
}

/// Reads the table. Without one, there are no mounts.
#[cfg(target_os = "linux")]
pub fn read_mounts() -> Vec<Mount> {
    find_in_table(parse_mount)
}

/// The type of the file system on this device, if other machines can change it without an event here.
#[cfg(target_os = "linux")]
pub fn network_type(device: u64) -> Option<String> {
    find_in_table(|line| parse_share(line, device)).pop()
}

#[cfg(target_os = "linux")]
fn find_in_table<T>(parse: impl Fn(&[u8]) -> Option<T>) -> Vec<T> {
    let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    table.split(|byte| *byte == b'\n').filter_map(parse).collect()
}

/// A line of `mountinfo`, and its device. The library takes only UTF-8, so each other byte gets an escape like those of the
/// kernel, which the library leaves in the paths.
#[cfg(target_os = "linux")]
fn parse_line(line: &[u8]) -> Option<(MountInfo, u64)> {
    let escape = |byte: &u8| if byte.is_ascii() { char::from(*byte).into() } else { format!("\\{byte:o}") };
    let info = MountInfo::from_line(&line.iter().map(escape).collect::<String>()).ok()?;
    let (major, minor) = info.majmin.split_once(':')?;
    let device = rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?);
    Some((info, device))
}

/// The type of a line, if it describes a network share on `device`. A local disk under FUSE has the type `fuseblk`.
#[cfg(target_os = "linux")]
fn parse_share(line: &[u8], device: u64) -> Option<String> {
    const SHARES: [&str; 10] =
        ["nfs", "nfs4", "cifs", "smb3", "9p", "afs", "ceph", "virtiofs", "vboxsf", "fuse"];
    let (MountInfo { fs_type, .. }, found) = parse_line(line)?;
    let is_share = SHARES.contains(&fs_type.as_str()) || fs_type.starts_with("fuse.");
    (found == device && is_share).then_some(fs_type)
}

/// Parses a line if it describes a KeplerFS mount.
#[cfg(target_os = "linux")]
fn parse_mount(line: &[u8]) -> Option<Mount> {
    let (info, device) = parse_line(line)?;
    // Mounted by root, the type is plain `fuse`. An sshfs mount of a host called kepler has a subtype of its own.
    if !matches!(info.fs_type.as_str(), "fuse" | "fuse.kepler") {
        return None;
    }
    let relative = |field: &str| unescape(field.trim_start_matches('/'));
    let folder = relative(info.mount_source?.strip_prefix("kepler:")?).join(relative(&info.root));
    Some(Mount { device, point: unescape(info.mount_point.to_str()?), folder })
}

/// Decodes the `\040` escapes of `mountinfo`.
#[cfg(target_os = "linux")]
fn unescape(field: &str) -> PathBuf {
    use std::os::unix::ffi::OsStringExt as _;
    let mut parts = field.split('\\');
    let mut path = Vec::from(parts.next().unwrap_or_default());
    for (octal, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        path.extend(u8::from_str_radix(octal, 8));
        path.extend(rest.bytes());
    }
    std::ffi::OsString::from_vec(path).into()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_system_that_others_can_change_is_a_share() {
        let device = rustix::fs::makedev(0, 9);
        for (kind, is_share) in [("nfs4", true), ("fuse.sshfs", true), ("fuseblk", false), ("ext4", false)] {
            let line = format!("1 2 0:9 / /n rw - {kind} nas:/a rw");
            assert_eq!(parse_share(line.as_bytes(), device).is_some(), is_share, "{kind}");
            assert_eq!(parse_share(line.as_bytes(), device + 1), None);
        }
    }

    #[test]
    fn kepler_mounts_are_found_in_the_mount_table() {
        let line =
            br"61 25 0:52 /sub /home/a/my\040files rw shared:1 - fuse.kepler kepler:/photos rw,user_id=0";
        let device = rustix::fs::makedev(0, 52);
        let expected = Mount { device, point: "/home/a/my files".into(), folder: "photos/sub".into() };
        assert_eq!(parse_mount(line), Some(expected));
        let latin = parse_mount(b"61 25 0:52 / /B\xfcro rw - fuse kepler:/B\xc3\xbcro rw").expect("a mount");
        assert_eq!(latin.point.as_os_str().as_encoded_bytes(), b"/B\xfcro");
        assert_eq!(latin.folder, PathBuf::from("Büro"));
        for other in ["", "1 2 8:1 / / rw - ext4 /dev/sda1 rw", "1 2 0:9 / /n rw - fuse.sshfs kepler:/a rw"] {
            assert_eq!(parse_mount(other.as_bytes()), None, "{other}");
        }
    }
}
