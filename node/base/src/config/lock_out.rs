//! Overrides the configured secrets that `kepler cluster lock-out` has replaced.

use std::io::ErrorKind;
use std::path::Path;

use kepler_types::lock_out::{LockOutState, MemberSecrets};

use super::reader::Reader;
use super::secret::{ApiTokens, ClusterKey};

/// Changes `keys` and `tokens` as `file` says. An error must stop the node, or the stolen secrets would work again.
pub fn apply(
    reader: &mut Reader,
    file: &Path,
    keys: &mut Vec<ClusterKey>,
    tokens: &mut ApiTokens,
) -> Result<MemberSecrets, String> {
    let saved = load(file)?;
    let mut configured: Vec<String> = keys.iter().map(|key| hex::encode(key.expose())).collect();
    if let Some(LockOutState { plan, .. }) = &saved {
        // A loopback node whose only setting is the new token has derived a key that no member uses.
        let derived = hex::encode(ClusterKey::derived_from(&plan.api_token).expose());
        for key in configured.iter_mut().filter(|key| **key == derived) {
            key.clone_from(&plan.cluster_key);
        }
    }
    let secrets = MemberSecrets::new(configured.clone(), tokens.expose().to_vec(), saved);
    if secrets.cluster_keys != configured {
        reader.print_as_locked_out("CLUSTER_KEY", secrets.cluster_keys.len());
    }
    if secrets.api_tokens != tokens.expose() {
        reader.print_as_locked_out("API_TOKEN", secrets.api_tokens.len());
    }
    *keys = secrets.cluster_keys.iter().map(|key| ClusterKey::parse(key)).collect::<Result<_, _>>()?;
    *tokens = ApiTokens::parse(secrets.api_tokens.iter().map(String::as_str))?;
    Ok(secrets)
}

fn load(file: &Path) -> Result<Option<LockOutState>, String> {
    match std::fs::read(file) {
        Ok(bytes) => LockOutState::from_bytes(&bytes).map(Some).ok_or_else(|| {
            "it is damaged; delete it, and join with a new invitation before the next start".to_owned()
        }),
        Err(error) => match error.kind() {
            ErrorKind::NotFound => Ok(None),
            // The store refuses such a data directory, and has better advice.
            ErrorKind::NotADirectory | ErrorKind::InvalidFilename | ErrorKind::InvalidInput => Ok(None),
            ErrorKind::PermissionDenied if !file.exists() => Ok(None),
            _ => Err(error.to_string()),
        },
    }
}
