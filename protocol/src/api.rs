//! The JSON shapes of the HTTP API. Times are RFC 3339 strings. Fields may be added; a client ignores what it does not know.

// A path that is released here stays, so list only what a client needs.
pub use kepler_api::{
    Accepted, Action, AddressInfo, Adopted, Advice, AffectedFolder, AlertInfo, Alerts, Answered, ArchiveLink,
    AsOf, Authors, BANDWIDTH_MBPS, BackupAttempt, BackupChange, BackupCheck, BackupFolder, BackupFolderEntry,
    BackupFolderQuery, BackupInfo, BackupOptions, BackupProgress, BackupProposal, BackupRequest,
    BackupRestore, BackupRestoreAction, BackupRestoreEvent, BackupRestoreLine, BackupRestorePlan,
    BackupRestored, BackupRetention, BackupSecrets, BackupSnapshot, BackupSnapshotRestore, BackupSnapshots,
    BackupSource, BackupTarget, BackupTargetState, BackupTask, Backups, Bandwidth, CODE_REQUIRED,
    ChangedName, Changes, ChosenId, ChosenSecret, ChunkCoding, ChunkInfo, Cluster, CompleteRequest,
    ComposePiece, ComposeRequest, CopyRequest, CreatedInvitation, CreatedKey, CreatedSignIn, DAY, DiskAction,
    DiskId, DiskRequest, DiskState, DiskStatus, Durability, Earlier, EarlierVersion, EnableHttps, EndReason,
    EndedLink, EndedLinks, Event, Fate, FileEntry, FileOutcome, FileVersion, FileVersions, FilesAnswer,
    FilesState, FolderAccess, FolderHistory, FolderLine, FolderMember, FolderRequest, FolderRole, FolderSize,
    FolderSizes, FolderUsage, FollowStatus, HandedOver, Handover, Health, HealthProblem, HealthStatus,
    HeldShard, HistoryStatus, HistoryUsages, HistoryVersion, Holder, HostFinding, HostFindingKind,
    HostStatus, HttpsStatus, Inexact, InvalidCredentials, InvalidSyncReport, JoinForecast, KeyInfo,
    KeyResetOutcome, KeyResetPreview, KeyResetRequest, KeyResetReview, Keys, LEFT_FILE, Lagged, Link,
    LinkInfo, LinkPath, LinkTarget, LinkedNames, ListedBackupSnapshot, Listing, Located, LocatedChunk,
    LockOutProgress, LockOutRequest, LockOutStep, LoginCertificate, LoginInfo, MAX_AUTHORS,
    MAX_FILE_VERSIONS, MAX_HISTORY_DAYS, MAX_HOLDS, MAX_LISTED, MAX_PAGE_BYTES, MAX_PAGE_FILES, MAX_PARTS,
    MAX_PIECES, MAX_SHARED, MIN_OPEN_FILES, MachinePresence, MachineState, MassDeletion, MassDeletions, Me,
    MemberInfo, MissingDecoder, MovedFolder, NewAlert, NewArchive, NewBackup, NewCredentials, NewEmailAlert,
    NewFolder, NewFollow, NewInvitation, NewKey, NewLink, NewOidcConnection, NewOidcProvider, NewPolicy,
    NewQuota, NewRedundancy, NewSecondFactor, NewSession, NewShare, NewSignIn, NewSnapshot, NewUpload,
    NewUser, NewWelcome, NodeDisks, NodeHealth, NodeStatus, NodeTasks, OidcConnection, OidcDeparture,
    OidcOffer, OidcReturn, OidcStatus, Outlook, PageOutcomes, PagedFile, PasswordChange,
    PasswordConfirmation, PastEvent, Problem, ProblemId, ProblemKind, PurgeRequest, PurgeScope, QueueStatus,
    Queued, Quota, Quotas, Receipt, Recent, RecentFile, RecentFiles, RecoveryCodes, RecoverySteps,
    RedeemSignIn, RedundancyPlan, RedundancyStatus, Release, Remedy, RepairProgress, RepairRequest, Replicas,
    RestoreAction, RestoreCounts, RestoreLine, RestoreRequest, RevokedInvitations, RingDump, RingInfo,
    RoleChange, RoomAnswer, RosterInfo, S3Credentials, SCOPE_HEADER, SETUP_KEY_NAME, Sample, SavingAnswer,
    SavingState, ScrubRequest, ScrubStatus, SecondFactorInfo, SecondFactorProof, SecondFactorSeed,
    SecondFactorSession, SecondFactors, SettingsSource, SetupCode, SetupState, ShareChange, SharedFolders,
    SignOutRequest, SkippedFile, SnapshotInfo, Snapshots, Space, Stat, Status, StorageStatus, Summary,
    SummaryReport, SummaryTone, SyncInfo, SyncReport, SyncState, Syncs, TargetFate, TaskState, TaskStatus,
    Tasks, Token, TokenInfo, Trash, Unclaimed, Unlock, Upload, UploadPart, Uploaded, Uploads, UsedInvitation,
    UserChange, UserInfo, Users, VerifyLine, VerifyTotal, VersionEnd, VersionFate, VersionInfo, Versions,
    Waiting, WalkStep, Welcome, WriteBurst, describe_disk, endpoint, headroom, scope_digest, setup_link,
    shell_word,
};

/// The header by which a slow or unfit node marks its responses.
pub mod fitness_header {
    pub use kepler_api::fitness_header::{NAME, SLOW, UNFIT};
}

/// The samples and events that a node keeps in memory.
pub mod recent {
    pub use kepler_api::recent::{
        Counts, EVERY, Happened, MOST_OFTEN, MOST_SAMPLES, MOST_SELDOM, Recent, sum,
    };
}
