//! Keys, tokens and certificates, and when they are required.

use std::path::{Path, PathBuf};

use kepler_api::{ChosenId, ChosenSecret};
use kepler_members::wire::seal::MAX_KEYS;
use kepler_types::lock_out::{FILE, MemberSecrets};
use kepler_types::name::Name;
use kepler_types::typed;

use super::network::NetworkConfig;
use crate::config::certificate::Certificate;
use crate::config::reader::{Reader, declare};
use crate::config::secret::{ApiTokens, ClusterKey};
use crate::config::{lock_out, parse};

/// A key cannot have more grants.
const MAX_BUCKETS: usize = 32;

#[derive(Clone, Debug)]
pub struct SecurityConfig {
    /// The first sends, all are accepted. On loopback they may be derived from the tokens, or absent.
    pub cluster_keys: Vec<ClusterKey>,
    pub api_tokens: ApiTokens,
    pub anonymous: Anonymous,
    /// Without one, the HTTP port speaks plain HTTP.
    pub certificate: Option<Certificate>,
    /// The files that the fields above came from. They are reloaded when they change.
    pub files: Vec<PathBuf>,
    pub initial_key: Option<InitialKey>,
    /// The keys and tokens above, with the lock-out that led to them.
    pub lock_out: MemberSecrets,
    pub lock_out_file: PathBuf,
}

/// An S3 key and its buckets, which a cluster creates once.
#[derive(Clone, Debug)]
pub struct InitialKey {
    pub access_key: ChosenId,
    pub secret_key: ChosenSecret,
    /// The folders of `S3_BUCKETS`. Without any, the key is for the whole store.
    pub buckets: Vec<Name>,
}

/// What HTTP clients without a token may do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Anonymous {
    /// Nothing where a token is set; everything where none is, which is allowed on loopback only.
    #[default]
    None,
    Read,
}

pub fn read(reader: &mut Reader, network: &NetworkConfig, data_dir: &Path) -> SecurityConfig {
    let keys = declare(reader, "CLUSTER_KEY")
        .help(
            "Up to 8 cluster keys, 64 hex digits each, comma-separated; the first is used to send, all are \
             accepted. Prefer the variable or a file: every user of the machine can read flags",
        )
        .secret();
    let key_file = declare(reader, "CLUSTER_KEY_FILE")
        .help("File of cluster keys, mode 0600; instead of CLUSTER_KEY")
        .file();
    let mut cluster_keys = keys.parse_list(reader, key_file.as_deref(), cluster_keys);

    let tokens = declare(reader, "API_TOKEN")
        .help(
            "Tokens that HTTP clients must send, 16 to 256 visible ASCII characters each, comma-separated. \
             On loopback without CLUSTER_KEY, the cluster key is derived from them. Prefer the variable or a \
             file: every user can read flags",
        )
        .secret();
    let token_file =
        declare(reader, "API_TOKEN_FILE").help("File of API tokens, mode 0600; instead of API_TOKEN").file();
    let (mut api_tokens, derived_keys) = tokens.parse_list(reader, token_file.as_deref(), |tokens| {
        let keys: Vec<_> = tokens.iter().copied().take(MAX_KEYS).map(ClusterKey::derived_from).collect();
        Ok((ApiTokens::parse(tokens.iter().copied())?, keys))
    });

    let tls_cert_file = declare(reader, "TLS_CERT_FILE")
        .help(
            "PEM file with the https certificate and its chain. It is reloaded when it changes, like all \
             secret files",
        )
        .file();
    let tls_key_file =
        declare(reader, "TLS_KEY_FILE").help("PEM file with the certificate's private key, mode 0600").file();
    let certificate = certificate(reader, tls_cert_file.as_deref(), tls_key_file.as_deref());

    let anonymous = declare(reader, "ANONYMOUS")
        .help("Permission of clients without a token: none or read")
        .default("none")
        .parse(|text| match text.to_ascii_lowercase().as_str() {
            "none" => Ok(Anonymous::None),
            "read" => Ok(Anonymous::Read),
            other => Err(format!("{} is neither none nor read", parse::quoted(other))),
        });

    if cluster_keys.is_empty() && network.bind.is_loopback() {
        // Without a key, any local process could join the cluster and bypass the token.
        cluster_keys = derived_keys;
    } else if cluster_keys.is_empty() {
        let reason = "which other machines can reach: create one with `kepler key generate`";
        report_missing(reader, "CLUSTER_KEY", &format!("BIND_ADDR={}", network.bind), reason);
    }
    if api_tokens.is_empty() && anonymous != Anonymous::Read {
        check_missing_token(reader, network);
    }
    let files = [key_file, token_file, tls_cert_file, tls_key_file];
    let files = files.into_iter().flatten().map(PathBuf::from).collect();
    let initial_key = read_initial_key(reader);
    let lock_out_file = data_dir.join(FILE);
    let lock_out = lock_out::apply(reader, &lock_out_file, &mut cluster_keys, &mut api_tokens)
        .map_err(|why| reader.fault("DATA_DIR", format!("cannot read {}: {why}", lock_out_file.display())))
        .unwrap_or_default();
    SecurityConfig {
        cluster_keys,
        api_tokens,
        anonymous,
        certificate,
        files,
        initial_key,
        lock_out,
        lock_out_file,
    }
}

fn read_initial_key(reader: &mut Reader) -> Option<InitialKey> {
    let earlier_faults = reader.faults.len();
    let access_key = declare(reader, "S3_ACCESS_KEY")
        .help(
            "S3 access key to create at the first start: 3 to 128 letters, digits and `_-.@+`. A revoked one \
             is not created again",
        )
        .optional(|text| text.parse::<ChosenId>().map_err(|error| error.to_string()));
    let secret = declare(reader, "S3_SECRET_KEY")
        .help("Its secret key, 8 to 128 characters. Prefer the variable or a file: every user can read flags")
        .secret();
    let secret_file = declare(reader, "S3_SECRET_KEY_FILE")
        .help("File with that secret key, mode 0600; instead of S3_SECRET_KEY")
        .file();
    let secret_key = secret.parse(reader, secret_file.as_deref(), |text| {
        let secret = ChosenSecret::try_from(typed::value(text).to_owned());
        Ok((secret.map_err(|error| error.to_string())?, 1))
    });
    let buckets = declare(reader, "S3_BUCKETS")
        .help(
            "Up to 32 buckets to create with that key, comma-separated. The key gets admin permission on \
             them, or without this on all files",
        )
        .optional(buckets);
    if reader.faults.len() > earlier_faults {
        return None;
    }
    match (access_key, secret_key) {
        (Some(access_key), Some(secret_key)) => {
            return Some(InitialKey { access_key, secret_key, buckets: buckets.unwrap_or_default() });
        }
        (Some(_), None) => reader.fault("S3_ACCESS_KEY", "is set without S3_SECRET_KEY: set both or neither"),
        (None, Some(_)) => reader.fault("S3_SECRET_KEY", "is set without S3_ACCESS_KEY: set both or neither"),
        (None, None) if buckets.is_some() => {
            reader.fault("S3_BUCKETS", "needs S3_ACCESS_KEY and S3_SECRET_KEY")
        }
        (None, None) => {}
    }
    None
}

/// Only a node that no other machine can reach may lack a token. A proxy or `HTTP_BIND_ADDR` exposes one on loopback too.
fn check_missing_token(reader: &mut Reader, network: &NetworkConfig) {
    let risk = "or every visitor could change and delete all files; set ANONYMOUS=read instead for a \
                read-only node";
    if !network.bind.is_loopback() {
        let reason = "which other machines can reach; or set ANONYMOUS=read for read-only access";
        report_missing(reader, "API_TOKEN", &format!("BIND_ADDR={}", network.bind), reason);
    } else if let Some(url) = network.public_urls.iter().find(|url| !url.host.is_loopback()) {
        report_missing(reader, "API_TOKEN", &format!("PUBLIC_URL={url}"), risk);
    } else if !network.http_bind.is_loopback() {
        report_missing(reader, "API_TOKEN", &format!("HTTP_BIND_ADDR={}", network.http_bind), risk);
    }
}

/// A secret whose variable or file already has a fault is not reported as missing too.
fn report_missing(reader: &mut Reader, variable: &str, cause: &str, reason: &str) {
    if !reader.faults.iter().any(|fault| fault.variable.starts_with(variable)) {
        reader.fault(variable, format!("is required with {cause}, {reason}"));
    }
}

fn cluster_keys(entries: &[&str]) -> Result<Vec<ClusterKey>, String> {
    let keys = entries.iter().copied().map(ClusterKey::parse).collect::<Result<Vec<_>, _>>()?;
    if keys.len() > MAX_KEYS {
        return Err(format!("there are more than {MAX_KEYS} keys: remove those that no node uses any more"));
    }
    Ok(keys)
}

fn certificate(reader: &mut Reader, chain: Option<&str>, key: Option<&str>) -> Option<Certificate> {
    match (chain, key) {
        (Some(chain), Some(key)) => match Certificate::read(chain, key) {
            Ok(certificate) => return Some(certificate),
            Err((variable, message)) => reader.fault(variable, message),
        },
        (Some(_), None) => reader.fault("TLS_CERT_FILE", "is set without TLS_KEY_FILE: set both or neither"),
        (None, Some(_)) => reader.fault("TLS_KEY_FILE", "is set without TLS_CERT_FILE: set both or neither"),
        (None, None) => {}
    }
    None
}

/// The folders of a list of buckets.
fn buckets(text: &str) -> Result<Vec<Name>, String> {
    let folder = |bucket: &str| match format!("{bucket}/").parse() {
        Ok(folder) if bucket.len() <= 63 && !bucket.contains(['/', ' ', ':', ';']) => Ok(folder),
        _ => Err(format!("{} is not a bucket name such as media", parse::quoted(bucket))),
    };
    let folders = parse::list(text).map(folder).collect::<Result<Vec<Name>, _>>()?;
    if !(1..=MAX_BUCKETS).contains(&folders.len()) {
        return Err(format!("must list 1 to {MAX_BUCKETS} buckets"));
    }
    Ok(folders)
}
