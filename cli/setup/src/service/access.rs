//! Whether the unit's user, inside the unit's sandbox, can use the folders and files that the settings name.
//!
//! Invariant: only an empty folder changes its owner, and no folder is created in the empty mount point of an absent disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kepler_local::platform::files;
use kepler_local::platform::users::User;

use super::{UNIT, systemctl_output};

/// What `ProtectHome` covers.
const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];

/// A folder or file that a setting names.
#[derive(PartialEq, Eq)]
pub struct SettingPath {
    /// Such as `CHUNK_DIRS`.
    pub setting: &'static str,
    /// An absolute path.
    pub path: PathBuf,
}

impl SettingPath {
    /// Whether the node stores data there. It only reads the files.
    pub fn is_folder(&self) -> bool {
        !self.setting.ends_with("_FILE")
    }
}

/// Why the unit cannot use a path, and what to do.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("{UNIT} may not write below {0}: choose a folder below /srv, /mnt or /var/lib")]
    SandboxedFolder(&'static str),
    #[error("{UNIT} may not read below {0}: move the file to /etc/kepler")]
    SandboxedFile(&'static str),
    #[error("the folder does not exist: mount its disk, or create it")]
    Missing,
    #[error("the disk at {} is not mounted: mount it", .0.display())]
    Unmounted(PathBuf),
    #[error("the user kepler cannot enter {}: allow that with `chmod o+x`, or choose another place", .0.display())]
    Closed(PathBuf),
    #[error("the user kepler cannot read it: give it to that user with `chown`")]
    Unreadable,
    #[error(
        "the user kepler cannot write there: choose an empty folder, or give this one to that user with `chown -R`. \
         A FAT or NTFS disk needs the mount option uid=kepler"
    )]
    Unwritable,
}

impl Obstacle {
    pub fn describe(&self, named: &SettingPath) -> String {
        format!("{} has {}, but {self}", named.setting, named.path.display())
    }
}

/// What the unit may do, with the administrator's drop-ins.
pub(super) struct UnitAccess<'a> {
    user: &'a User,
    /// The output of `systemctl show`. A property that it lacks counts as in the packaged unit.
    properties: String,
}

impl<'a> UnitAccess<'a> {
    pub fn query(user: &'a User) -> Self {
        Self { user, properties: systemctl_output(&["show", UNIT]).unwrap_or_default() }
    }

    pub fn check(&self, named: &SettingPath) -> Result<(), Obstacle> {
        self.check_place(named)?;
        let path = &named.path;
        let (permission, denied) = if named.is_folder() {
            if !path.is_dir() {
                return Err(Obstacle::Missing);
            }
            ("-w", Obstacle::Unwritable)
        } else if path.exists() {
            ("-r", Obstacle::Unreadable)
        } else {
            // The node reports it, unless it is a credential that systemd provides at the start.
            return Ok(());
        };
        if self.user_may(permission, path) {
            return Ok(());
        }
        let closed = path.ancestors().skip(1).filter(|folder| !self.user_may("-x", folder)).last();
        Err(closed.map_or(denied, |folder| Obstacle::Closed(folder.to_owned())))
    }

    /// The part of the check for which the path need not exist.
    pub fn check_place(&self, named: &SettingPath) -> Result<(), Obstacle> {
        self.check_sandbox(named)?;
        let path = resolve_links(&named.path);
        let mounted = mount_points("/proc/self/mounts");
        let is_absent = |point: &PathBuf| path.starts_with(point) && !mounted.contains(point);
        match mount_points("/etc/fstab").into_iter().find(is_absent) {
            Some(point) => Err(Obstacle::Unmounted(point)),
            None => Ok(()),
        }
    }

    fn check_sandbox(&self, named: &SettingPath) -> Result<(), Obstacle> {
        let path = resolve_links(&named.path);
        let covers = |folder: &&str| path.starts_with(folder);
        // A link in a hidden folder is hidden too.
        let hides = |folder: &&str| covers(folder) || named.path.starts_with(folder);
        let is_bound = self.lists("BindPaths", &path) || self.lists("BindReadOnlyPaths", &path);
        let mut blocked = self.hidden_folders().into_iter().find(hides);
        if named.is_folder() && !self.lists("ReadWritePaths", &path) {
            blocked = blocked.or(self.read_only_folders().into_iter().find(covers));
        }
        match blocked {
            _ if is_bound => Ok(()),
            Some(folder) if named.is_folder() => Err(Obstacle::SandboxedFolder(folder)),
            Some(folder) => Err(Obstacle::SandboxedFile(folder)),
            None => Ok(()),
        }
    }

    /// Gives an empty folder to the user, and says whether it did. [`UnitAccess::check`] reports a failure.
    ///
    /// Unless the folder `is_given` just now, it must be a mounted disk: the empty mount point of an absent one stays root's.
    pub fn hand_over(&self, named: &SettingPath, is_given: bool) -> bool {
        let path = &named.path;
        let is_fit = match self.check(named) {
            Err(Obstacle::Missing) => {
                is_given && path.parent().is_some_and(is_mount_point) && fs::create_dir(path).is_ok()
            }
            Err(Obstacle::Unwritable) => (is_given || is_mount_point(path)) && is_empty(path),
            _ => false,
        };
        is_fit && self.user.take_over(path).is_ok()
    }

    fn hidden_folders(&self) -> Vec<&'static str> {
        let mut folders = Vec::new();
        if !matches!(self.property("ProtectHome"), "no" | "read-only") {
            folders.extend(HOMES);
        }
        if self.property("PrivateTmp") != "no" {
            folders.extend(["/tmp", "/var/tmp"]);
        }
        folders
    }

    fn read_only_folders(&self) -> Vec<&'static str> {
        let mut folders = match self.property("ProtectSystem") {
            "no" => vec![],
            "yes" => vec!["/usr", "/boot", "/efi"],
            _ => vec!["/usr", "/boot", "/efi", "/etc"],
        };
        if self.property("ProtectHome") == "read-only" {
            folders.extend(HOMES);
        }
        folders
    }

    fn property(&self, name: &str) -> &str {
        self.properties
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
            .unwrap_or_default()
    }

    /// Whether a property lists a folder that contains `path`.
    fn lists(&self, name: &str, path: &Path) -> bool {
        let mut entries = self.property(name).split([' ', ':']).map(|entry| entry.trim_start_matches('-'));
        entries.any(|entry| entry.starts_with('/') && path.starts_with(entry))
    }

    /// Runs `test` as the user, so that groups, ACLs and read-only disks count. Only a clear refusal is one.
    fn user_may(&self, permission: &str, path: &Path) -> bool {
        let name = self.user.name.as_str();
        let is_usual = |property: &str| ["", name].contains(&self.property(property));
        if !["User", "Group", "SupplementaryGroups"].into_iter().all(is_usual) {
            return true;
        }
        let mut test = Command::new("setpriv");
        test.args(["--reuid", name, "--regid", name, "--init-groups", "test", permission]).arg(path);
        !test.output().is_ok_and(|output| output.status.code() == Some(1) && output.stderr.is_empty())
    }
}

/// The path that the part which exists leads to, followed by the rest.
fn resolve_links(path: &Path) -> PathBuf {
    let resolved = |part: &Path| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?));
    path.ancestors().find_map(resolved).unwrap_or_else(|| path.to_owned())
}

/// The second column of a file in the format of fstab.
fn mount_points(table: &str) -> Vec<PathBuf> {
    let bytes = fs::read(table).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(|point| PathBuf::from(point.replace(r"\040", " ")))
        .collect()
}

/// Creates a folder, unless its parent may be the mount point of an absent disk.
pub fn create_unless_unmounted(folder: &Path) {
    if folder.parent().is_some_and(|parent| is_mount_point(parent) || !is_empty(parent)) {
        // The node reports a folder that is still missing.
        let _ = fs::create_dir(folder);
    }
}

fn is_mount_point(folder: &Path) -> bool {
    match (folder.metadata(), folder.join("..").metadata()) {
        (Ok(own), Ok(parent)) => files::device(&own) != files::device(&parent),
        _ => false,
    }
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|entries| entries.flatten().all(|entry| entry.file_name() == "lost+found"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_folder_is_created_below_an_empty_mount_point() {
        let media = tempfile::tempdir().unwrap();
        fs::create_dir(media.path().join("usb")).unwrap();
        for (name, is_created) in [("usb/kepler", false), ("absent/kepler", false), ("kepler", true)] {
            let folder = media.path().join(name);
            create_unless_unmounted(&folder);
            assert_eq!(folder.exists(), is_created, "{name}");
        }
    }
}
