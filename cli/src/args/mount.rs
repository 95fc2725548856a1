//! `kepler mount`: flags and help texts.

use std::ffi::OsString;
use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;

#[derive(Args, Debug)]
pub struct Mount {
    /// Where: an empty folder of this machine.
    pub dir: PathBuf,
    /// Only this folder of the store.
    pub folder: Option<String>,
    /// Nothing can be written.
    #[arg(long)]
    pub read_only: bool,
    /// Let other users of this machine in too.
    #[arg(long)]
    pub allow_other: bool,
    /// How much of what was read is kept on this disk, in $XDG_CACHE_HOME or ~/.cache.
    #[arg(long, value_name = "SIZE", default_value = "1GiB")]
    pub cache_size: ByteSize,
    /// Stay until it is unmounted, instead of going on in the background.
    #[arg(long)]
    pub foreground: bool,
    /// Throw away what the last mount at this place could not publish, instead of publishing it.
    #[arg(long)]
    pub discard: bool,
    /// Show what of a mount is not in the store yet, and why.
    #[arg(long, conflicts_with_all = ["folder", "read_only", "allow_other", "foreground", "discard"])]
    pub status: bool,
}

/// Options of `/etc/fstab` that are for `mount` or systemd, or that make no difference here.
const IGNORED: [&str; 15] = [
    "rw", "defaults", "auto", "noauto", "nofail", "_netdev", "user", "users", "dev", "nodev", "suid",
    "nosuid", "exec", "noatime", "relatime",
];

/// The arguments as people would type them. For the type `fuse.kepler`, `mount` runs `kepler kepler:FOLDER DIR -o OPTIONS`; any
/// others stay as they are.
pub fn from_fstab(arguments: Vec<OsString>) -> Vec<OsString> {
    let [program, source, dir, flag, options] = &arguments[..] else { return arguments };
    let Some(folder) =
        source.to_str().and_then(|source| source.strip_prefix("kepler:")).filter(|_| flag == "-o")
    else {
        return arguments;
    };
    let (mut flags, mut urls) = (vec!["mount".to_owned()], Vec::new());
    let options = options.to_string_lossy();
    for option in options.split(',') {
        let (key, value) = option.split_at(option.find('=').unwrap_or(option.len()));
        match key {
            "ro" => flags.push("--read-only".to_owned()),
            // Commas part the options, so each address has its own.
            "url" => urls.push(value.trim_start_matches('=')),
            key if IGNORED.contains(&key) || key.starts_with("x-") => {}
            key => flags.push(format!("--{}{value}", key.replace('_', "-"))),
        }
    }
    flags.extend((!urls.is_empty()).then(|| format!("--url={}", urls.join(","))));
    let places = ["--".into(), dir.clone(), folder.into()];
    std::iter::once(program.clone()).chain(flags.into_iter().map(Into::into)).chain(places).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_fstab_becomes_the_flags_of_a_mount() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        assert_eq!(
            from_fstab(words("k kepler:a_b /mnt -o ro,_netdev,url=http://a,url=http://b,ca_file=/c_a,x-y=1")),
            words("k mount --read-only --ca-file=/c_a --url=http://a,http://b -- /mnt a_b")
        );
        assert_eq!(from_fstab(words("k sync kepler:a -o b")), words("k sync kepler:a -o b"));
    }
}
