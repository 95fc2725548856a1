//! A node's environment file. Lines that a person wrote, comments included, survive every change.

mod syntax;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::Path;

use anyhow::{Context as _, Result};
use kepler_local::replace::{Readers, replace};
use kepler_protocol::typed;
use kepler_requests::Failure;

use self::syntax::SettingsLine;
pub use self::syntax::Syntax;

const HEADER: &str = "# Settings of this machine's KeplerFS node, and the cluster's secrets. `kepler-node --help` lists all settings.
# After a change, run `kepler stop` and `kepler start`, or restart the container.";

/// The lines of the file.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    lines: Vec<SettingsLine>,
    has_byte_order_mark: bool,
}

impl Settings {
    /// Reads the file; a missing one has no settings.
    pub fn load(path: &Path, syntax: Syntax) -> Result<Self> {
        match fs::read(path) {
            Ok(bytes) => Ok(Self {
                has_byte_order_mark: bytes.starts_with("\u{feff}".as_bytes()),
                ..Self::parse(&typed::decode(&bytes), syntax)
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::parse(HEADER, syntax)),
            Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
        }
    }

    pub(crate) fn of(variables: impl Iterator<Item = (String, String)>) -> Self {
        let lines = variables.map(|(name, value)| SettingsLine::assigning(&name, &value)).collect();
        Self { lines, has_byte_order_mark: false }
    }

    fn parse(text: &str, syntax: Syntax) -> Self {
        Self { lines: syntax::parse(text, syntax), has_byte_order_mark: false }
    }

    /// Replaces the file durably.
    pub fn save(&self, path: &Path) -> Result<()> {
        replace_private(path, &self.text())
    }

    fn text(&self) -> String {
        self.lines.iter().flat_map(|line| [line.text.as_str(), "\n"]).collect()
    }

    /// The settings in a form that systemd cannot misread.
    pub fn for_systemd(&self) -> String {
        self.variables().map(|(name, value)| syntax::for_systemd(name, &value)).collect()
    }

    /// The value that systemd found when it read the file itself. A byte order mark hid the first line from it.
    pub fn as_systemd_read(&self, name: &str) -> Option<&str> {
        let mut lines = self.lines.iter().skip(usize::from(self.has_byte_order_mark));
        let line = lines.rfind(|line| line.name() == Some(name))?;
        line.variable.as_ref().map(|variable| variable.with_comment.as_str())
    }

    /// All assignments in order. Of two with the same name, the later one counts.
    pub fn variables(&self) -> impl Iterator<Item = (&str, String)> {
        let variables = self.lines.iter().filter_map(|line| line.variable.as_ref());
        variables.map(|variable| (variable.name.as_str(), variable.value.clone()))
    }

    /// The value of a setting. An empty one counts as unset, as it does for the node.
    pub fn get(&self, name: &str) -> Option<String> {
        let last = self.variables().filter(|(found, _)| *found == name).last();
        last.map(|(_, value)| value).filter(|value| !value.is_empty())
    }

    /// A sentence for each line that has no effect: No value is repeated, since it may be a secret. `known` are the node's
    /// settings.
    pub fn mistakes(&self, known: &[&str]) -> Vec<String> {
        let mistake = |parsed: &SettingsLine| {
            let line = parsed.text.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                return None;
            }
            let word =
                line.trim_start_matches("export ").split(['=', ':', ' ', '\t']).next().unwrap_or_default();
            match (parsed.name(), typed::likely_meant(word, known, 3)) {
                (None, _) if line.starts_with("export ") && line.contains('=') => {
                    Some(format!("the service ignores `export {word}`; remove the word export"))
                }
                (Some(name), _) if known.contains(&name) || is_for_runtime(name) => None,
                (Some(name), Some(meant)) => Some(format!("{name} is no setting; did you mean {meant}?")),
                (Some(name), None) => Some(format!("{name} is no setting; `kepler-node --help` lists them")),
                (None, Some(meant)) => Some(format!("{word} is not set this way; write {meant}=VALUE")),
                (None, None) => Some("this is neither NAME=VALUE nor a comment".to_owned()),
            }
        };
        let mut number = 1;
        let mut mistakes = Vec::new();
        for line in &self.lines {
            mistakes.extend(mistake(line).map(|why| format!("line {number} has no effect: {why}")));
            number += line.text.split('\n').count();
        }
        mistakes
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
        let line = SettingsLine::assigning(name, value);
        match self.lines.iter_mut().rfind(|line| line.name() == Some(name)) {
            Some(old) => *old = line,
            None => self.lines.push(line),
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

    pub fn gateway_address(&self) -> std::net::IpAddr {
        let text = self.get("HTTP_BIND_ADDR").or_else(|| self.get("BIND_ADDR")).unwrap_or_default();
        text.trim_matches(['[', ']']).parse().unwrap_or([127, 0, 0, 1].into())
    }
}

#[derive(Clone, Copy)]
pub struct Port {
    /// Its variable.
    pub setting: &'static str,
    default: u16,
    is_udp: bool,
}

impl Port {
    pub const ALL: [Self; 3] = [Self::HTTP, Self::GOSSIP, Self::TRANSFER];
    /// The gateway (TCP).
    pub const HTTP: Self = Self { setting: "HTTP_PORT", default: 3000, is_udp: false };
    /// Gossip (UDP).
    pub const GOSSIP: Self = Self { setting: "GOSSIP_PORT", default: 4000, is_udp: true };
    /// Transfers between members (TCP).
    pub const TRANSFER: Self = Self { setting: "TRANSFER_PORT", default: 5000, is_udp: false };

    /// Tries to listen on it under this number.
    ///
    /// # Errors
    /// Another program has it, or it needs privileges.
    pub fn try_listen(self, number: u16) -> io::Result<()> {
        let address = (Ipv4Addr::UNSPECIFIED, number);
        if self.is_udp { UdpSocket::bind(address).map(drop) } else { TcpListener::bind(address).map(drop) }
    }
}

/// Replaces a file that only this user can read, whole or not at all, and syncs it and its folder.
pub fn replace_private(path: &Path, text: &str) -> Result<()> {
    // A link, as configuration managers make them, stays a link.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    replace(&target, &target.with_extension("tmp"), Readers::Owner, text.as_bytes())
        .with_context(|| format!("write {}", path.display()))
}

/// Whether the node's libraries read this variable.
fn is_for_runtime(name: &str) -> bool {
    name == "TZ"
        || ["RUST_", "TOKIO_", "MALLOC_", "LD_", "SSL_"].iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_what_a_person_wrote() {
        let mut settings = Settings::parse(
            "# ZONE=old\r\nZONE = \"attic\" # upstairs\nexport A=1\nA=2\nB=\n",
            Syntax::Plain,
        );
        assert_eq!(
            ["ZONE", "A", "B"].map(|name| settings.get(name)),
            [Some("attic".into()), Some("2".into()), None]
        );
        for (name, value) in [("ZONE", "attic"), ("A", "3"), ("C", "4")] {
            settings.set(name, value).expect("plain values");
        }
        settings.set_default("A", "5").expect("a plain value");
        assert_eq!(
            settings.text().lines().collect::<Vec<_>>(),
            ["# ZONE=old", "ZONE = \"attic\" # upstairs", "export A=1", "A=3", "B=", "C=4"]
        );
    }

    #[test]
    fn each_line_without_effect_is_named_with_the_right_spelling_and_without_its_value() {
        let known = ["HISTORY_DAYS", "CAPACITY", "ZONE"];
        let text = "# a\r\rHISTORY_DAY=30\rcapacity=500GB\nZONE: attic\nZONE=a\nTZ=UTC\nCOLOUR=red\nsecret\nexport ZONE=b";
        let expected = [
            "line 3 has no effect: HISTORY_DAY is no setting; did you mean HISTORY_DAYS?",
            "line 4 has no effect: capacity is no setting; did you mean CAPACITY?",
            "line 5 has no effect: ZONE is not set this way; write ZONE=VALUE",
            "line 8 has no effect: COLOUR is no setting; `kepler-node --help` lists them",
            "line 9 has no effect: this is neither NAME=VALUE nor a comment",
            "line 10 has no effect: the service ignores `export ZONE`; remove the word export",
        ];
        assert_eq!(Settings::parse(text, Syntax::Packaged).mistakes(&known), expected);
        assert_eq!(Settings::parse(text, Syntax::Plain).mistakes(&known), expected[..5]);
    }

    #[test]
    fn a_shell_reads_every_value_as_it_was_set() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("kepler.env");
        for value in ["/mnt/Disk # 1", "it's", "$HOME `id` \\\"", "[::1]:4000,nas:4000"] {
            let mut settings = Settings::load(&path, Syntax::Plain).expect("readable");
            settings.set("A", value).expect("one line");
            settings.save(&path).expect("written");
            assert_eq!(
                Settings::load(&path, Syntax::Plain).expect("readable").get("A").as_deref(),
                Some(value)
            );
            let mut shell = std::process::Command::new("sh");
            let read = shell.args(["-c", ". \"$0\"; printf %s \"$A\""]).arg(&path).output().expect("a shell");
            assert_eq!(read.stdout, value.as_bytes());
        }
        assert!(Settings::parse("", Syntax::Plain).set("A", "1\nLD_PRELOAD=x").is_err());
    }
}
