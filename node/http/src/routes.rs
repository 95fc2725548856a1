//! Which path is what. Routing, the `Allow` header, the labels of metrics and the plain page read the same table.

/// What a path asks for; [`ROUTES`] has the paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the table below describes each route")]
pub enum Route {
    Page,
    Asset,
    Healthz,
    Readyz,
    Metrics,
    OpenApi,
    Files,
    File,
    Copy,
    Move,
    Compose,
    Folders,
    MoveFolder,
    CopyFolder,
    Folder,
    Uploads,
    Upload,
    Links,
    Archive,
    Archives,
    Thumbnail,
    Search,
    Changes,
    SignIns,
    RedeemSignIn,
    SignIn,
    Unlock,
    Handover,
    Stat,
    Earlier,
    Versions,
    Trash,
    Restore,
    History,
    HistoryUsage,
    Snapshots,
    Purge,
    Chunk,
    Ipfs,
    Cluster,
    Ring,
    Status,
    Recent,
    Events,
    Health,
    Tasks,
    Locate,
    Verify,
    Scrub,
    Repair,
    Disks,
    Leave,
    Forget,
    Release,
    Redundancy,
    Invitations,
    Me,
    Keys,
    Key,
    Users,
    User,
    Welcomes,
    Sessions,
    Password,
    Authors,
    Https,
    Quotas,
    Quota,
    Backups,
    Backup,
    BackupRestore,
    Alerts,
    Alert,
    Record,
}

const READ: &str = "GET, HEAD";

/// Each route as the API's description writes it, the methods that it takes, and what it is for.
static ROUTES: &[(Route, &str, &str, &str)] = &[
    (Route::Page, "/", READ, "this page"),
    (Route::Asset, "/_app/{path}", READ, "files of the browser UI"),
    (Route::Healthz, "/healthz", READ, "liveness probe"),
    (Route::Readyz, "/readyz", READ, "readiness probe: the node is admitted and up to date"),
    (Route::Metrics, "/metrics", READ, "metrics for Prometheus"),
    (Route::OpenApi, "/v1/openapi.json", READ, "OpenAPI 3.1 description of this API"),
    (Route::Files, "/v1/files", "GET, HEAD, POST", "list files; upload by form"),
    (
        Route::File,
        "/v1/files/{name}",
        "GET, HEAD, PUT, PATCH, DELETE",
        "read, store, change and delete a file",
    ),
    (Route::Copy, "/v1/copy", "POST", "copy a file without transferring data"),
    (Route::Move, "/v1/move", "POST", "rename a file without transferring data"),
    (Route::Compose, "/v1/compose", "POST", "compose a file from ranges of others without transferring data"),
    (Route::Folders, "/v1/folders", "POST", "make a folder"),
    (Route::MoveFolder, "/v1/folders/move", "POST", "rename a folder; progress as JSON lines"),
    (Route::CopyFolder, "/v1/folders/copy", "POST", "copy a folder; progress as JSON lines"),
    (
        Route::Folder,
        "/v1/folders/{name}",
        "DELETE",
        "delete a folder and its contents; progress as JSON lines",
    ),
    (Route::Uploads, "/v1/uploads", "GET, HEAD, POST", "start a multipart upload; list unfinished uploads"),
    (
        Route::Upload,
        "/v1/uploads/{id}",
        "GET, HEAD, PUT, POST, DELETE",
        "upload a part, complete or abort, through any node",
    ),
    (Route::Links, "/v1/links", "POST", "create a link that opens one file without a token for ten minutes"),
    (Route::Archive, "/v1/archive/{folder}", READ, "download a folder as a ZIP file"),
    (
        Route::Archives,
        "/v1/archives",
        "POST",
        "create a link that downloads a folder or a selection without a token",
    ),
    (Route::Thumbnail, "/v1/thumbnails/{name}", READ, "a small JPEG of an image"),
    (Route::Search, "/v1/search", READ, "find files and folders by words in their names"),
    (Route::Changes, "/v1/changes", READ, "the names that changed after a cursor"),
    (Route::SignIns, "/v1/signins", "POST", "create a one-time code that signs another device in"),
    (Route::RedeemSignIn, "/v1/signins/redeem", "POST", "exchange a one-time code for a token"),
    (Route::SignIn, "/v1/signins/{id}", "DELETE", "cancel an unused one-time code"),
    (Route::Unlock, "/v1/unlock", "POST", "exchange a share link and its password for a token"),
    (Route::Handover, "/v1/handover", "GET, POST", "keep the web UI signed in when it moves to another node"),
    (Route::Stat, "/v1/stat/{name}", READ, "metadata and versions of a file"),
    (Route::Earlier, "/v1/earlier/{name}", READ, "recently replaced or deleted versions"),
    (Route::Versions, "/v1/versions/{name}", READ, "current and earlier versions of a file"),
    (Route::Trash, "/v1/trash", READ, "list deleted files"),
    (Route::Restore, "/v1/restore", "POST", "restore a file or folder; progress as JSON lines"),
    (
        Route::History,
        "/v1/history",
        "GET, HEAD, PUT, DELETE",
        "show, set or remove a folder's history policy",
    ),
    (Route::HistoryUsage, "/v1/history/usage", READ, "the space that history takes"),
    (Route::Snapshots, "/v1/snapshots", "GET, HEAD, POST, DELETE", "list, create and delete snapshots"),
    (Route::Purge, "/v1/purge", "POST", "destroy versions for good; progress as JSON lines"),
    (Route::Chunk, "/v1/chunks/{cid}", READ, "a chunk by its CID"),
    (Route::Ipfs, "/ipfs/{cid}", READ, "a raw block, by the IPFS trustless gateway rules"),
    (Route::Cluster, "/v1/cluster", READ, "the members"),
    (Route::Ring, "/v1/ring", READ, "the tokens of the ring"),
    (Route::Status, "/v1/status", READ, "this node's storage and activity"),
    (Route::Recent, "/v1/recent", READ, "measurements and events of the last hour"),
    (Route::Events, "/v1/events", "GET", "live events, as server-sent events"),
    (Route::Health, "/v1/health", READ, "cluster health and its reasons"),
    (Route::Tasks, "/v1/tasks", READ, "the background tasks of all members"),
    (Route::Locate, "/v1/locate/{name}", READ, "placement and holders of a file's chunks"),
    (Route::Verify, "/v1/verify", "GET", "verify all checksums; progress as JSON lines"),
    (Route::Scrub, "/v1/scrub", "POST", "start, pause or resume the scrub"),
    (Route::Repair, "/v1/repair", "POST", "start, pause or resume repair; set its bandwidth limit"),
    (Route::Disks, "/v1/disks", "GET, HEAD, POST", "list this node's disks; drain, replace or give up one"),
    (Route::Leave, "/v1/cluster/leave", "POST", "decommission this node"),
    (
        Route::Forget,
        "/v1/cluster/forget/{node}",
        "POST",
        "remove a member that will not return from the roster",
    ),
    (
        Route::Release,
        "/v1/cluster/release",
        "GET, HEAD, POST",
        "show or release the chunks that no file names after a lost database",
    ),
    (
        Route::Redundancy,
        "/v1/cluster/redundancy",
        "GET, HEAD, PUT",
        "show or change the erasure coding scheme",
    ),
    (Route::Invitations, "/v1/invitations", "POST, DELETE", "invite a machine; revoke all open invitations"),
    (Route::Me, "/v1/me", READ, "the caller's identity and permissions"),
    (Route::Keys, "/v1/keys", "GET, HEAD, POST", "list keys; create a key or a share link"),
    (Route::Key, "/v1/keys/{id}", "DELETE", "revoke a key"),
    (Route::Users, "/v1/users", "GET, HEAD, POST", "list users; add one"),
    (Route::User, "/v1/users/{name}", "PATCH, DELETE", "change a user's permissions; remove the user"),
    (Route::Welcomes, "/v1/welcomes", "POST", "create a one-time code with which a user chooses a password"),
    (Route::Sessions, "/v1/sessions", "POST", "exchange a user's name and password for a token"),
    (Route::Password, "/v1/password", "POST", "change the caller's password"),
    (Route::Authors, "/v1/authors", READ, "the names behind the key ids in history"),
    (
        Route::Https,
        "/v1/https",
        "GET, HEAD, PUT, POST, DELETE",
        "show automatic https; turn it on or off; renew",
    ),
    (Route::Quotas, "/v1/quotas", READ, "quotas and usage"),
    (Route::Quota, "/v1/quotas/{name}", "PUT, DELETE", "set or remove a folder's quota"),
    (Route::Backups, "/v1/backups", "GET, HEAD, POST", "list the off-site backups; add one"),
    (Route::Backup, "/v1/backups/{name}", "POST, DELETE", "queue a task of a backup; remove the backup"),
    (Route::BackupRestore, "/v1/backup-restore", "POST", "restore from a backup; progress as JSON lines"),
    (Route::Alerts, "/v1/alerts", "GET, HEAD, POST", "list the alerts; add one"),
    (Route::Alert, "/v1/alerts/{id}", "POST, DELETE", "send a test message; remove the alert"),
    (Route::Record, "/v1/records/{version}", "DELETE", "delete an internal record that cannot be decoded"),
];

/// First segments of the UI's screens (the folders of `frontend/src/routes`).
const SCREENS: [&str; 12] = [
    "access", "account", "activity", "cluster", "connect", "file", "files", "links", "nodes", "people",
    "settings", "share",
];

/// What the paths of the drive begin with.
pub const DRIVE: &str = "/dav";

/// Whether a path is on the drive, which has no routes: what is there is a file or a folder.
pub fn is_drive(path: &str) -> bool {
    path.strip_prefix(DRIVE).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Route {
    /// Every route.
    pub fn all() -> impl Iterator<Item = Self> {
        ROUTES.iter().map(|(route, ..)| *route)
    }

    /// The route of a raw path, and what follows its prefix.
    pub fn of(path: &str) -> Option<(Self, &str)> {
        for &(route, pattern, ..) in ROUTES {
            match pattern.find('{') {
                None if path == pattern => return Some((route, "")),
                Some(at) if path.starts_with(&pattern[..at]) => return Some((route, &path[at..])),
                _ => {}
            }
        }
        let screen = path.strip_prefix('/')?.split('/').next()?;
        SCREENS.contains(&screen).then_some((Self::Page, path))
    }

    fn entry(self) -> &'static (Self, &'static str, &'static str, &'static str) {
        ROUTES.iter().find(|(route, ..)| *route == self).expect("every route is in the table")
    }

    /// How the API's description writes it.
    pub fn pattern(self) -> &'static str {
        self.entry().1
    }

    /// The methods it takes, as `Allow` lists them.
    pub fn allow(self) -> &'static str {
        self.entry().2
    }

    /// What it is for, in a few words.
    pub fn what(self) -> &'static str {
        self.entry().3
    }

    /// Whether it answers with bytes of what is stored.
    pub const fn is_content(self) -> bool {
        matches!(self, Self::File | Self::Archive | Self::Chunk | Self::Ipfs)
    }

    /// Whether it tells of the machines, and not of the files: friends with a link have no business there.
    pub const fn tells_of_cluster(self) -> bool {
        use Route::{
            Cluster, Disks, Events, Forget, Health, Leave, Locate, Metrics, Recent, Redundancy, Release,
            Repair, Ring, Scrub, Status, Tasks, Verify,
        };
        matches!(
            self,
            Cluster
                | Disks
                | Events
                | Forget
                | Health
                | Leave
                | Locate
                | Metrics
                | Recent
                | Redundancy
                | Release
                | Repair
                | Ring
                | Scrub
                | Status
                | Tasks
                | Verify
        )
    }

    /// Whether it answers without a token, whatever is configured: it tells nothing of the files.
    pub const fn is_public(self) -> bool {
        matches!(
            self,
            Self::Page
                | Self::Asset
                | Self::Healthz
                | Self::Readyz
                | Self::Handover
                | Self::RedeemSignIn
                | Self::Sessions
                | Self::Unlock
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_has_one_route() {
        for route in Route::all() {
            let path = route
                .pattern()
                .replace("{name}", "a/b")
                .replace("{cid}", "bafy")
                .replace("{node}", "a")
                .replace("{path}", "a.js");
            assert_eq!(Route::of(&path).map(|(found, _)| found), Some(route), "{path}");
        }
        assert_eq!(Route::of("/v1/files/"), Some((Route::File, "")));
        assert_eq!(Route::of("/v1/files//a"), Some((Route::File, "/a")));
        for screen in ["/files", "/files/a/b", "/file/a.js", "/cluster", "/nodes/node-a", "/settings"] {
            assert_eq!(Route::of(screen), Some((Route::Page, screen)));
        }
        for unknown in [
            "/filesystem",
            "/Cluster",
            "cluster",
            "/_app",
            "",
            "/v1",
            "/v1/",
            "/v1/Files",
            "/v1/cluster/",
            "/v2/files/a",
            "/ipfs",
            "//",
        ] {
            assert_eq!(Route::of(unknown), None, "{unknown}");
        }
    }
}
