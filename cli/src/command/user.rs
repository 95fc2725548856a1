//! `kepler user`: people who sign in with a password.

use anyhow::{Result, bail, ensure};
use kepler_protocol::access::{Caller, Grant, Right, UserName};
use kepler_protocol::api::endpoint::{
    AddUser, ChangeSharing, ChangeUser, CreateWelcome, GetMe, Json, ListQuotas, ListSecondFactors, ListUsers,
    RemoveSecondFactor, RemoveUser, SignOut,
};
use kepler_protocol::api::{
    FolderRole, NewUser, NewWelcome, Quotas, RoleChange, SignOutRequest, UserChange, UserInfo, Users, Welcome,
};
use kepler_protocol::name::Name;
use kepler_requests::given::as_folder;
use kepler_requests::{Call, Client, ErrorExt as _, Failure};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, limit, size_beside, table};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use serde::Serialize;
use serde_json::json;

use super::caller::rights;
use super::quota;
use super::web_links::{Base, show_qr_code};
use crate::args::{Most, Permissions, User};

/// A quota below this many bytes was probably meant to have a unit.
const SMALL_QUOTA: u64 = 100_000;

#[derive(Serialize)]
struct UserList {
    users: Vec<UserListEntry>,
}

#[derive(Serialize)]
struct UserListEntry {
    #[serde(flatten)]
    user: UserInfo,
    has_second_factor: bool,
}

pub async fn run(client: &Client, output: &Output, command: User) -> Result<()> {
    match command {
        User::Add { name, home, permissions } => {
            let home = home.as_deref().map(as_folder).transpose()?;
            let folder = home.as_ref().map_or_else(|| format!("{name}/"), ToString::to_string);
            check_limits(&name, &folder, &permissions, &permissions.grants())?;
            warn_of_small_quota(output, &permissions);
            let new = NewUser {
                name,
                home,
                grants: permissions.grants(),
                shares_home: Some(!permissions.no_links),
                quota_bytes: permissions.quota.and_then(|Most(bytes)| bytes),
            };
            welcome(client, output, client.call_with(AddUser, &new)).await?;
            if !permissions.no_links {
                note_folders_without_links(output, &new);
            }
            Ok(())
        }
        User::Link { name, sign_out } => link(client, output, name, sign_out).await,
        User::SignOut { name } => {
            let done = match &name {
                Some(name) => format!("signed {name} out of all devices other than this one"),
                None => "signed out everywhere else".to_owned(),
            };
            let request = SignOutRequest { user: name, keep_this_device: true, forget_password: false };
            client.call_with(SignOut, &request).send().await?;
            output.print(&json!({ "signed_out": true }), |_| {
                format!("{done}, and revoked the app keys; the password and the share links still work")
            })
        }
        User::List => list(client, output).await,
        User::Set { name, permissions, revoke } => set(client, output, &name, &permissions, &revoke).await,
        User::RemoveSecondFactor { name } => {
            client.call(RemoveSecondFactor { name: name.clone() }).send().await?;
            output.print(&json!({ "name": name, "has_second_factor": false }), |_| {
                format!("{name} now signs in with the password alone")
            })?;
            output.note("their devices stay signed in: if one was lost, run `kepler user sign-out NAME`");
            Ok(())
        }
        User::Remove { name } => {
            warn_if_only_admin(client, output, &name).await?;
            client.call(RemoveUser { name: name.clone() }).send().await?;
            output.print(&json!({ "removed": name }), |_| {
                format!("removed {name} with their devices, keys and links; their files stay")
            })
        }
    }
}

async fn link(client: &Client, output: &Output, name: UserName, signs_out: bool) -> Result<()> {
    if signs_out {
        let request =
            SignOutRequest { user: Some(name.clone()), keep_this_device: true, forget_password: true };
        client.call_with(SignOut, &request).send().await?;
        output.note(&format!("{name} is signed out everywhere, and the old password no longer works"));
    }
    welcome(client, output, client.call_with(CreateWelcome, &NewWelcome { user: name })).await
}

/// Asks for a welcome code, and prints it as a link.
async fn welcome(client: &Client, output: &Output, call: Call<'_, Json<Welcome>>) -> Result<()> {
    let base = Base::of(client).await?;
    let Welcome { user, code, expires } = call.send().await?;
    let link = base.link(&format!("/#welcome={code}&user={}", encode(&user.name)));
    show_qr_code(output, link.preferred());
    link.print(output, json!({ "code": code, "expires": expires, "user": user }))?;
    output.note(&describe(&user));
    note_new_folders(output, &user);
    if user.has_password {
        output.note("their devices stay signed in: if one was lost or the password is known, repeat this with --sign-out");
    }
    output.note(&format!(
        "with this link they choose a password; it works once, until {}",
        expires.to_seconds_string()
    ));
    base.note_reach(output);
    Ok(())
}

async fn list(client: &Client, output: &Output) -> Result<()> {
    let (Users { users }, Quotas { quotas }) =
        futures::try_join!(client.call(ListUsers).send(), client.call(ListQuotas).send())?;
    let factors = client.call(ListSecondFactors).send().await?.factors;
    let entry = |user: UserInfo| {
        let has_second_factor = factors.iter().any(|factor| factor.user == user.name);
        UserListEntry { user, has_second_factor }
    };
    let list = UserList { users: users.into_iter().map(entry).collect() };
    let row = |UserListEntry { user, has_second_factor }: &UserListEntry| {
        let quota = quotas.iter().find(|quota| quota.folder == user.home);
        [
            user.name.to_string(),
            home(user),
            quota.map_or_else(
                || "-".to_owned(),
                |quota| format!("{} of {}", size_beside(quota.used, quota.bytes), limit(quota.bytes)),
            ),
            if user.has_password { "chosen" } else { "not yet" }.to_owned(),
            if *has_second_factor { "on" } else { "off" }.to_owned(),
            if user.grants.is_empty() { "-".to_owned() } else { rights(&user.grants) },
        ]
    };
    output.print(&list, |UserList { users }| match &users[..] {
        [] => "there are no users: add one with `kepler user add NAME`".to_owned(),
        users => {
            table(["NAME", "HOME", "QUOTA", "PASSWORD", "SECOND FACTOR", "MAY ALSO"], users.iter().map(row))
        }
    })
}

async fn set(
    client: &Client,
    output: &Output,
    name: &UserName,
    flags: &Permissions,
    revoke: &[String],
) -> Result<()> {
    let has_flags =
        flags.quota.is_some() || flags.no_links || !flags.grants().is_empty() || !revoke.is_empty();
    ensure!(
        has_flags,
        Failure::Usage("say what to change, such as --write FOLDER/ or --quota 200GB".to_owned())
    );
    let user = find(client, name).await?;
    let (revoke, unlisted): (Vec<String>, Vec<String>) =
        revoke.iter().cloned().partition(|folder| user.grants.iter().any(|grant| grant.on == *folder));
    let given = flags.grants();
    let is_home = |grant: &Grant| grant.on == user.home.as_str();
    let shares_home = given.iter().any(|grant| is_home(grant) && grant.right == Right::Share);
    let why = format!("the home of {name} was deleted: run `kepler access FOLDER/ --home-of NAME` first");
    let needs_home = flags.quota.is_some() || given.iter().any(is_home);
    ensure!(!(user.has_lost_home && needs_home), Failure::Usage(why));
    let why = format!("{} always reads and writes the home folder {}", user.name, user.home);
    ensure!(shares_home || !given.iter().any(is_home), Failure::Usage(why));
    let given: Vec<Grant> = given.into_iter().filter(|grant| !is_home(grant)).collect();
    let stays =
        |old: &&Grant| !revoke.contains(&old.on) && !flags.read.contains(&old.on) && !given.contains(old);
    let grants: Vec<Grant> = user.grants.iter().filter(stays).chain(&given).cloned().collect();
    check_limits(&user.name, user.home.as_str(), flags, &grants)?;
    check_revoked(&user, &revoke, &given, &grants)?;
    warn_of_small_quota(output, flags);
    if is_admin(&user.grants) && !is_admin(&grants) {
        warn_if_only_admin(client, output, &user.name).await?;
    }
    remove_from_deleted(client, output, &user, &unlisted).await?;
    let change = UserChange {
        grants: (grants != user.grants).then_some(grants),
        grants_before: Some(user.grants.clone()),
        shares_home: (shares_home || flags.no_links).then_some(!flags.no_links),
    };
    let changed =
        client.call_with(ChangeUser { name: name.clone(), keep_deleted: true }, &change).send().await?;
    output.print(&changed, describe)?;
    note_new_folders(output, &changed);
    if let Some(Most(bytes)) = flags.quota {
        quota::set(client, output, &user.home, bytes, false).await?;
        output.note(&format!(
            "the quota of {} is {}",
            user.home,
            bytes.map_or_else(|| "removed".to_owned(), limit)
        ));
    }
    Ok(())
}

/// A user's grants do not list the deleted folders that they are a member of.
async fn remove_from_deleted(
    client: &Client,
    output: &Output,
    user: &UserInfo,
    folders: &[String],
) -> Result<()> {
    let removal = RoleChange { user: user.name.clone(), role: FolderRole::None };
    let mut nothing = "nothing";
    for folder in folders {
        let why = format!(
            "there is no permission on /{folder} to revoke, and {nothing} was changed: {}",
            describe(user)
        );
        let Some(name) = folder.parse::<Name>().ok().filter(Name::is_folder) else {
            bail!(Failure::NotFound(why))
        };
        match client.call_with(ChangeSharing { name }, &removal).send().await {
            Err(error) if matches!(error.status(), Some(404 | 409)) => bail!(Failure::NotFound(why)),
            removed => removed?,
        };
        output.note(&format!("removed {} from the deleted folder {folder}", user.name));
        nothing = "nothing else";
    }
    Ok(())
}

fn is_admin(grants: &[Grant]) -> bool {
    grants.iter().any(|grant| grant.right == Right::Admin && grant.on.is_empty())
}

/// Asks at a terminal, and warns a script. An admin without a password cannot sign in, and does not count.
async fn warn_if_only_admin(client: &Client, output: &Output, name: &UserName) -> Result<()> {
    let Users { mut users } = client.call(ListUsers).send().await?;
    users.retain(|user| user.has_password && is_admin(&user.grants));
    if !matches!(&users[..], [only] if only.name.key() == name.key()) {
        return Ok(());
    }
    // The node refuses to let them do this themselves, and says why.
    if client.call(GetMe).send().await?.user.is_some_and(|me| me.name.key() == name.key()) {
        return Ok(());
    }
    let text = format!(
        "{name} is the only admin. Afterwards no account can manage the cluster: that takes `kepler open` on one of \
         its machines, or the API token"
    );
    if is_interactive(output.is_json()) {
        return require_yes(&format!("{text}. Continue?")).await;
    }
    output.warn(&json!({ "type": "only-admin", "user": name }), &text);
    Ok(())
}

async fn find(client: &Client, name: &UserName) -> Result<UserInfo> {
    let Users { users } = client.call(ListUsers).send().await?;
    match users.into_iter().find(|user| user.name.key() == name.key()) {
        Some(user) => Ok(user),
        // The node knows more spellings of a name, and answers an empty change with the user.
        None => {
            let nothing = UserChange::default();
            client.call_with(ChangeUser { name: name.clone(), keep_deleted: true }, &nothing).send().await
        }
    }
}

/// Refuses a `--read` or `--no-links` that another of the user's `grants` overrides.
fn check_limits(name: &UserName, home: &str, flags: &Permissions, grants: &[Grant]) -> Result<()> {
    let check = |right, folder: &str, flag: &str| {
        let allows = |grant: &&Grant| holder(std::slice::from_ref(grant)).may_all(right, folder);
        let overriding: Vec<Grant> = grants.iter().filter(allows).cloned().collect();
        let why = format!(
            "{flag} would have no effect, since {name} may {}: nothing was changed",
            rights(&overriding)
        );
        ensure!(overriding.is_empty(), Failure::Usage(why));
        Ok(())
    };
    if flags.no_links {
        check(Right::Share, home, "--no-links")?;
    }
    flags.read.iter().try_for_each(|folder| check(Right::Write, folder, &format!("--read {folder}")))
}

/// Refuses a `--revoke` that takes nothing away, unless the same command has `given` a folder above it.
fn check_revoked(user: &UserInfo, revoke: &[String], given: &[Grant], after: &[Grant]) -> Result<()> {
    let kept: Vec<Grant> = after.iter().filter(|grant| !given.contains(grant)).cloned().collect();
    let kept = holder(&kept);
    for folder in revoke {
        let is_lost = |grant: &Grant| grant.on == *folder && !kept.holds(grant);
        let why = format!(
            "--revoke {folder} would have no effect, since a folder above it gives the same: {}",
            describe(user)
        );
        ensure!(user.grants.iter().any(is_lost), Failure::Usage(why));
    }
    Ok(())
}

fn holder(grants: &[Grant]) -> Caller {
    Caller { grants: grants.to_vec(), ..Caller::root() }
}

fn warn_of_small_quota(output: &Output, flags: &Permissions) {
    if let Some(Most(Some(bytes @ 1..SMALL_QUOTA))) = flags.quota {
        let warning =
            format!("a quota of {bytes} bytes holds almost nothing: give a unit, such as --quota 200GB");
        output.warn(&json!({ "warning": warning }), &warning);
    }
}

/// Says how to allow share links in the folders that a new user may write.
fn note_folders_without_links(output: &Output, new: &NewUser) {
    let user = holder(&new.grants);
    let writable = new.grants.iter().filter(|grant| grant.right == Right::Write);
    let folders: Vec<String> =
        writable.filter(|grant| !user.may_share(grant)).map(|grant| format!("/{}", grant.on)).collect();
    if !folders.is_empty() {
        output.note(&format!(
            "{} cannot make share links in {}: allow that with `kepler user set NAME --share FOLDER/`",
            new.name,
            folders.join(", ")
        ));
    }
}

fn note_new_folders(output: &Output, user: &UserInfo) {
    for folder in &user.new_folders {
        output.note(&format!("{folder} is a new, empty folder: if you meant an existing one, --revoke it"));
    }
}

fn describe(user: &UserInfo) -> String {
    let further =
        if user.grants.is_empty() { String::new() } else { format!(", and may {}", rights(&user.grants)) };
    format!("{} has the home folder {}{further}", user.name, home(user))
}

fn home(user: &UserInfo) -> String {
    if user.has_lost_home {
        return format!("{} (deleted)", user.home);
    }
    format!("{}{}", user.home, if user.shares_home { "" } else { " (no links)" })
}

fn encode(name: &UserName) -> String {
    utf8_percent_encode(name.as_str(), NON_ALPHANUMERIC).to_string()
}
