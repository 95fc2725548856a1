//! `kepler mount`: flags and help texts.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;

#[derive(Args, Debug)]
pub struct Mount {
    /// The mount point: an empty local folder.
    pub dir: PathBuf,
    /// The folder of the store to mount [default: everything].
    pub folder: Option<String>,
    /// Mount read-only.
    #[arg(long)]
    pub read_only: bool,
    /// Show the folder as it was at this local time ("2h ago", yesterday, 2026-03-01) or snapshot, read-only.
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Allow access by other users of this machine.
    #[arg(long)]
    pub allow_other: bool,
    /// Show this user id as the owner of all files [default: yours].
    #[arg(long, value_name = "ID")]
    pub uid: Option<u32>,
    /// Show this group id as the group of all files [default: yours].
    #[arg(long, value_name = "ID")]
    pub gid: Option<u32>,
    /// Refuse to run programs that are stored in the mount.
    #[arg(long)]
    pub no_exec: bool,
    /// Publish every write before it returns, instead of on close and fsync. This is slow.
    #[arg(long)]
    pub sync: bool,
    /// Let close return at once, and upload in the background. Only fsync then makes a file safe, and lock files hold only on this machine.
    #[arg(long, conflicts_with = "sync")]
    pub write_back: bool,
    /// How much of what was read is kept on this disk, in $XDG_CACHE_HOME or ~/.cache.
    #[arg(long, value_name = "SIZE", default_value = "1GiB")]
    pub cache_size: ByteSize,
    /// Mount even if no node answers yet, as at boot. Programs then wait for one. A line of fstab implies this.
    #[arg(long)]
    pub offline: bool,
    /// Stay in the foreground until unmounted.
    #[arg(long)]
    pub foreground: bool,
    /// Discard changes that the previous mount here could not upload.
    #[arg(long)]
    pub discard: bool,
    /// Show the changes that are not uploaded yet, and why.
    #[arg(long, conflicts_with_all = ["folder", "read_only", "at", "allow_other", "foreground", "discard"])]
    pub status: bool,
}

/// The prefix that marks a folder of the store.
const SOURCE: &str = "kepler:";

impl Mount {
    /// The mount point, and the folder of the store without `kepler:`. That prefix also allows the order of `mount` and
    /// `rclone mount`, with the source first.
    #[cfg(any(test, all(feature = "mount", target_os = "linux")))]
    pub fn places(&self) -> (PathBuf, &str) {
        let first = self.dir.to_str().and_then(|dir| dir.strip_prefix(SOURCE));
        let Some(second) = self.folder.as_deref() else { return (self.dir.clone(), "") };
        match (first, second.strip_prefix(SOURCE)) {
            (Some(folder), None) if !self.dir.is_dir() => (second.into(), folder),
            (_, folder) => (self.dir.clone(), folder.unwrap_or(second)),
        }
    }
}

/// Options of `/etc/fstab` that are for `mount` or systemd, that always hold here, or that make no difference.
const IGNORED: &str = "defaults auto noauto nofail _netdev comment user users nouser owner noowner group nogroup \
    dev nodev suid nosuid atime noatime diratime nodiratime relatime norelatime strictatime nostrictatime lazytime nolazytime \
    iversion noiversion mand nomand silent loud dirsync default_permissions nonempty fsname subtype";

/// The arguments as a user would type them. For the type `fuse.kepler`, `mount` runs `kepler kepler:FOLDER DIR -o OPTIONS`; any
/// other arguments stay as they are. Of two options that contradict each other the later one counts.
pub fn from_fstab(arguments: Vec<OsString>) -> Vec<OsString> {
    let [program, source, dir, flag, options] = &arguments[..] else { return arguments };
    if flag != "-o" || !source.to_str().is_some_and(|source| source.starts_with(SOURCE)) {
        return arguments;
    }
    // systemd tries a mount only once, and the nodes may start later than this machine.
    let mut flags = BTreeMap::from([("offline".to_owned(), Some(""))]);
    let mut urls = Vec::new();
    let options = options.to_string_lossy();
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_at(option.find('=').unwrap_or(option.len()));
        let (flag, value) = match key {
            "ro" | "rw" => ("read-only", (key == "ro").then_some("")),
            "noexec" | "exec" => ("no-exec", (key == "noexec").then_some("")),
            "sync" | "async" => ("sync", (key == "sync").then_some("")),
            // Commas separate the options, so each address has its own.
            "url" => {
                urls.push(value.trim_start_matches('='));
                continue;
            }
            key if IGNORED.split(' ').any(|ignored| ignored == key) => continue,
            key if key.starts_with("x-") || key.starts_with("X-") => continue,
            key => (key, Some(value)),
        };
        flags.insert(flag.replace('_', "-"), value);
    }
    let flags = flags.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}{}", value?)));
    let flags = flags.chain((!urls.is_empty()).then(|| format!("--url={}", urls.join(","))));
    let places = ["--".into(), dir.clone(), source.clone()];
    [program.clone(), "mount".into()].into_iter().chain(flags.map(Into::into)).chain(places).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn a_line_of_fstab_becomes_the_flags_of_a_mount() {
        for (options, flags) in [
            (
                "ro,_netdev,url=http://a,url=http://b,ca_file=/c_a,x-y=1",
                "--ca-file=/c_a --offline --read-only --url=http://a,http://b",
            ),
            (
                "rw,noexec,nosuid,default_permissions,comment=systemd.automount,user=me,X-mount.mkdir,",
                "--no-exec --offline",
            ),
            (
                "ro,noexec,sync,rw,exec,async,uid=1,uid=1000,allow_other,allow_other",
                "--allow-other --offline --uid=1000",
            ),
        ] {
            let typed = from_fstab(words(&format!("k kepler:a_b /mnt -o {options}")));
            assert_eq!(typed, words(&format!("k mount {flags} -- /mnt kepler:a_b")));
            crate::args::Args::try_parse_from(typed).expect("all are flags of a mount");
        }
        assert_eq!(from_fstab(words("k sync kepler:a -o b")), words("k sync kepler:a -o b"));
    }

    #[test]
    fn the_source_may_have_a_prefix_and_then_come_first() {
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            mount: Mount,
        }
        for (line, folder) in [
            ("k at", ""),
            ("k at photos", "photos"),
            ("k at kepler:photos", "photos"),
            ("k kepler:photos at", "photos"),
            ("k kepler: at", ""),
            ("k at kepler:kepler:odd", "kepler:odd"),
        ] {
            assert_eq!(Line::parse_from(words(line)).mount.places(), ("at".into(), folder), "{line}");
        }
    }
}
