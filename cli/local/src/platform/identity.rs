//! What tells a machine from other machines, and a file from its copies.

use std::io;
use std::path::Path;
use std::time::SystemTime;

/// Identifies this installation of the system; empty if it has no id, as in most containers. Host names are avoided, since
/// they change with the network on macOS and with each start of a container.
pub fn machine_id() -> String {
    let id = match std::env::consts::OS {
        "windows" => std::env::var("COMPUTERNAME").ok(),
        "macos" => platform_uuid(),
        _ => std::fs::read_to_string("/etc/machine-id").ok(),
    };
    id.unwrap_or_default().trim().to_owned()
}

/// A value that stays when the file is written, renamed or mounted again, and that differs for a copy: its number and the time
/// of its creation. `None` if the file system keeps neither.
///
/// # Errors
/// The file cannot be found.
pub fn file_identity(path: &Path) -> io::Result<Option<String>> {
    let created = if is_wine() { None } else { path.metadata()?.created().ok() };
    let created = created.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    let number = lasting_number(path)?;
    if number.is_none() && created.is_none() {
        return Ok(None);
    }
    Ok(Some(format!("{} {}", number.unwrap_or(0), created.unwrap_or_default().as_micros())))
}

/// Wine reports a file's last write as its creation. It sets this variable in every process.
fn is_wine() -> bool {
    cfg!(windows) && std::env::var_os("WINECONFIGDIR").is_some()
}

fn platform_uuid() -> Option<String> {
    let mut ioreg = std::process::Command::new("/usr/sbin/ioreg");
    let text =
        String::from_utf8(ioreg.args(["-rd1", "-c", "IOPlatformExpertDevice"]).output().ok()?.stdout).ok()?;
    text.lines().find(|line| line.contains("IOPlatformUUID")).map(str::to_owned)
}

/// The inode, unless the file system makes it up at each mount. The file is not opened, since closing it would release this
/// process's locks on it.
#[cfg(unix)]
fn lasting_number(path: &Path) -> io::Result<Option<u64>> {
    use std::os::unix::fs::MetadataExt as _;
    let inode = path.metadata()?.ino();
    Ok(keeps_inodes(&rustix::fs::statfs(path)?).then_some(inode))
}

#[cfg(windows)]
fn lasting_number(path: &Path) -> io::Result<Option<u64>> {
    let file = std::fs::File::open(path)?;
    Ok(Some(winapi_util::file::information(&file)?.file_index()))
}

#[cfg(target_os = "linux")]
fn keeps_inodes(system: &rustix::fs::StatFs) -> bool {
    /// From statfs(2): FAT, exFAT, FUSE, CIFS, SMB2 and 9p.
    const MADE_UP: [u32; 6] = [0x4d44, 0x2011_bab0, 0x6573_5546, 0xff53_4d42, 0xfe53_4d42, 0x0102_1997];
    !MADE_UP.contains(&(system.f_type as u32))
}

#[cfg(all(unix, not(target_os = "linux")))]
fn keeps_inodes(system: &rustix::fs::StatFs) -> bool {
    let name: Vec<u8> = system.f_fstypename.iter().map(|c| *c as u8).take_while(|byte| *byte != 0).collect();
    matches!(name.as_slice(), b"apfs" | b"hfs" | b"nfs" | b"ufs" | b"zfs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_survives_a_write_and_a_rename_but_not_a_copy() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let [first, renamed, copy] = ["first", "renamed", "copy"].map(|name| folder.path().join(name));
        std::fs::write(&first, "a")?;
        let identity = file_identity(&first)?;
        std::fs::write(&first, "b")?;
        std::fs::rename(&first, &renamed)?;
        std::fs::copy(&renamed, &copy)?;
        assert_eq!(file_identity(&renamed)?, identity);
        assert_ne!(file_identity(&copy)?, identity);
        Ok(())
    }
}
