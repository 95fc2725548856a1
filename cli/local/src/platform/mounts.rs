//! The KeplerFS mounts and network shares of this machine, from the mount table of Linux.

use std::path::PathBuf;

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

/// The fields of a line of `mountinfo`; see proc(5).
#[cfg(target_os = "linux")]
struct TableLine<'a> {
    device: u64,
    root: &'a [u8],
    point: &'a [u8],
    kind: &'a [u8],
    source: &'a [u8],
}

#[cfg(target_os = "linux")]
fn parse_line(line: &[u8]) -> Option<TableLine<'_>> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [_, _, device, root, point, ref rest @ ..] = fields[..] else { return None };
    let [_, kind, source, ..] = rest[rest.iter().position(|field| *field == b"-")?..] else { return None };
    let (major, minor) = std::str::from_utf8(device).ok()?.split_once(':')?;
    let device = rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?);
    Some(TableLine { device, root, point, kind, source })
}

/// The type of a line, if it describes a network share on `device`. A local disk under FUSE has the type `fuseblk`.
#[cfg(target_os = "linux")]
fn parse_share(line: &[u8], device: u64) -> Option<String> {
    const SHARES: [&str; 10] =
        ["nfs", "nfs4", "cifs", "smb3", "9p", "afs", "ceph", "virtiofs", "vboxsf", "fuse"];
    let line = parse_line(line)?;
    let kind = std::str::from_utf8(line.kind).ok()?;
    let is_share = SHARES.contains(&kind) || kind.starts_with("fuse.");
    (line.device == device && is_share).then(|| kind.to_owned())
}

/// Parses a line if it describes a KeplerFS mount.
#[cfg(target_os = "linux")]
fn parse_mount(line: &[u8]) -> Option<Mount> {
    let TableLine { device, root, point, kind, source } = parse_line(line)?;
    // Mounted by root, the type is plain `fuse`. An sshfs mount of a host called kepler has a subtype of its own.
    let folder = source.strip_prefix(b"kepler:").filter(|_| matches!(kind, b"fuse" | b"fuse.kepler"))?;
    let relative = |field: &[u8]| unescape(&field[field.iter().take_while(|byte| **byte == b'/').count()..]);
    Some(Mount { device, point: unescape(point), folder: relative(folder).join(relative(root)) })
}

/// Decodes the `\040` escapes of `mountinfo`.
#[cfg(target_os = "linux")]
fn unescape(field: &[u8]) -> PathBuf {
    use std::os::unix::ffi::OsStringExt as _;
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for (octal, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        path.extend(u8::from_str_radix(&String::from_utf8_lossy(octal), 8));
        path.extend(rest);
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
        for other in ["", "1 2 8:1 / / rw - ext4 /dev/sda1 rw", "1 2 0:9 / /n rw - fuse.sshfs kepler:/a rw"] {
            assert_eq!(parse_mount(other.as_bytes()), None, "{other}");
        }
    }
}
