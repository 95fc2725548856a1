//! Which cluster is asked, and what lets us in: as flags and variables say, else as `kepler login` keeps it.
//!
//! Invariant: a saved key goes only to nodes that have the pinned certificate, or without one, to the saved addresses.
//! The one exception is [`PinnedCluster::own_url`].

mod cluster;

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kepler_local::platform::{files, native_folder};
use kepler_local::replace::{Readers, replace};
use kepler_protocol::api::LoginCertificate;
use kepler_protocol::typed;
use reqwest::Url;
use serde::{Deserialize, Serialize};

pub use self::cluster::PinnedCluster;
use self::cluster::has_origin_of;
use crate::address;
use crate::failure::Failure;

/// Whom to ask where nothing is said: a node on this machine.
const DEFAULT_URL: &str = "http://127.0.0.1:3000";

/// The most bytes of the file that are read.
const MAX_FILE: u64 = 64 << 10;

/// Nodes of one cluster, and what lets us in.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// Their addresses, with commas between them.
    pub url: String,
    /// `ID.SECRET` of a key, or the API token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Certificates of the authorities that sign theirs, where those are not the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// With it, requests use TLS under the cluster's certificate, although the addresses begin with `http://`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<PinnedCluster>,
}

/// What flags and variables say.
#[derive(Clone, Default)]
pub struct LoginOptions {
    /// `--url` or `KEPLER_URL`.
    pub url: Option<String>,
    /// `--token` or `KEPLER_TOKEN`.
    pub token: Option<String>,
    /// `--ca-file` or `KEPLER_CA_FILE`.
    pub ca_file: Option<PathBuf>,
}

impl LoginOptions {
    /// Cleans what was typed. An empty setting counts as unset.
    pub fn cleaned(self) -> Self {
        let home = std::env::var_os("HOME").map(PathBuf::from);
        let ca_file = self.ca_file.map(|typed| match typed.to_str() {
            // A path that cannot be cleaned is kept, so that the error from opening it shows what was typed.
            Some(text) if !typed.exists() => typed::path(text, home.as_deref()).unwrap_or(typed),
            _ => typed,
        });
        let url = self.url.map(|url| address::clean(&url)).filter(|url| !url.is_empty());
        Self { url, token: self.token.as_deref().and_then(clean_token), ca_file }
    }
}

/// A key or token as it was pasted. Of the contents of a node's token file it is the first.
pub fn clean_token(text: &str) -> Option<String> {
    let token = *typed::entries(text).first()?;
    Some(token.strip_prefix("Bearer ").unwrap_or(token).to_owned())
}

/// The JSON of a file that may have been edited by hand: without its byte order mark and comment lines.
fn json_text(bytes: &[u8]) -> String {
    let is_comment = |line: &&str| ["#", "//"].iter().any(|start| line.trim_start().starts_with(start));
    typed::decode(bytes).lines().filter(|line| !is_comment(line)).collect::<Vec<_>>().join("\n")
}

impl Login {
    /// What is given, and for the rest what is kept.
    pub fn choose(given: LoginOptions, kept: Option<Self>) -> Self {
        let known = kept.as_ref().zip(given.url.as_deref()).and_then(|(kept, url)| kept.cluster_at(url));
        let kept = kept.filter(|kept| given.url.as_ref().is_none_or(|url| kept.is_for(url)));
        let kept = kept.unwrap_or_else(|| Self { url: DEFAULT_URL.to_owned(), ..Self::default() });
        let mut cluster = match (&given.url, &given.token) {
            (None, _) => kept.cluster,
            (Some(_), None) => kept.cluster.or(known).map(PinnedCluster::keeping_to_url),
            (Some(_), Some(_)) => known.map(PinnedCluster::keeping_to_url),
        };
        if let Some(cluster) = &mut cluster
            && given.url.as_ref().is_some_and(|url| *url != kept.url)
        {
            cluster.node = None;
        }
        Self {
            url: given.url.unwrap_or(kept.url),
            token: given.token.or(kept.token),
            ca_file: given.ca_file.or(kept.ca_file),
            cluster,
        }
    }

    /// Whether all of these addresses are among its own.
    pub fn is_for(&self, urls: &str) -> bool {
        let each =
            |urls: &str| urls.split(',').map(|url| url.trim().trim_end_matches('/').to_owned()).collect();
        let (own, asked): (Vec<String>, Vec<String>) = (each(&self.url), each(urls));
        let is_member = |url| self.cluster.as_ref().is_some_and(|cluster| cluster.addresses.contains(url));
        asked.iter().all(|url| own.contains(url) || is_member(url))
    }

    /// Whether its address is [`PinnedCluster::own_url`].
    pub fn is_for_own_node(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.own_url.as_ref() == Some(&self.url))
    }

    /// The pinned certificate, if any of these addresses uses plain HTTP and is known to lead to its cluster.
    pub fn certificate_at(&self, urls: &str) -> Option<&LoginCertificate> {
        let cluster = self.cluster.as_ref()?;
        let is_typed = |url: &Url| self.url.split(',').any(|typed| has_origin_of(typed, url));
        let mut plain =
            urls.split(',').filter_map(|url| Url::parse(url).ok()).filter(|url| url.scheme() == "http");
        plain.any(|url| is_typed(&url) || cluster.is_known_at(&url)).then_some(&cluster.certificate)
    }

    /// Its cluster, if all of these addresses are known to lead there. Loopback needs no pin.
    fn cluster_at(&self, urls: &str) -> Option<PinnedCluster> {
        let is_known = |url: &str| !address::is_loopback(url) && self.certificate_at(url).is_some();
        if urls.split(',').all(is_known) { self.cluster.clone() } else { None }
    }

    /// Whether the two differ at most in what they have learned of their cluster.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let certificate = |login: &Self| login.cluster.as_ref().map(|cluster| cluster.certificate.clone());
        self.url == other.url
            && self.token == other.token
            && self.ca_file == other.ca_file
            && certificate(self) == certificate(other)
    }

    /// Whether one of the other's addresses is known to lead to this one's cluster.
    pub(crate) fn shares_a_machine(&self, other: &Self) -> bool {
        let members = other.cluster.iter().flat_map(|cluster| &cluster.addresses);
        members.chain([&other.url]).any(|url| self.is_for(url) || self.certificate_at(url).is_some())
    }

    /// What the file holds; `None` where there is none.
    ///
    /// # Errors
    /// It cannot be read, or holds something else.
    pub fn load(path: &Path) -> Result<Option<Self>> {
        let Some(mut login) = Self::read(path)? else { return Ok(None) };
        if let Some(cluster) = &mut login.cluster {
            cluster.file = Some(path.to_owned());
        }
        Ok(Some(login))
    }

    fn read(path: &Path) -> Result<Option<Self>> {
        let mut json = Vec::new();
        let read = File::open(path).and_then(|file| file.take(MAX_FILE).read_to_end(&mut json));
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
            Ok(_) => serde_json::from_str(&json_text(&json)).map(Some).map_err(|error| {
                let path = path.display();
                Failure::Usage(format!(
                    "{path} is not a valid login file: {error}; run `kepler login` to replace it"
                ))
                .into()
            }),
        }
    }

    /// Replaces the saved login by what `change` makes of it, if anything.
    pub(crate) fn update(path: &Path, change: impl FnOnce(Self) -> Option<Self>) -> Result<()> {
        let Some(changed) = Self::load(path)?.and_then(change) else { return Ok(()) };
        // After `sudo -E`, the user could not read the file that root has written.
        if files::is_foreign(&path.metadata()?) {
            return Ok(());
        }
        changed.save(&path.canonicalize()?)
    }

    /// Writes the file, whole or not at all, and lets nobody else read it.
    pub fn save(&self, path: &Path) -> Result<()> {
        let write = || {
            if let Some(folder) = path.parent() {
                files::create_private_folder(folder)?;
            }
            // Two logins at once must not share the temporary file.
            let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
            replace(path, &temporary, Readers::Owner, &serde_json::to_vec(self)?)
        };
        write().with_context(|| format!("write {}", path.display()))
    }
}

/// Where it is kept: `login.json` in the folder for settings of this user.
///
/// # Errors
/// Neither XDG_CONFIG_HOME nor HOME says where that is.
pub fn path() -> Result<PathBuf> {
    Ok(user_folder("XDG_CONFIG_HOME", ".config")?.join("login.json"))
}

/// This program's folder in the one that an XDG variable names, or else where the system keeps such files: on Linux,
/// in `default` below the home of this user.
///
/// # Errors
/// Neither that variable nor HOME is set.
pub fn user_folder(variable: &str, default: &str) -> Result<PathBuf> {
    let folder =
        |variable: &str| std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let found = folder(variable)
        .or_else(|| native_folder(variable))
        .or_else(|| folder("HOME").map(|home| home.join(default)));
    let unset = || {
        Failure::Usage(format!(
            "neither HOME nor {variable} is set, and kepler needs one of them for its own files"
        ))
    };
    Ok(found.ok_or_else(unset)?.join("kepler"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> Login {
        Login {
            url: "https://a:1,https://b:2".to_owned(),
            token: Some("secret".to_owned()),
            ca_file: Some("/ca.pem".into()),
            cluster: None,
        }
    }

    #[test]
    fn what_is_given_goes_before_what_is_kept() {
        assert!(Login::choose(LoginOptions::default(), Some(kept())) == kept());
        assert_eq!(Login::choose(LoginOptions::default(), None).url, DEFAULT_URL);
        let token = LoginOptions { token: Some("other".to_owned()), ..LoginOptions::default() };
        let chosen = Login::choose(token, Some(kept()));
        assert!(chosen == Login { token: Some("other".to_owned()), ..kept() });
    }

    #[test]
    fn a_saved_key_never_goes_without_its_pin() {
        let mut cluster = PinnedCluster::new(LoginCertificate { public_key: String::new() });
        cluster.addresses.push("http://c:3".to_owned());
        let pinned = Login { cluster: Some(cluster), ..kept() };
        let mut given = LoginOptions { url: Some("http://c:3".to_owned()), ..LoginOptions::default() };
        let chosen = Login::choose(given.clone(), Some(pinned.clone()));
        assert!(chosen.token.is_some() && chosen.cluster.is_some_and(|cluster| cluster.keeps_to_url));
        given.token = Some("other".to_owned());
        assert!(
            Login::choose(given.clone(), Some(pinned.clone())).cluster.is_some(),
            "another key uses it too"
        );
        given.url = Some("http://c:3,http://d:4".to_owned());
        assert!(Login::choose(given, Some(pinned)).cluster.is_none());
    }

    #[test]
    fn the_certificate_is_expected_at_every_spelling_of_a_known_address() {
        let mut cluster = PinnedCluster::new(LoginCertificate { public_key: String::new() });
        cluster.addresses.push("http://b:2".to_owned());
        cluster.set_substitute(Some("http://c:3"), 0);
        cluster.local_name = Some("kepler-3f9a.local".to_owned());
        let login = Login { url: "http://a:1".to_owned(), cluster: Some(cluster), ..Login::default() };
        for known in
            ["http://A:1/files", "https://new,http://b:2", "http://c:3", "http://kepler-3f9a.local.:1"]
        {
            assert!(login.certificate_at(known).is_some(), "{known}");
        }
        for other in ["http://a:2", "https://a:1", "https://kepler-3f9a.local"] {
            assert!(login.certificate_at(other).is_none(), "{other}");
        }
    }

    #[test]
    fn a_pasted_token_is_cleaned() {
        for pasted in ["secret\r", " 'secret' ", "Bearer secret", "\u{feff}# tokens\r\nsecret\r\nolder\r\n"] {
            assert_eq!(clean_token(pasted).as_deref(), Some("secret"), "{pasted:?}");
        }
        assert_eq!(clean_token("\"\""), None);
    }

    #[test]
    fn a_login_file_may_have_a_byte_order_mark_and_comments() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let json = serde_json::to_string(&kept()).expect("JSON");
        std::fs::write(&file, format!("\u{feff}# home cluster\r\n{json}\r\n")).expect("written");
        assert!(Login::load(file.path()).expect("read") == Some(kept()));
    }

    #[test]
    fn a_key_goes_to_no_address_but_its_own() {
        let at = |url: &str| {
            Login::choose(LoginOptions { url: Some(url.to_owned()), ..LoginOptions::default() }, Some(kept()))
        };
        for own in ["https://a:1/", "https://b:2, https://a:1"] {
            assert_eq!(at(own).token.as_deref(), Some("secret"), "{own}");
        }
        for other in ["http://a:1", "https://a:1,https://c:3", "https://a:11", ""] {
            assert!(at(other).token.is_none() && at(other).ca_file.is_none(), "{other}");
        }
    }
}
