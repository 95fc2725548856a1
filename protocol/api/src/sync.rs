//! What two-way sync asks of the cluster and tells it: the fate of versions, approved deletions, and each device's state.

use std::fmt;
use std::str::FromStr;

use kepler_types::access::{CallerId, UserName};
use kepler_types::name::{MAX_NAME_BYTES, Name};
use kepler_types::time::UnixMillis;
use kepler_types::wording::one_line;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most versions in one [`FileVersions`].
pub const MAX_FILE_VERSIONS: usize = 500;

/// The longest id of a sync, and the longest name of a device, in bytes.
const MAX_LABEL_BYTES: usize = 64;

/// The longest reason, in bytes.
const MAX_REASON_BYTES: usize = 500;

/// The answer of `GET /v1/fate/{name}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct VersionFate {
    /// What became of the version.
    pub fate: Fate,
}

/// What became of a version of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Fate {
    /// It is the head, or a conflict.
    Current,
    /// A later write or delete has superseded it.
    Superseded,
    /// The node has no evidence of either. The version may have been lost.
    Unknown,
}

/// Versions of files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FileVersions {
    /// At most 500.
    pub versions: Vec<FileVersion>,
}

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FileVersion {
    /// The file's name.
    pub name: Name,
    /// The version: an ETag without the quotes.
    pub version: String,
}

impl FileVersion {
    /// This version of the file `name`.
    pub const fn new(name: Name, version: String) -> Self {
        Self { name, version }
    }
}

/// The answer of `GET /v1/syncs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Syncs {
    /// The stuck ones first, then by user, device and folder.
    pub syncs: Vec<SyncInfo>,
}

/// The two-way sync of one folder on one device, as it last reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SyncInfo {
    /// Identifies it, also as the subject of a `sync-stuck` problem.
    pub id: String,
    /// The key that it uses.
    pub key: CallerId,
    /// The user whom that key belongs to.
    pub user: Option<UserName>,
    /// The device's own name.
    pub device: String,
    /// The folder in the store; empty for all folders.
    pub folder: String,
    /// Since when it has been stuck, RFC 3339; null if it is not.
    pub stuck_since: Option<UnixMillis>,
    /// Why it is stuck, in the device's words.
    pub reason: Option<String>,
    /// When it was last up to date, RFC 3339. This is recorded once an hour.
    pub last_sync: Option<UnixMillis>,
    /// When it last reported, RFC 3339. This is recorded once an hour.
    pub last_contact: UnixMillis,
    /// Whether it has reported within the last three hours.
    pub is_running: bool,
}

/// What a sync is doing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum SyncState {
    /// It has changes to transfer.
    Working,
    /// It is up to date.
    Synced,
    /// Something cannot be synchronized, for this reason.
    Stuck(String),
}

/// What a running sync says about itself, in the header `Kepler-Sync` of `GET /v1/changes`.
///
/// Invariant: all texts are bounded and have no control characters, and the id has only letters and digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncReport {
    id: String,
    device: String,
    folder: String,
    state: SyncState,
}

/// A header that is no [`SyncReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid Kepler-Sync header: expected id, device, folder and state, encoded like a query string, with an id of 1 to 64 \
     letters and digits"
)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct InvalidSyncReport;

impl SyncReport {
    /// The name of the header.
    pub const HEADER: &str = "Kepler-Sync";

    /// A report. Texts that are too long are cut.
    ///
    /// # Errors
    /// The id is not 1 to 64 letters and digits.
    pub fn new(id: &str, device: &str, folder: &str, state: SyncState) -> Result<Self, InvalidSyncReport> {
        if !(1..=MAX_LABEL_BYTES).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        {
            return Err(InvalidSyncReport);
        }
        let state = match state {
            SyncState::Stuck(reason) => SyncState::Stuck(one_line(&reason, MAX_REASON_BYTES)),
            other => other,
        };
        Ok(Self {
            id: id.to_owned(),
            device: one_line(device, MAX_LABEL_BYTES),
            folder: one_line(folder, MAX_NAME_BYTES),
            state,
        })
    }

    /// Tells this sync from the others of its key.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The device's own name.
    pub fn device(&self) -> &str {
        &self.device
    }

    /// The folder in the store.
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// What the sync is doing.
    pub const fn state(&self) -> &SyncState {
        &self.state
    }
}

impl fmt::Display for SyncReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        write!(f, "id={}&device={}&folder={}&state=", self.id, encode(&self.device), encode(&self.folder))?;
        match &self.state {
            SyncState::Working => f.write_str("working"),
            SyncState::Synced => f.write_str("synced"),
            SyncState::Stuck(reason) => write!(f, "stuck&reason={}", encode(reason)),
        }
    }
}

impl FromStr for SyncReport {
    type Err = InvalidSyncReport;

    /// Later releases may add fields, which are ignored, and states, which count as working.
    fn from_str(header: &str) -> Result<Self, InvalidSyncReport> {
        let field = |name: &str| -> Result<String, InvalidSyncReport> {
            let mut fields = header.split('&').filter_map(|field| field.split_once('='));
            let (_, value) = fields.find(|(key, _)| *key == name).ok_or(InvalidSyncReport)?;
            Ok(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
        };
        let state = match field("state")?.as_str() {
            "synced" => SyncState::Synced,
            "stuck" => SyncState::Stuck(field("reason").unwrap_or_default()),
            _ => SyncState::Working,
        };
        Self::new(&field("id")?, &field("device")?, &field("folder")?, state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_its_header() {
        for state in [SyncState::Working, SyncState::Synced, SyncState::Stuck("a&b=c+d 100%".to_owned())] {
            let report = SyncReport::new("a1", "Zoë's laptop", "Fotos/日本/", state).unwrap();
            assert_eq!(report.to_string().parse(), Ok(report));
        }
    }

    #[test]
    fn the_longest_report_is_one_line_that_a_proxy_accepts() {
        let long = "日\n".repeat(1_000);
        let report = SyncReport::new(&"a".repeat(64), &long, &long, SyncState::Stuck(long.clone())).unwrap();
        assert_eq!(report.device(), "日 ".repeat(15) + "…");
        // nginx refuses a header over 8 KiB.
        assert!(report.to_string().len() < 5_000);
    }

    #[test]
    fn an_id_that_could_name_another_record_is_refused_and_a_later_state_is_not() {
        let parse = |id: &str| format!("id={id}&device=a&folder=&state=later&new=1").parse::<SyncReport>();
        assert_eq!(parse("a").unwrap().state(), &SyncState::Working);
        for id in ["", "a/b", "a%2Fb", "..", &"a".repeat(65)] {
            assert_eq!(parse(id), Err(InvalidSyncReport), "{id}");
        }
    }
}
