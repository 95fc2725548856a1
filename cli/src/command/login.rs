//! `kepler login` and `logout`.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, ensure};
use kepler_local::platform::host_name;
use kepler_protocol::api::endpoint::{
    CreateSecondFactorSession, CreateSession, GetLogin, GetMe, GetStatus, ListSecondFactors,
};
use kepler_protocol::api::{CODE_REQUIRED, LoginCertificate, NewSession, Problem, SecondFactorSession};
use kepler_protocol::typed;
use kepler_requests::login::{self, Login, LoginOptions, PinnedCluster};
use kepler_requests::{Client, Effect, EncryptionOffer, ErrorExt as _, Failure, address};
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, complain};
use serde_json::json;

use super::caller::rights;
use super::keys::{ask_password, ask_secret};
use super::web_links::{home_address, is_temporary};

/// The longest key that is read, in bytes.
const MAX_KEY: u64 = 4096;

/// Saves the addresses and the key for later commands, once a node has accepted them.
pub async fn login(
    output: &Output,
    address: Option<String>,
    user: Option<String>,
    given: LoginOptions,
) -> Result<()> {
    let path = login::path()?;
    let elsewhere = given.url.clone();
    // A file that is broken is written anew.
    let kept = Login::load(&path).ok().flatten();
    let token = given.token.clone();
    let has_scheme = address.as_ref().is_none_or(|address| address.contains("://"));
    let mut url = address.map(|address| address::clean(&address)).or(given.url);
    if let Some(url) = &mut url {
        *url = Client::complete_local_name(url, kept.as_ref()).await;
    }
    let mut login = Login::choose(LoginOptions { url, token: None, ..given }, kept.clone());
    login.cluster = None;
    if !has_scheme && needs_https(&login).await? {
        login.url = login.url.replace("http://", "https://");
    }
    if io::stdin().is_terminal() {
        // A wrong address fails before a secret is typed.
        ask_without_key(&login).await?;
    }
    let expected = kept.as_ref().and_then(|kept| kept.certificate_at(&login.url));
    if !login.url.contains("https://") {
        login = pin_if_possible(output, login, expected).await?;
    } else if expected.is_some() {
        return Err(downgrade_refusal(login.url, "the list mixes http and https"));
    }
    let is_by_password = user.is_some();
    let key = match (user, token) {
        (Some(user), _) => sign_in(&login, user).await?,
        (None, Some(token)) => token,
        (None, None) => ask(&login.url).context("read the key")?,
    };
    let ca_file = login.ca_file.map(std::path::absolute).transpose()?;
    let client = connect(Login { token: login::clean_token(&key), ca_file, ..login }).await?;
    let me = client.call(GetMe).send().await?;
    let has_temporary_key = match me.id.key() {
        Some(key) => is_temporary(&client, key).await,
        None => false,
    };
    let mut login = client.login().clone();
    if let Some(cluster) = &mut login.cluster
        && me.knows_cluster
    {
        cluster.learn(&client.call(GetLogin::default()).send().await?);
        if client.nodes.is_one_machine() {
            cluster.node = Some(client.call(GetStatus).send().await?.id);
        }
        cluster.has_temporary_key = has_temporary_key;
        if has_temporary_key && address::has_local_name(&client.nodes.address()) {
            // The other machine may take the name when it returns.
            let machine = home_address(&client).await?.numeric_url;
            cluster.set_substitute(machine.as_deref(), UNIX_EPOCH.elapsed()?.as_secs());
        }
    }
    login.save(&path)?;
    let told = json!({ "url": login.url, "id": me.id, "grants": me.grants, "file": path });
    output.print(&told, |_| {
        let name = me.user.as_ref().map_or_else(|| me.id.to_string(), |user| user.name.to_string());
        format!("logged in at {} as {name}, with permission to {}", login.url, rights(&me.grants))
    })?;
    if has_temporary_key {
        output.note("one of the two machines is off, so this login can only read, for at most 12 hours: log in again when both run");
    } else if is_by_password && has_lost_second_factor(&client).await {
        output.note("your second factor was removed when the keys were reset: turn it on again in the web UI, under Account");
    }
    if kept.is_some_and(|kept| kept.token != login.token) {
        output.note("a running sync or mount takes up this login if it is for the same cluster and user: otherwise restart it");
    }
    if elsewhere.is_some_and(|url| {
        !login.is_for(&url) && !address::without_pages(&url).is_some_and(|url| login.is_for(&url))
    }) {
        output
            .note("KEPLER_URL is set to another address, so commands go there without this login: unset it");
    }
    Ok(())
}

/// It only words a note, so a failed request is no reason to fail a login.
async fn has_lost_second_factor(client: &Client) -> bool {
    client.call(ListSecondFactors).send().await.is_ok_and(|factors| factors.removed_by_reset)
}

/// Pins the cluster's certificate, or says why the login stays plain. That happens before a secret is asked for.
async fn pin_if_possible(
    output: &Output,
    login: Login,
    expected: Option<&LoginCertificate>,
) -> Result<Login> {
    let url = address::without_pages(&login.url).unwrap_or_else(|| login.url.clone());
    let obstacle =
        match Client::new(&Login { url: url.clone(), ..Login::default() })?.encryption_offer().await? {
            EncryptionOffer::Certificate(certificate) => {
                if expected.is_some_and(|expected| *expected != certificate) {
                    confirm_new_certificate(output, &url).await?;
                }
                let cluster = Some(PinnedCluster::new(certificate).keeping_to_url());
                return Ok(Login { url, cluster, ..Login::default() });
            }
            EncryptionOffer::Obstacle(obstacle) => obstacle,
        };
    if expected.is_some() {
        return Err(downgrade_refusal(login.url, &obstacle));
    }
    output.note(&format!("warning: this login is not encrypted, and saves no other machines: {obstacle}"));
    Ok(login)
}

fn downgrade_refusal(url: String, obstacle: &str) -> anyhow::Error {
    let reason = format!("your saved login is encrypted, and this one would not be ({obstacle})");
    let advice =
        "no password or key was sent. If you are at home and this is your cluster, run `kepler logout` first";
    Failure::Insecure { url, reason, advice }.into()
}

/// Asks a person whether to trust another certificate. A script cannot tell, so it fails.
async fn confirm_new_certificate(output: &Output, url: &str) -> Result<()> {
    let reason = "its certificate has changed since your last login. Unless you are at home and the cluster was set up anew or \
                  its keys were reset, this is another server";
    if !is_interactive(output.is_json()) {
        let advice = "no password or key was sent. To trust it, run `kepler logout` first";
        return Err(Failure::Insecure { url: url.to_owned(), reason: reason.to_owned(), advice }.into());
    }
    output.note(&format!("warning: {url}: {reason}"));
    require_yes("Send it your password or key?").await
}

async fn connect(login: Login) -> Result<Client> {
    if login.cluster.is_some() {
        return Client::new(&login);
    }
    Client::locate(LoginOptions { url: Some(login.url), token: login.token, ca_file: login.ca_file }, None)
        .await
}

/// Sends a request that carries no secret, and returns the node's refusal of it. It fails if no node answers.
async fn ask_without_key(login: &Login) -> Result<Option<Problem>> {
    match Client::new(&Login { token: None, ..login.clone() })?.call(GetMe).send().await {
        Err(error)
            if matches!(error.failure(), Some(Failure::Unreachable { .. } | Failure::Insecure { .. })) =>
        {
            Err(error)
        }
        answer => Ok(answer.err().and_then(|error| error.problem().cloned())),
    }
}

/// Whether the node refuses plain HTTP.
async fn needs_https(login: &Login) -> Result<bool> {
    let refusal = ask_without_key(login).await?;
    Ok(refusal.is_some_and(|refusal| refusal.reason.as_deref() == Some("https-only")))
}

/// A client of the node at the typed address, unless another node had that address at the login.
pub async fn typed_node(client: &Client) -> Result<Client> {
    let client = client.without_members()?;
    let Some(expected) = client.login().cluster.as_ref().and_then(|cluster| cluster.node) else {
        return Ok(client);
    };
    let found = client.call(GetStatus).send().await?.id;
    if found == expected {
        return Ok(client);
    }
    let why = format!(
        "this command acts on one machine, and {} was {expected} when you logged in, but is {found} now: \
         find the machine in `kepler cluster members`, and run `kepler login` with its address",
        client.nodes.address()
    );
    Err(Failure::Usage(why).into())
}

/// Explains why the default address does not answer on a computer that has neither a login nor a node.
pub fn explain_missing(error: anyhow::Error) -> anyhow::Error {
    let is_refused = matches!(error.failure(), Some(Failure::Unreachable { effect: Effect::NotApplied, .. }));
    if !is_refused || login::path().is_ok_and(|path| path.exists()) {
        return error;
    }
    #[cfg(target_os = "linux")]
    if kepler_setup::service::Service::find().is_some() {
        return error;
    }
    let advice = "you are not logged in: run `kepler login ADDRESS --user NAME` with the address of one of your machines, such as \
                  nas:3000, or set KEPLER_URL. If you have no cluster yet, run `kepler init` on its first machine";
    Failure::Unavailable(advice.to_owned()).into()
}

/// Exchanges a user's password, and their code if they have a second factor, for a key of this machine.
async fn sign_in(login: &Login, user: String) -> Result<String> {
    let client = connect(Login { token: None, ..login.clone() }).await?;
    let password = ask_password(&user).context("read the password")?;
    let new = NewSession { user, password, device: format!("kepler on {}", host_name()), code: None };
    match client.call_with(CreateSession, &new).send().await {
        Err(error) if error.is_problem(CODE_REQUIRED) => {}
        answer => return Ok(answer?.token),
    }
    let with_code = SecondFactorSession::new(new, ask_code()?);
    Ok(client.call_with(CreateSecondFactorSession, &with_code).send().await?.token)
}

/// Refuses an empty code, which a node would count as a wrong one.
fn ask_code() -> Result<String> {
    let code = ask_secret("code from your authenticator app, or a recovery code").context("read the code")?;
    ensure!(
        !code.trim().is_empty(),
        "this user has a second factor: give the authenticator app's code, or a recovery code, on the line \
         after the password"
    );
    Ok(code)
}

/// Removes the saved login.
pub fn logout(output: &Output) -> Result<()> {
    let path = login::path()?;
    let was_there = match std::fs::remove_file(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        removed => removed.map(|()| true).with_context(|| format!("remove {}", path.display()))?,
    };
    output.print(&json!({ "logged_out": was_there }), |_| {
        let said =
            if was_there { "logged out; the key stays valid until it is revoked" } else { "not logged in" };
        said.to_owned()
    })
}

/// A line of standard input; at a terminal it is asked for, and not shown.
fn ask(url: &str) -> io::Result<String> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        // A token file may be piped in: its comments are skipped.
        let mut input = stdin.lock().take(MAX_KEY);
        let mut bytes = Vec::new();
        while typed::file_entries(&typed::decode(&bytes)).is_empty()
            && input.read_until(b'\n', &mut bytes)? > 0
        {}
        return Ok(typed::file_entries(&typed::decode(&bytes)).join(","));
    }
    complain("To log in with a name and password instead, add `--user NAME`.");
    ask_secret(&format!("key for {url} (ID.SECRET, or the API token)"))
}
