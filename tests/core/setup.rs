//! `kepler init`, `invite` and `join`, as an ordinary user types them. `tests/scenarios/packaging/deb.sh` does the same with the package.

mod life;
mod unattended;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::invitation::Invitation;
use kepler_protocol::invitation::ledger::MAX_OPEN;
use kepler_protocol::invitation::message::GREETING;
use kepler_tests::cluster::{API_TOKEN, Cluster, Node};
use kepler_tests::homes::{Homes, Router};
use kepler_tests::machine::Machine;
use kepler_tests::waits::{PATIENCE, eventually};

/// Machines with public addresses; the first has run `kepler init`.
fn founded<const N: usize>(homes: &Homes) -> Result<[Machine<'_>; N]> {
    let machines: [Machine; N] = Machine::all(homes)?;
    machines[0].run(&["init", "--name", "first"])?;
    Ok(machines)
}

#[test]
fn init_founds_once_and_never_loses_secrets_or_data() -> Result<()> {
    let homes = Homes::new(&[Router::None])?;
    let [machine] = Machine::all(&homes)?;
    machine.fails(3, "kepler init", &["start"])?;
    fs::write(machine.path("notes.tmp"), "mine")?;
    machine.fails(2, "is not empty", &["init", "--data-dir", "~"])?;
    machine.fails(2, "no such setting", &["init", "--set", "COLOUR=red"])?;
    machine.fails(2, "CAPACITY", &["init", "--set", "CAPACITY=much"])?;
    machine.fails(2, "this command chooses it", &["init", "--set", "SEEDS=a:1"])?;
    machine.fails(2, "loopback only", &["init", "--address", "192.0.2.7", "--set", "BIND_ADDR=127.0.0.1"])?;
    ensure!(!machine.settings_file().exists(), "a refused init wrote settings");

    fs::create_dir_all(machine.path(".config/kepler"))?;
    fs::write(
        machine.path(".config/kepler/login.json"),
        r#"{"url":"http://127.0.0.1:9","token":"elsewhere"}"#,
    )?;
    let said = machine.run(&["init", "--user", "--name", "nas", "--data-dir", "my disk"])?;
    ensure!(said.contains("Founded") && said.contains("this machine only"), "{said}");
    ensure!(said.contains("\n  http://127.0.0.1:3000/settings/setup#signin="), "{said}");
    ensure!(fs::read_to_string(machine.path(".config/kepler/login.json.1"))?.contains("elsewhere"));
    ensure!(fs::metadata(machine.settings_file())?.permissions().mode() & 0o777 == 0o600);
    ensure!(TcpStream::connect((homes.control_address(0), 3000)).is_err(), "plain HTTP on a public machine");
    machine.run(&["put", "notes.tmp"])?;
    let settings = fs::read_to_string(machine.settings_file())?;
    let id = machine.setting("CLUSTER_ID")?;

    // As if the first run had been interrupted before its last step.
    fs::write(machine.settings_file(), settings.replace(&format!("CLUSTER_ID={id}\n"), ""))?;
    ensure!(machine.json(&["stop"])?["stopped"] == true);
    let again = machine.json(&["init"])?;
    ensure!(
        again["membership"] == "unchanged" && again["changed"] == true && again["setup_url"].is_null(),
        "{again}"
    );
    machine.fails(2, "cannot change", &["init", "--name", "other"])?;
    machine.fails(2, "move the folder", &["init", "--data-dir", "elsewhere"])?;
    machine.fails(1, "previous settings", &["init", "--set", "BIND_ADDR=192.0.2.7"])?;
    ensure!(fs::read_to_string(machine.settings_file())? == settings, "the settings changed");
    let backups = format!("BACKUP_DIRS={}", machine.path("backups").display());
    let said = machine.run(&["init", "--set", "HTTP_BIND_ADDR=0.0.0.0", "--set", &backups])?;
    ensure!(machine.path("backups").is_dir(), "the allowed folder was not created");
    ensure!(
        said.contains("open to the internet") && TcpStream::connect((homes.control_address(0), 3000)).is_ok()
    );

    machine.run(&["stop"])?;
    fs::rename(machine.settings_file(), machine.path("saved"))?;
    machine.fails(4, "lacks its secrets", &["init", "--data-dir", "my disk"])?;
    fs::rename(machine.path("saved"), machine.settings_file())?;
    ensure!(machine.json(&["start"])?["started"] == true && machine.json(&["start"])?["started"] == false);
    ensure!(
        machine.json(&["init"])?["cluster_id"] == id.as_str()
            && machine.run(&["cat", "notes.tmp"])? == "mine"
    );
    Ok(())
}

#[tokio::test]
async fn a_refused_invitation_says_why_and_changes_nothing() -> Result<()> {
    let homes = Homes::new(&[Router::None; 2])?;
    let [first, new] = founded(&homes)?;
    let brief = first.invite(&["--for", "1s"])?;
    let text = first.invite(&[])?;
    ensure!(!text.contains(&first.setting("CLUSTER_KEY")?));
    new.fails(2, "malformed: it does not start", &["join", "hello"])?;
    new.fails(2, "malformed: it is incomplete", &["join", &text[..text.len() - 9]])?;
    new.fails(1, "already named first", &["join", &text, "--name", "first"])?;

    let mut altered: Invitation = text.parse()?;
    altered.contacts[0].key[0] ^= 1;
    new.fails(5, "another key", &["join", &altered.to_string()])?;
    altered.contacts[0].port += 1;
    new.fails(5, ":5001: Connection refused", &["join", &altered.to_string()])?;

    let expires = SystemTime::from(brief.parse::<Invitation>()?.expires);
    eventually("a second has passed", async || SystemTime::now() > expires).await?;
    new.fails(1, "expired at", &["join", &brief])?;

    let key = |grant: &str| -> Result<(String, String)> {
        let key = first.json(&["key", "create", "--name", "helper", grant, "/"])?;
        let id = key["id"].as_str().context("an id")?;
        Ok((id.to_owned(), format!("{id}.{}", key["secret"].as_str().context("a secret")?)))
    };
    let (writer, (admin_id, admin)) = (key("--write")?.1, key("--admin")?);
    first.fails(1, "admin permission", &["invite", "--token", &writer])?;
    first.fails(1, "admin permission", &["invite", "--revoke", "--token", &writer])?;
    first.fails(1, "7 days", &["invite", "--for", "8d"])?;
    let by_admin = first.invite(&["--token", &admin])?;
    first.run(&["key", "revoke", &admin_id])?;
    new.fails(1, "was revoked", &["join", &by_admin])?;
    ensure!(first.json(&["invite", "--revoke"])?["revoked"] == 2);
    new.fails(1, "was revoked", &["join", &text])?;
    ensure!(!new.settings_file().exists(), "a refused join wrote settings");

    // A machine that has founded its own cluster keeps it.
    new.run(&["init"])?;
    let own = fs::read_to_string(new.settings_file())?;
    new.fails(4, "another cluster", &["join", &first.invite(&[])?])?;
    ensure!(fs::read_to_string(new.settings_file())? == own);
    Ok(())
}

#[test]
fn an_invitation_admits_one_machine_which_can_repeat_its_join() -> Result<()> {
    let homes = Homes::new(&[Router::None; 3])?;
    let [first, one, other] = founded(&homes)?;
    let text = first.invite(&[])?;
    // The settings cannot be written, so the join breaks off after it has spent the invitation.
    let obstacle = |machine: &Machine| machine.path(".config/kepler/kepler.tmp");
    for machine in [&one, &other] {
        fs::create_dir_all(obstacle(machine))?;
    }
    let racing = [&one, &other].map(|machine| machine.spawn(&["join", &text]));
    let mut complaints = Vec::new();
    for child in racing {
        complaints.push(String::from_utf8(child?.wait_with_output()?.stderr)?);
    }
    ensure!(complaints.iter().any(|said| said.contains("With a new machine of")), "{complaints:?}");
    let (winner, loser) = match [0, 1].map(|at| complaints[at].contains("already used")) {
        [false, true] => (&one, &other),
        [true, false] => (&other, &one),
        _ => anyhow::bail!("not exactly one was refused: {complaints:?}"),
    };
    for machine in [winner, loser] {
        fs::remove_dir(obstacle(machine))?;
    }
    loser.fails(1, "already used", &["join", &text])?;

    let (head, tail) = text.split_at(60);
    let joined = winner.json(&["join", &format!(" \"{head}\n"), &format!("{tail}\" ")])?;
    ensure!(joined["membership"] == "joined" && joined["members"] == 2, "{joined}");
    ensure!(winner.json(&["join", &text])?["membership"] == "unchanged");
    ensure!(winner.setting("CLUSTER_KEY")? == first.setting("CLUSTER_KEY")?);

    // Both have this machine's host name, and the second invitation comes through a pipe.
    let mut piped = loser.spawn(&["join", "--json", "--set", "CAPACITY=64MiB"])?;
    piped.stdin.take().context("a pipe")?.write_all(winner.invite(&[])?.as_bytes())?;
    let output = piped.wait_with_output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && said.contains(r#""warning":"shrinks_space""#), "{said}");
    ensure!(
        said.contains("of 64.0 MiB: 64.0 MiB of usable space") && said.contains("redundancy 2`"),
        "{said}"
    );
    ensure!(loser.setting("NODE_ID")? == format!("{}-2", winner.setting("NODE_ID")?));
    Ok(())
}

#[tokio::test]
async fn open_invitations_are_capped_and_a_silent_stranger_is_cut_off() -> Result<()> {
    let cluster = Cluster::start_with(1, &[("API_TOKEN", API_TOKEN)]).await?;
    let node = &cluster.nodes[0];
    let members: kepler_protocol::api::Cluster = node.json("/v1/cluster").await?;
    let mut stranger = TcpStream::connect((node.host(), members.members[0].transfer_port))?;
    stranger.write_all(GREETING)?;

    let invite = async |node: &Node| {
        let request = node.client().post(node.url() + "/v1/invitations").header("Kepler-Client", "test");
        request.body("{}").send().await
    };
    for _ in 0..MAX_OPEN {
        invite(node).await?.error_for_status()?;
    }
    ensure!(invite(node).await?.text().await?.contains("already open"));
    let without_secrets = Cluster::start(1).await?;
    ensure!(invite(&without_secrets.nodes[0]).await?.text().await?.contains("no CLUSTER_KEY"));

    let mut heard = Vec::new();
    stranger.set_read_timeout(Some(PATIENCE))?;
    stranger.read_to_end(&mut heard).context("the node keeps the connection")?;
    ensure!(heard == GREETING, "{heard:?}");
    Ok(())
}
