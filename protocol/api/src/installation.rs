//! How a node was installed, so that advice names commands that work on its machine.

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where a node's settings are changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "kebab-case")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum SettingsSource {
    /// By `sudo kepler init`.
    #[n(0)]
    SystemService,
    /// By `kepler init --user`.
    #[n(1)]
    UserFile,
    /// In the variables or flags that it is started with, as in a container.
    #[n(2)]
    #[serde(other)]
    Environment,
}

impl SettingsSource {
    /// The clause that tells a person how to apply `settings`, each a `NAME=VALUE` that needs no quotes.
    /// Without a `source`, it covers every kind of installation.
    pub fn advice(source: Option<Self>, settings: &[&str]) -> String {
        let flags = Vec::from_iter(settings.iter().copied().map(init_flag)).join(" ");
        let variables = settings.join(" and ");
        match source {
            Some(Self::SystemService) => format!("run `sudo kepler init {flags}`"),
            Some(Self::UserFile) => format!("run `kepler init --user {flags}`"),
            Some(Self::Environment) => {
                format!("restart the node, or recreate its container, with {variables} in its environment")
            }
            None => format!(
                "run `kepler init {flags}` (with sudo for the package; in a container, set {variables})"
            ),
        }
    }
}

/// `--address` also checks that the node can be reached there.
fn init_flag(setting: &str) -> String {
    match setting.strip_prefix("ADVERTISE_ADDR=") {
        Some(address) => format!("--address {address}"),
        None => format!("--set {setting}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_only_a_command_that_the_installation_has() {
        let advice = |source| SettingsSource::advice(Some(source), &["A=1", "B=2"]);
        assert_eq!(advice(SettingsSource::SystemService), "run `sudo kepler init --set A=1 --set B=2`");
        assert_eq!(advice(SettingsSource::UserFile), "run `kepler init --user --set A=1 --set B=2`");
        assert!(!advice(SettingsSource::Environment).contains("kepler"));
    }
}
