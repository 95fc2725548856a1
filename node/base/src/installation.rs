//! How this node was installed, so that its advice fits.

use std::env::var_os;
use std::io;

use rustix::process::{getegid, geteuid};

/// Where the node's settings are changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsSource {
    /// By `sudo kepler init`.
    SystemService,
    /// By `kepler init --user`.
    UserFile,
    /// In the variables or flags that it is started with, as in a container.
    Environment,
}

impl SettingsSource {
    /// `kepler` names the source when it starts a node. systemd sets `INVOCATION_ID`.
    pub fn of_this_process() -> Self {
        match var_os("KEPLER_SETTINGS_SOURCE") {
            Some(source) if source == "user-file" => Self::UserFile,
            None if var_os("INVOCATION_ID").is_some() => Self::SystemService,
            _ => Self::Environment,
        }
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
