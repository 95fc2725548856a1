//! The KeplerFS mounts of this machine, from the mount table of Linux.

use std::path::PathBuf;

/// A KeplerFS mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// As [`super::files::device`] gives it for the files on the mount.
    pub device: u64,
    /// The mount point.
    pub point: PathBuf,
    /// The folder of the store that is mounted.
    pub folder: PathBuf,
}

/// Other systems have no mount.
#[cfg(not(target_os = "linux"))]
pub const fn read_mounts() -> Vec<Mount> {
    Vec::new()
}

/// Reads the table. Without one, there are no mounts.
#[cfg(target_os = "linux")]
pub fn read_mounts() -> Vec<Mount> {
    let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    table.split(|byte| *byte == b'\n').filter_map(parse_mount).collect()
}

/// Parses a line of `mountinfo` (see proc(5)) if it describes a KeplerFS mount.
#[cfg(target_os = "linux")]
fn parse_mount(line: &[u8]) -> Option<Mount> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [_, _, device, root, point, rest @ ..] = fields.as_slice() else { return None };
    let [_, kind, source, ..] = &rest[rest.iter().position(|field| *field == b"-")?..] else { return None };
    // Mounted by root, the type is plain `fuse`. An sshfs mount of a host called kepler has a subtype of its own.
    let folder = source.strip_prefix(b"kepler:").filter(|_| matches!(*kind, b"fuse" | b"fuse.kepler"))?;
    let (major, minor) = std::str::from_utf8(device).ok()?.split_once(':')?;
    let relative = |field: &[u8]| unescape(&field[field.iter().take_while(|byte| **byte == b'/').count()..]);
    Some(Mount {
        device: rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?),
        point: unescape(point),
        folder: relative(folder).join(relative(root)),
    })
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

#[cfg(test)]
mod tests {
    use super::*;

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
