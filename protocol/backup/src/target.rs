//! Where a backup goes, as an admin types it.

use std::fmt;
use std::str::FromStr;

use kepler_api::S3Credentials;
use kepler_types::node_id::NodeId;
use url::Url;

const MAX_TEXT: usize = 1_024;

/// Takes the place of `s3` to ask for virtual-host addressing.
const S3_VHOST: &str = "s3+vhost";

const TEMPORARY_CREDENTIALS: &str = "the credentials are temporary (AWS_SESSION_TOKEN is set), and runs fail once they \
    expire: remove the backup, and add it again with a permanent key";

const HIDDEN_VERSIONS: &str = "Backblaze B2 keeps deleted files as hidden versions, and bills them: a prune frees space only \
    if the bucket has a lifecycle rule such as \"Keep only the last version\"";

/// The place of a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// `s3:https://HOST/BUCKET/PREFIX`
    S3 {
        /// The server, without a path.
        endpoint: Url,
        bucket: String,
        /// Empty, or with a slash at its end.
        prefix: String,
        /// Whether the admin has asked for requests to `BUCKET.HOST`, by writing `s3+vhost:`.
        is_virtual_host: bool,
    },
    /// `NODE:/PATH`
    Disk {
        /// The member that has the disk.
        node: NodeId,
        /// An absolute path without `.` and `..`.
        path: String,
    },
}

/// A text that is no target. It is not repeated, since it may contain a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid target: {0}")]
pub struct InvalidTarget(&'static str);

impl Target {
    /// The only member that can reach it, if it is a disk.
    pub const fn node(&self) -> Option<NodeId> {
        if let Self::Disk { node, .. } = self { Some(*node) } else { None }
    }

    /// What works today, but is likely to fail or to cost money later.
    pub fn warnings(&self, credentials: Option<&S3Credentials>) -> Vec<String> {
        let Self::S3 { endpoint, .. } = self else { return Vec::new() };
        let mut warnings = Vec::new();
        if credentials.and_then(|it| it.token.as_ref()).is_some_and(|token| !token.is_empty()) {
            warnings.push(TEMPORARY_CREDENTIALS.to_owned());
        }
        if endpoint.domain().is_some_and(|host| host.ends_with(".backblazeb2.com")) {
            warnings.push(HIDDEN_VERSIONS.to_owned());
        }
        warnings
    }
}

impl FromStr for Target {
    type Err = InvalidTarget;

    fn from_str(text: &str) -> Result<Self, InvalidTarget> {
        const FORM: InvalidTarget = InvalidTarget("expected s3:https://HOST/BUCKET/PREFIX or NODE:/PATH");
        if text.len() > MAX_TEXT || text.trim().contains(char::is_control) {
            return Err(InvalidTarget("it has over 1,024 bytes, or a control character"));
        }
        // `s3://BUCKET` names no server.
        let (kind, rest) =
            text.trim().split_once(':').filter(|(_, rest)| !rest.starts_with("//")).ok_or(FORM)?;
        let (scheme, rest) =
            rest.split_once("://").filter(|_| !rest.starts_with('/')).unwrap_or(("https", rest));
        let segments: Vec<&str> = rest.split('/').filter(|segment| !segment.is_empty()).collect();
        if segments.iter().any(|segment| matches!(*segment, "." | "..")) {
            return Err(InvalidTarget("its path has a . or .. segment"));
        }
        match (kind, scheme, &segments[..]) {
            _ if rest.starts_with('/') => Ok(Self::Disk {
                node: kind.parse().map_err(|_| FORM)?,
                path: format!("/{}", segments.join("/")),
            }),
            ("s3" | S3_VHOST, ..) if rest.contains(['@', '?', '#']) => Err(InvalidTarget(
                "it has @, ? or #: give the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            )),
            ("s3" | S3_VHOST, "http" | "https", [host, bucket, prefix @ ..]) => Ok(Self::S3 {
                endpoint: Url::parse(&format!("{scheme}://{host}")).map_err(|_| FORM)?,
                bucket: (*bucket).to_owned(),
                prefix: prefix.iter().flat_map(|segment| [segment, "/"]).collect(),
                is_virtual_host: kind == S3_VHOST,
            }),
            _ => Err(FORM),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::S3 { endpoint, bucket, prefix, is_virtual_host } => {
                let kind = if *is_virtual_host { S3_VHOST } else { "s3" };
                f.write_str(format!("{kind}:{endpoint}{bucket}/{prefix}").trim_end_matches('/'))
            }
            Self::Disk { node, path } => write!(f, "{node}:{path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_credentials_and_hidden_versions_are_warned_of() {
        let warnings = |target: &str, token: Option<&str>| {
            let token = token.map(str::to_owned);
            let credentials = S3Credentials { key_id: "a".into(), secret: "b".into(), token, region: None };
            target.parse::<Target>().unwrap().warnings(Some(&credentials))
        };
        assert_eq!(
            warnings("s3:s3.us-west-004.backblazeb2.com/b", Some("t")),
            [TEMPORARY_CREDENTIALS, HIDDEN_VERSIONS]
        );
        assert!(warnings("s3:host.test/b", None).is_empty());
        assert!(warnings("nas:/mnt", Some("t")).is_empty());
    }

    #[test]
    fn a_target_has_one_spelling_and_holds_no_secret() {
        for (typed, clean) in [
            (" s3:HOST.test/b/\n", "s3:https://host.test/b"),
            ("s3:http://[::1]:9000//b/my home/", "s3:http://[::1]:9000/b/my home"),
            ("s3+vhost:host.test/b/home", "s3+vhost:https://host.test/b/home"),
            ("nas:/mnt//usb/", "nas:/mnt/usb"),
        ] {
            assert_eq!(typed.parse::<Target>().unwrap().to_string(), clean);
            assert_eq!(typed.parse::<Target>(), clean.parse());
        }
        let long = format!("nas:/{}", "a".repeat(MAX_TEXT));
        for bad in [
            "",
            "/mnt",
            "nas:mnt",
            "nas:/a/../b",
            "s3://b/c",
            "https://h/b",
            "s3:h",
            "s3:https://k:s@h/b",
            &long,
        ] {
            assert!(bad.parse::<Target>().is_err(), "{bad}");
        }
    }
}
