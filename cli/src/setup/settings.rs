//! A node's environment file. Lines that a person wrote, comments included, survive every change.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use kepler_protocol::typed;

use crate::exit::Failure;
use crate::platform::files;

const HEADER: &str = "# Settings of this machine's KeplerFS node, and the cluster's secrets. `kepler-node --help` lists all settings.
# After a change, run `kepler stop` and `kepler start`.";

/// The lines of the file.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings(Vec<String>);

impl Settings {
    /// Reads the file; a missing one has no settings.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn load(path: &Path) -> Result<Self> {
        match fs::read(path) {
            Ok(bytes) => Ok(Self::parse(&typed::decode(&bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::parse(HEADER)),
            Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
        }
    }

    fn parse(text: &str) -> Self {
        Self(text.lines().map(str::to_owned).collect())
    }

    /// Replaces the file durably.
    ///
    /// # Errors
    /// The disk fails.
    pub fn save(&self, path: &Path) -> Result<()> {
        replace_private(path, &(self.0.join("\n") + "\n"))
    }

    /// All assignments in order. Of two with the same name, the later one counts.
    pub fn variables(&self) -> impl Iterator<Item = (&str, String)> {
        self.0.iter().filter_map(|line| assignment(line)).map(|(name, value)| (name, unquote(value)))
    }

    /// The value of a setting. An empty one counts as unset, as it does for the node.
    pub fn get(&self, name: &str) -> Option<String> {
        let last = self.variables().filter(|(found, _)| *found == name).last();
        last.map(|(_, value)| value).filter(|value| !value.is_empty())
    }

    /// Whether they were ever given a cluster.
    pub fn has_cluster(&self) -> bool {
        ["CLUSTER_ID", "CLUSTER_KEY", "CLUSTER_KEY_FILE", "SEEDS"].iter().any(|name| self.get(name).is_some())
    }

    /// Sets a value, in place if the file has the setting.
    ///
    /// # Errors
    /// The value would break out of its line.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Failure> {
        if value.contains(char::is_control) {
            return Err(Failure::Usage(format!("the value of {name} contains a control character")));
        }
        if self.get(name).unwrap_or_default() == value {
            return Ok(());
        }
        let line = format!("{name}={}", quote(value));
        match self.0.iter_mut().rfind(|line| assignment(line).is_some_and(|(found, _)| found == name)) {
            Some(old) => *old = line,
            None => self.0.push(line),
        }
        Ok(())
    }

    /// Sets a value unless there is one.
    ///
    /// # Errors
    /// As [`Settings::set`].
    pub fn set_default(&mut self, name: &str, value: &str) -> Result<(), Failure> {
        if self.get(name).is_some() { Ok(()) } else { self.set(name, value) }
    }

    /// The value of a port setting, or the node's default.
    ///
    /// # Errors
    /// It is not a fixed port.
    pub fn port(&self, port: Port) -> Result<u16, Failure> {
        let Some(text) = self.get(port.setting) else { return Ok(port.default) };
        let wrong = || Failure::Usage(format!("{} must be a port from 1 to 65535, not {text}", port.setting));
        text.parse().ok().filter(|number| *number != 0).ok_or_else(wrong)
    }

    /// The address that the gateway listens on.
    pub fn gateway_address(&self) -> std::net::IpAddr {
        let text = self.get("HTTP_BIND_ADDR").or_else(|| self.get("BIND_ADDR")).unwrap_or_default();
        text.trim_matches(['[', ']']).parse().unwrap_or([127, 0, 0, 1].into())
    }
}

/// One of the node's ports.
#[derive(Clone, Copy)]
pub struct Port {
    /// Its variable.
    pub setting: &'static str,
    default: u16,
}

impl Port {
    /// The gateway (TCP).
    pub const HTTP: Self = Self { setting: "HTTP_PORT", default: 3000 };
    /// Gossip (UDP).
    pub const GOSSIP: Self = Self { setting: "GOSSIP_PORT", default: 4000 };
    /// Transfers between members (TCP).
    pub const TRANSFER: Self = Self { setting: "TRANSFER_PORT", default: 5000 };
}

/// Replaces a file that only this user can read, whole or not at all, and syncs it and its folder.
///
/// # Errors
/// The disk fails.
pub fn replace_private(path: &Path, text: &str) -> Result<()> {
    let write = || {
        // A link, as configuration managers make them, stays a link.
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let partial = path.with_extension("tmp");
        let mut file = files::create_private(&partial)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&partial, &path)?;
        path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
    };
    write().with_context(|| format!("write {}", path.display()))
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.trim_start().trim_start_matches("export ").split_once('=')?;
    let name = name.trim();
    (!name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')).then_some((name, value))
}

/// Quotes a value so that systemd and a shell both read it unchanged.
fn quote(value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:/@%+=".contains(c)) {
        value.to_owned()
    } else {
        format!("'{}'", value.replace('\'', r"'\''"))
    }
}

fn unquote(text: &str) -> String {
    let quoted = text.trim().strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    quoted.map_or_else(|| typed::value(text).to_owned(), |inside| inside.replace(r"'\''", "'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_what_a_person_wrote() {
        let mut settings =
            Settings::parse("# ZONE=old\r\nZONE = \"attic\" # upstairs\nexport A=1\nA=2\nB=\n");
        assert_eq!(
            ["ZONE", "A", "B"].map(|name| settings.get(name)),
            [Some("attic".into()), Some("2".into()), None]
        );
        for (name, value) in [("ZONE", "attic"), ("A", "3"), ("C", "4")] {
            settings.set(name, value).expect("plain values");
        }
        settings.set_default("A", "5").expect("a plain value");
        assert_eq!(
            settings.0,
            ["# ZONE=old", "ZONE = \"attic\" # upstairs", "export A=1", "A=3", "B=", "C=4"]
        );
    }

    #[test]
    fn a_shell_reads_every_value_as_it_was_set() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("kepler.env");
        for value in ["/mnt/Disk # 1", "it's", "$HOME `id` \\\"", "[::1]:4000,nas:4000"] {
            let mut settings = Settings::load(&path).expect("readable");
            settings.set("A", value).expect("one line");
            settings.save(&path).expect("written");
            assert_eq!(Settings::load(&path).expect("readable").get("A").as_deref(), Some(value));
            let mut shell = std::process::Command::new("sh");
            let read = shell.args(["-c", ". \"$0\"; printf %s \"$A\""]).arg(&path).output().expect("a shell");
            assert_eq!(read.stdout, value.as_bytes());
        }
        assert!(Settings::parse("").set("A", "1\nLD_PRELOAD=x").is_err());
    }
}
