//! The operations of the HTTP API, each declared once. A node's router, the OpenAPI document and the client derive from them.
//!
//! An operation is a struct whose fields are the parameters of its path and its query. Its [`Endpoint`] implementation
//! gives the method, the path, and the types of the request body and the response. [`OPERATIONS`] lists them all.
//!
//! ```
//! use kepler_api::endpoint::{Endpoint, GetFile, Method};
//!
//! let request = GetFile { download: true, ..GetFile::new("photos/a cat.jpg".parse()?) };
//! assert_eq!(GetFile::OPERATION.method, Method::Get);
//! assert_eq!(request.target(), "/v1/files/photos/a%20cat.jpg?download=1");
//! # Ok::<(), kepler_types::name::InvalidName>(())
//! ```
//!
//! Versions, cursors and the ids of uploads are strings: a client only passes back what a node gave it.

mod access;
mod cluster;
mod content;
mod files;
mod history;
mod offsite;
mod oidc;
mod operation;
mod second_factor;
mod sharing;
mod sync;
mod target;
#[cfg(test)]
mod tests;
mod value;
mod writing;

pub use self::access::*;
pub use self::cluster::*;
pub use self::content::{Content, Events, Form, Json, Lines, Nothing, Raw, Text};
pub use self::files::*;
pub use self::history::*;
pub use self::offsite::*;
pub use self::oidc::*;
pub use self::operation::{Audience, Header, Method, Operation, Parameter, ValueKind};
pub use self::second_factor::*;
pub use self::sharing::*;
pub use self::sync::*;
pub use self::target::Arguments;
pub use self::value::InvalidTarget;
pub use self::writing::*;

/// An operation of the HTTP API, with the values of its parameters.
pub trait Endpoint: Sized + Send + 'static {
    /// The method, the path and the rest of the declaration.
    const OPERATION: Operation;

    /// The request body: [`Nothing`], [`Json`], [`Raw`] or [`Form`].
    type Body: Content;

    /// The body of a successful response: [`Nothing`], [`Json`], [`Lines`], [`Raw`], [`Text`] or [`Events`].
    type Response: Content;

    /// The values as unescaped text, in the order of [`Operation::parameters`]. `None` is left out of the request.
    fn values(&self) -> Vec<Option<String>>;

    /// Reads the values from a request. This is the inverse of [`Endpoint::target`].
    ///
    /// # Errors
    /// A value is missing or malformed.
    fn from_arguments(arguments: &Arguments) -> Result<Self, InvalidTarget>;

    /// The percent-encoded path and query. Absent options and false flags are left out.
    fn target(&self) -> String {
        target::format(&Self::OPERATION, self.values())
    }
}

/// Declares an operation: its struct, then `METHOD "path": Body => Response`, then further fields of its [`Operation`].
///
/// A field that the path does not name is a query parameter. `#[error = TEXT]` on a field is the error for a missing or
/// malformed value.
macro_rules! endpoint {
    ($(#[doc = $doc:literal])+ pub struct $name:ident; $($rest:tt)+) => {
        $(#[doc = $doc])+
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct $name;

        endpoint!(@implement $name [$($doc)+] [] $($rest)+);
    };
    (
        $(#[doc = $doc:literal])+
        $(#[derive($default:ident)])?
        pub struct $name:ident {
            $($(#[doc = $about:literal])+ $(#[error = $error:expr])? pub $field:ident: $type:ty,)+
        }
        $($rest:tt)+
    ) => {
        $(#[doc = $doc])+
        #[derive(Clone, Debug, PartialEq, Eq $(, $default)?)]
        pub struct $name {
            $($(#[doc = $about])+ pub $field: $type,)+
        }

        endpoint!(@implement $name [$($doc)+] [$($field: $type, [$($about)+] [$($error)?])+] $($rest)+);
    };
    (
        @implement $name:ident [$($doc:literal)+] [$($field:ident: $type:ty, [$($about:literal)+] [$($error:expr)?])*]
        $method:ident $path:literal: $body:ty => $response:ty,
        $($key:ident: $value:expr,)+
    ) => {
        impl $crate::endpoint::Endpoint for $name {
            const OPERATION: $crate::endpoint::Operation = $crate::endpoint::Operation {
                id: stringify!($name),
                module: module_path!(),
                doc: concat!($($doc, "\n"),+),
                method: $crate::endpoint::Method::$method,
                path: $path,
                parameters: &[$($crate::endpoint::Parameter {
                    name: stringify!($field),
                    doc: concat!($($about),+),
                    kind: <$type as $crate::endpoint::value::Value>::KIND,
                    is_optional: <$type as $crate::endpoint::value::Value>::IS_OPTIONAL,
                    error: endpoint!(@option $($error)?),
                }),*],
                $($key: $value,)+
                ..$crate::endpoint::Operation::DEFAULT
            };

            type Body = $body;
            type Response = $response;

            fn values(&self) -> Vec<Option<String>> {
                vec![$($crate::endpoint::value::Value::text(&self.$field)),*]
            }

            fn from_arguments(
                _arguments: &$crate::endpoint::Arguments,
            ) -> Result<Self, $crate::endpoint::InvalidTarget> {
                Ok(Self { $($field: _arguments.get(stringify!($field))?),* })
            }
        }
    };
    (@option) => { None };
    (@option $value:expr) => { Some($value) };
}

use endpoint;

/// Makes the table of operations from their types.
macro_rules! operations {
    ($($name:ident),+ $(,)?) => {
        /// Every operation of the API.
        pub static OPERATIONS: &[&Operation] = &[$(&$name::OPERATION),+];

        /// For each operation, a function that reads its values from a request and writes its target again.
        #[cfg(test)]
        static ROUND_TRIPS: &[fn(&Arguments) -> Result<String, InvalidTarget>] =
            &[$(|arguments| Ok($name::from_arguments(arguments)?.target())),+];
    };
}

operations! {
    ListFiles, GetFile, PutFile, PatchFile, DeleteFile, UploadForm, StatFile, ListEarlierVersions, GetChanges,
    SearchFiles, ListFolderSizes, GetThumbnail, GetArchive, CreateArchiveLink, CreateLink, GetChunk, GetIpfsBlock,
    ListRecentFiles, FindFileByCid,

    CopyFile, MoveFile, ComposeFile, CreateFolder, MoveFolder, CopyFolder, DeleteFolder, ListUploads,
    CreateUpload, GetUpload, UploadPart, CompleteUpload, AbortUpload, PutPage,

    ListVersions, ListTrash, RestoreFiles, GetHistoryPolicy, SetHistoryPolicy, RemoveHistoryPolicy,
    GetHistoryUsage, ListSnapshots, CreateSnapshot, DeleteSnapshot, PurgeVersions, ListMassDeletions,
    ListFolderMoves,

    GetFate, AddApprovals, FindApprovals, ListSyncs,

    GetMe, ListKeys, CreateKey, RevokeKey, PreviewKeyReset, ResetKeys,
    UnlockLink, ListAuthors, CreateSignIn, RedeemSignIn, CancelSignIn,
    GetHandover, RedeemHandover, ListUsers, AddUser, ChangeUser, RemoveUser, CreateWelcome, CreateSession,
    SignOut, ListSharing, GetSharing, ChangeSharing,
    ChangePassword, ListQuotas, SetQuota, RemoveQuota,

    CreateShare, GetShare, ChangeShare, ListLinkedNames, ListEndedLinks, ConfirmPassword, CreateCredentials,
    IssueLoginCertificate, GetLogin,

    CreateSecondFactorSession, ListSecondFactors, CreateSecondFactorSeed, EnableSecondFactor,
    DisableSecondFactor, RemoveSecondFactor,

    GetOidc, SetOidc, RemoveOidc, GetOidcOffer, BeginOidcSession, CreateOidcSession, BeginOidcConnection,
    SetOidcConnection, RemoveOidcConnection,

    CheckLiveness, CheckReadiness, GetMetrics, GetOpenApi, GetCluster, GetRing, GetStatus, GetHealth,
    GetSummary, GetAddress,
    ListTasks, GetRecent, FollowEvents, LocateFile, VerifyChunks, ControlScrub, ControlRepair, ListDisks,
    ChangeDisk, LeaveCluster, ForgetNode, CancelForget, LockOut,
    PlanRelease, ReleaseChunks, GetRedundancy, SetRedundancy,
    CreateInvitation, RevokeInvitations, GetHttps, EnableHttps, RenewHttps, DisableHttps, DiscardRecord,
    StartFollowing, StopFollowing,

    GetSetup, CreateSetupCode, ListMemberDisks, ChangeMemberDisk, CheckNewBackup,

    CheckBackupTarget, ListBackupSnapshots, ListBackupFolder, RestoreBackupSnapshot,
    ListBackups, AddBackup, ChangeBackup, QueueBackupTask, CancelBackupTasks, RemoveBackup, RestoreBackup,
    ListAlerts, AddAlert, AddEmailAlert, TestAlert, RemoveAlert, MuteKey, UnmuteKey,
}
