//! How this node was installed, so that its advice fits.

use std::env::var_os;
use std::io;

use kepler_api::SettingsSource;
use rustix::process::{getegid, geteuid};

/// `kepler` names the source when it starts a node. systemd sets `INVOCATION_ID`.
pub fn settings_source() -> SettingsSource {
    match var_os("KEPLER_SETTINGS_SOURCE") {
        Some(source) if source == "user-file" => SettingsSource::UserFile,
        None if var_os("INVOCATION_ID").is_some() => SettingsSource::SystemService,
        _ => SettingsSource::Environment,
    }
}

/// Whether `kepler run` would found another cluster if the volume were missing.
pub fn has_new_cluster_setting() -> bool {
    var_os("NEW_CLUSTER").is_some_and(|value| value == "yes")
}

/// Adds the remedy to an error of a folder that this user may not use.
pub fn explain_denied_folder(error: anyhow::Error) -> anyhow::Error {
    let is_denied = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::PermissionDenied);
    if !is_denied {
        return error;
    }
    let user = geteuid().as_raw();
    let group = getegid().as_raw();
    anyhow::anyhow!(
        "{error:#}. The node runs as user {user}: give it the folder with `sudo chown -R {user}:{group} FOLDER`, for a \
         container on its host"
    )
}
