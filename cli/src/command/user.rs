//! `kepler user`: people who sign in with a password.

use anyhow::{Result, ensure};
use kepler_protocol::access::{Grant, Right, UserName};
use kepler_protocol::api::endpoint::{
    AddUser, ChangeUser, CreateWelcome, Json, ListQuotas, ListUsers, RemoveUser,
};
use kepler_protocol::api::{NewUser, NewWelcome, Quotas, UserChange, UserInfo, Users, Welcome};
use kepler_requests::given::as_folder;
use kepler_requests::{Call, Client, Failure};
use kepler_terminal::output::{Output, size, table};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use serde_json::json;

use super::caller::rights;
use super::quota;
use super::web_links::{Base, show_qr_code};
use crate::args::{Most, Permissions, User};

/// Runs a subcommand.
///
/// # Errors
/// A request fails.
pub async fn run(client: &Client, output: &Output, command: User) -> Result<()> {
    match command {
        User::Add { name, home, permissions } => {
            let new = NewUser {
                name,
                home: home.as_deref().map(as_folder).transpose()?,
                grants: permissions.grants(),
                shares_home: Some(!permissions.no_links),
                quota_bytes: permissions.quota.and_then(|Most(bytes)| bytes),
            };
            welcome(client, output, client.call_with(AddUser, &new)).await
        }
        User::Link { name } => {
            welcome(client, output, client.call_with(CreateWelcome, &NewWelcome { user: name })).await
        }
        User::List => list(client, output).await,
        User::Set { name, permissions, revoke } => set(client, output, &name, &permissions, &revoke).await,
        User::Remove { name } => {
            client.call(RemoveUser { name: name.clone() }).send().await?;
            output.print(&json!({ "removed": name }), |_| {
                format!("removed {name} with their devices, keys and links; their files stay")
            })
        }
    }
}

/// Asks for a welcome code, and prints it as a link.
async fn welcome(client: &Client, output: &Output, call: Call<'_, Json<Welcome>>) -> Result<()> {
    let base = Base::of(client).await?;
    let Welcome { user, code, expires } = call.send().await?;
    let url = format!("{}/#welcome={code}&user={}", base.url, encode(&user.name));
    show_qr_code(output, &url);
    output.print(&json!({ "url": url, "code": code, "expires": expires, "user": user }), |_| url.clone())?;
    output.note(&describe(&user));
    output.note(&format!(
        "with this link they choose a password; it works once, until {}",
        expires.to_seconds_string()
    ));
    base.note_reach(output);
    Ok(())
}

async fn list(client: &Client, output: &Output) -> Result<()> {
    let (users, Quotas { quotas }) =
        futures::try_join!(client.call(ListUsers).send(), client.call(ListQuotas).send())?;
    let row = |user: &UserInfo| {
        let quota = quotas.iter().find(|quota| quota.folder == user.home);
        [
            user.name.to_string(),
            home(user),
            quota.map_or_else(
                || "-".to_owned(),
                |quota| format!("{} of {}", size(quota.used), size(quota.bytes)),
            ),
            if user.has_password { "chosen" } else { "not yet" }.to_owned(),
            if user.grants.is_empty() { "-".to_owned() } else { rights(&user.grants) },
        ]
    };
    output.print(&users, |Users { users }| match &users[..] {
        [] => "there are no users: add one with `kepler user add NAME`".to_owned(),
        users => table(["NAME", "HOME", "QUOTA", "PASSWORD", "MAY ALSO"], users.iter().map(row)),
    })
}

async fn set(
    client: &Client,
    output: &Output,
    name: &UserName,
    flags: &Permissions,
    revoke: &[String],
) -> Result<()> {
    let Users { users } = client.call(ListUsers).send().await?;
    let user = users.into_iter().find(|user| user.name.key() == name.key());
    let user = user.ok_or_else(|| Failure::NotFound(format!("there is no user {name}")))?;
    for folder in revoke {
        let why = format!(
            "there is no permission on /{folder} to revoke, and nothing was changed: {}",
            describe(&user)
        );
        ensure!(user.grants.iter().any(|grant| grant.on == *folder), Failure::NotFound(why));
    }
    let (given, is_home) = (flags.grants(), |grant: &Grant| grant.on == user.home.as_str());
    let shares_home = given.iter().any(|grant| is_home(grant) && grant.right == Right::Share);
    let why = format!("{} always reads and writes the home folder {}", user.name, user.home);
    ensure!(shares_home || !given.iter().any(is_home), Failure::Usage(why));
    let given: Vec<Grant> = given.into_iter().filter(|grant| !is_home(grant)).collect();
    let stays =
        |old: &&Grant| !revoke.contains(&old.on) && !flags.read.contains(&old.on) && !given.contains(old);
    let grants: Vec<Grant> = user.grants.iter().filter(stays).chain(&given).cloned().collect();
    let change = UserChange {
        grants: (grants != user.grants).then_some(grants),
        shares_home: (shares_home || flags.no_links).then_some(!flags.no_links),
    };
    let changed = client.call_with(ChangeUser { name: name.clone() }, &change).send().await?;
    output.print(&changed, describe)?;
    if let Some(Most(bytes)) = flags.quota {
        quota::set(client, &user.home, bytes).await?;
        output.note(&format!(
            "the quota of {} is {}",
            user.home,
            bytes.map_or_else(|| "removed".to_owned(), size)
        ));
    }
    Ok(())
}

fn describe(user: &UserInfo) -> String {
    let further =
        if user.grants.is_empty() { String::new() } else { format!(", and may {}", rights(&user.grants)) };
    format!("{} has the home folder {}{further}", user.name, home(user))
}

fn home(user: &UserInfo) -> String {
    format!("{}{}", user.home, if user.shares_home { "" } else { " (no links)" })
}

fn encode(name: &UserName) -> String {
    utf8_percent_encode(name.as_str(), NON_ALPHANUMERIC).to_string()
}
