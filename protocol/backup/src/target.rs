//! Where a backup goes, as an admin types it.

use std::fmt;
use std::str::FromStr;

use kepler_types::node_id::NodeId;
use url::Url;

const MAX_TEXT: usize = 1_024;

/// The place of a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// `s3:https://HOST/BUCKET/PREFIX`
    S3 {
        /// The server, without a path.
        endpoint: Url,
        /// The bucket.
        bucket: String,
        /// Empty, or with a slash at its end.
        prefix: String,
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
            ("s3", ..) if rest.contains(['@', '?', '#']) => Err(InvalidTarget(
                "it has @, ? or #: give the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            )),
            ("s3", "http" | "https", [host, bucket, prefix @ ..]) => Ok(Self::S3 {
                endpoint: Url::parse(&format!("{scheme}://{host}")).map_err(|_| FORM)?,
                bucket: (*bucket).to_owned(),
                prefix: prefix.iter().flat_map(|segment| [segment, "/"]).collect(),
            }),
            _ => Err(FORM),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::S3 { endpoint, bucket, prefix } => {
                f.write_str(format!("s3:{endpoint}{bucket}/{prefix}").trim_end_matches('/'))
            }
            Self::Disk { node, path } => write!(f, "{node}:{path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_has_one_spelling_and_holds_no_secret() {
        for (typed, clean) in [
            (" s3:HOST.test/b/\n", "s3:https://host.test/b"),
            ("s3:http://[::1]:9000//b/my home/", "s3:http://[::1]:9000/b/my home"),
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
