//! Operations on keys, users, sign-ins and quotas.

use kepler_types::access::{KeyId, UserName};
use kepler_types::name::Name;

use super::{Audience, Json, Nothing, endpoint};
use crate as api;

endpoint! {
    /// Shows the caller's identity and permissions.
    pub struct GetMe;
    Get "/v1/me": Nothing => Json<api::Me>,
    success: "The caller, and the addresses to build links from.",
}

endpoint! {
    /// Returns the certificate that logins pin. The first call creates it, which needs a majority.
    pub struct IssueLoginCertificate;
    Post "/v1/login-certificate": Nothing => Json<api::LoginCertificate>,
    audience: Audience::Public,
    success: "The certificate, which every member serves.",
}

endpoint! {
    /// Shows where a login can reach the cluster, and whether it is temporary.
    #[derive(Default)]
    pub struct GetLogin {
        /// The key that `read_only_until` is about; by default the caller's.
        #[error = "the parameter key is not the id of a key"]
        pub key: Option<KeyId>,
    }
    Get "/v1/login": Nothing => Json<api::LoginInfo>,
    audience: Audience::Cluster,
    success: "The members' addresses.",
}

endpoint! {
    /// Lists the keys and share links that the caller may revoke.
    #[derive(Default)]
    pub struct ListKeys {
        /// Continues after the key with this id.
        #[error = "the parameter after is not the id of a key"]
        pub after: Option<KeyId>,
    }
    Get "/v1/keys": Nothing => Json<api::Keys>,
    success: "One page of keys, without their secrets.",
}

endpoint! {
    /// Creates a key, a share link or a public folder.
    ///
    /// A key needs the `admin` permission on everything that it grants. For a link, `share` and the granted permission
    /// are enough. A key for metrics needs `admin` on `/`.
    #[derive(Default)]
    pub struct CreateKey {
        /// The access key works only from the home network. A request to the local name implies this, unless the cluster has a
        /// public address.
        pub home_only: bool,
    }
    Post "/v1/keys": Json<api::NewKey> => Json<api::CreatedKey>,
    example: r#"{"name": "phone", "grants": [{"right": "read", "on": "photos/"}]}"#,
    success: "The new key, with its secret.",
}

endpoint! {
    /// Shows what a reset of all keys would end, and what it would keep.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct PreviewKeyReset;
    Get "/v1/key-reset": Nothing => Json<api::KeyResetPreview>,
    success: "What would end, and what to review.",
}

endpoint! {
    /// Replaces the master secret, and ends every key, device, link and invitation.
    ///
    /// It also removes all second factors and the passwords of admins, and pauses the backups. This needs the `admin`
    /// permission on `/`. After a failure, repeat the preview and this request with the API token.
    pub struct ResetKeys;
    Post "/v1/key-reset": Json<api::KeyResetRequest> => Json<api::KeyResetOutcome>,
    example: r#"{"generation": 0}"#,
    success: "The caller's new key, and what to review.",
}

endpoint! {
    /// Creates a key that S3 clients can use with a chosen access key and secret key.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct CreateCredentials;
    Post "/v1/credentials": Json<api::NewCredentials> => Json<api::CreatedKey>,
    example: r#"{"access_key": "wiki", "secret_key": "a long random text", "grants": [{"right": "admin", "on": "wiki/"}]}"#,
    success: "The new key, with its generated id and secret.",
}

endpoint! {
    /// Revokes a key or a share link.
    ///
    /// This aborts its running uploads and downloads, but not its folder operations.
    pub struct RevokeKey {
        /// The key's id.
        pub id: KeyId,
    }
    Delete "/v1/keys/{id}": Nothing => Nothing,
    status: 204,
    success: "The key is revoked.",
}

endpoint! {
    /// Creates one share link that reads a selection of files and folders.
    ///
    /// This needs the `share` and `read` permissions on their folder.
    pub struct CreateShare;
    Post "/v1/shares": Json<api::NewShare> => Json<api::CreatedKey>,
    max_json_bytes: 1 << 20,
    example: r#"{"folder": "photos/", "names": ["cat.jpg", "2026/"]}"#,
    success: "The new link, with its secret.",
}

endpoint! {
    /// Shows a share link again to its maker.
    pub struct GetShare {
        /// The link's id.
        pub id: KeyId,
    }
    Get "/v1/shares/{id}": Nothing => Json<api::CreatedKey>,
    success: "The link, with its secret.",
}

endpoint! {
    /// Changes when a share link expires.
    ///
    /// Only its maker may. An expired link works again.
    pub struct ChangeShare {
        /// The link's id.
        pub id: KeyId,
    }
    Patch "/v1/shares/{id}": Json<api::ShareChange> => Json<api::CreatedKey>,
    max_json_bytes: 4 << 10,
    example: r#"{"expires_in_secs": 604800}"#,
    success: "The link, with its unchanged secret.",
}

endpoint! {
    /// Lists the files and folders that have a working share link.
    ///
    /// Moving or deleting such a name ends its links, or takes it out of their selections.
    #[derive(Default)]
    pub struct ListLinkedNames {
        /// Includes only the names that start with this.
        pub prefix: Option<String>,
        /// Continues after the previous page: its `next`.
        #[error = "the parameter after is not the id of a key"]
        pub after: Option<KeyId>,
    }
    Get "/v1/linked-names": Nothing => Json<api::LinkedNames>,
    success: "One page of the linked names that the caller may write, or whose link it may revoke.",
}

endpoint! {
    /// Lists the share links that have ended with their file or folder.
    ///
    /// They never work again. Each is listed for 30 days, or until it is revoked.
    #[derive(Default)]
    pub struct ListEndedLinks {
        /// Continues after the previous page: its `next`.
        #[error = "the parameter after is not the id of a key"]
        pub after: Option<KeyId>,
    }
    Get "/v1/ended-links": Nothing => Json<api::EndedLinks>,
    success: "One page of the links that the caller may revoke, with what happened to their files.",
}

endpoint! {
    /// Exchanges a share link and its password for a token.
    ///
    /// Each node allows ten wrong passwords for a link, and then one a minute.
    pub struct UnlockLink;
    Post "/v1/unlock": Json<api::Unlock> => Json<api::Token>,
    audience: Audience::Public,
    max_json_bytes: 4 << 10,
    example: r#"{"token": "ID.SECRET", "password": "..."}"#,
    success: "The token to use in place of the link's own.",
}

endpoint! {
    /// Shows the names behind the key ids in history.
    #[derive(Default)]
    pub struct ListAuthors {
        /// Up to 100 key ids. Other values are ignored.
        pub ids: Vec<String>,
    }
    Get "/v1/authors": Nothing => Json<api::Authors>,
    success: "The names of the keys or their users, including revoked ones.",
}

endpoint! {
    /// Creates a one-time code that signs another device in.
    #[derive(Default)]
    pub struct CreateSignIn {
        /// The access key works only from the home network. A request to the local name implies this, unless the cluster has a
        /// public address.
        pub home_only: bool,
    }
    Post "/v1/signins": Json<api::NewSignIn> => Json<api::CreatedSignIn>,
    example: r#"{"name": "phone"}"#,
    success: "A code that is valid once, on any node, for ten minutes.",
}

endpoint! {
    /// Exchanges a one-time code for a token.
    pub struct RedeemSignIn;
    Post "/v1/signins/redeem": Json<api::RedeemSignIn> => Json<api::Token>,
    audience: Audience::Public,
    max_json_bytes: 4 << 10,
    example: r#"{"code": "..."}"#,
    success: "The token of a new key.",
}

endpoint! {
    /// Cancels an unused one-time code.
    pub struct CancelSignIn {
        /// The code's `id`.
        pub id: KeyId,
    }
    Delete "/v1/signins/{id}": Nothing => Nothing,
    status: 204,
    success: "The code is no longer valid.",
}

endpoint! {
    /// Says whether the cluster has a user yet.
    pub struct GetSetup;
    Get "/v1/setup": Nothing => Json<api::SetupState>,
    audience: Audience::Public,
    success: "What the sign-in page needs to know.",
}

endpoint! {
    /// Creates the one-time code that signs the owner of a new cluster in.
    ///
    /// This needs the `admin` permission on `/`. Once the cluster has had a user, the response is 409.
    pub struct CreateSetupCode;
    Post "/v1/setup-code": Nothing => Json<api::SetupCode>,
    success: "A code that is valid once, on this node, for a day. A user, a restart or the next code ends it.",
}

endpoint! {
    /// Seals the request's token into a ticket.
    ///
    /// The web UI uses the ticket to stay signed in when it moves to another node.
    pub struct GetHandover;
    Get "/v1/handover": Nothing => Json<api::Handover>,
    audience: Audience::Public,
    answers_head: false,
    success: "A ticket that any node can redeem.",
}

endpoint! {
    /// Exchanges a handover ticket for the token in it.
    pub struct RedeemHandover;
    Post "/v1/handover": Json<api::Handover> => Json<api::HandedOver>,
    audience: Audience::Public,
    max_json_bytes: 2 << 10,
    example: r#"{"ticket": "..."}"#,
    success: "The token that was sealed into the ticket.",
}

endpoint! {
    /// Lists the users.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct ListUsers;
    Get "/v1/users": Nothing => Json<api::Users>,
    success: "All users.",
}

endpoint! {
    /// Adds a user and creates their folders.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct AddUser;
    Post "/v1/users": Json<api::NewUser> => Json<api::Welcome>,
    example: r#"{"name": "anna"}"#,
    success: "The user, and a code with which they choose a password.",
}

endpoint! {
    /// Changes a user's permissions.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct ChangeUser {
        /// The user's name.
        pub name: UserName,
        /// The user stays a member of their deleted folders. Otherwise, new `grants` remove them from those.
        pub keep_deleted: bool,
    }
    Patch "/v1/users/{name}": Json<api::UserChange> => Json<api::UserInfo>,
    example: r#"{"grants": [{"right": "read", "on": "Films/"}]}"#,
    success: "The user after the change.",
}

endpoint! {
    /// Removes a user with their keys and links.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct RemoveUser {
        /// The user's name.
        pub name: UserName,
    }
    Delete "/v1/users/{name}": Nothing => Nothing,
    status: 204,
    success: "The user is removed.",
}

endpoint! {
    /// Creates a one-time code with which a user chooses a password.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct CreateWelcome;
    Post "/v1/welcomes": Json<api::NewWelcome> => Json<api::Welcome>,
    example: r#"{"user": "anna"}"#,
    success: "The new code. The previous one is no longer valid.",
}

endpoint! {
    /// Exchanges a user's name and password for a token.
    ///
    /// With a welcome code, this sets the password. For a user with a second factor, the response is 401 `code-required`.
    pub struct CreateSession;
    Post "/v1/sessions": Json<api::NewSession> => Json<api::Token>,
    audience: Audience::Public,
    max_json_bytes: 4 << 10,
    example: r#"{"user": "anna", "password": "...", "device": "phone"}"#,
    success: "The token of a new device key.",
}

endpoint! {
    /// Signs out all devices of a user, and revokes their app keys.
    ///
    /// For another user than the caller's, this needs the `admin` permission on `/`.
    pub struct SignOut;
    Post "/v1/signouts": Json<api::SignOutRequest> => Nothing,
    max_json_bytes: 4 << 10,
    example: r#"{"user": "anna"}"#,
    status: 204,
    success: "They are signed out. Their share links stay.",
}

endpoint! {
    /// Changes the password of the caller's user.
    pub struct ChangePassword;
    Post "/v1/password": Json<api::PasswordChange> => Nothing,
    example: r#"{"current": "...", "new": "..."}"#,
    status: 204,
    success: "The password is changed.",
}

endpoint! {
    /// Confirms the password of the caller's user.
    ///
    /// For ten minutes, this device may then purge the user's own history and delete their snapshots.
    pub struct ConfirmPassword;
    Post "/v1/password/confirm": Json<api::PasswordConfirmation> => Nothing,
    max_json_bytes: 4 << 10,
    example: r#"{"password": "..."}"#,
    status: 204,
    success: "The password is right.",
}

endpoint! {
    /// Lists quotas and their usage.
    pub struct ListQuotas;
    Get "/v1/quotas": Nothing => Json<api::Quotas>,
    success: "The quotas that the caller may see.",
}

endpoint! {
    /// Sets a folder's quota.
    ///
    /// This needs the `admin` permission on the folder. A new or lower quota that the folder's history exceeds needs `force`.
    pub struct SetQuota {
        /// The folder's name, which ends in a slash.
        pub name: Name,
    }
    Put "/v1/quotas/{name}": Json<api::NewQuota> => Nothing,
    max_json_bytes: 4 << 10,
    example: r#"{"bytes": 200000000000}"#,
    status: 204,
    success: "The quota is set.",
}

endpoint! {
    /// Removes a folder's quota.
    ///
    /// This needs the `admin` permission on the folder.
    pub struct RemoveQuota {
        /// The folder's name, which ends in a slash.
        pub name: Name,
    }
    Delete "/v1/quotas/{name}": Nothing => Nothing,
    status: 204,
    success: "The folder has no quota.",
}
