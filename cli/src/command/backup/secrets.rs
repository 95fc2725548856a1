//! A backup's password, its S3 credentials, and the recovery sheet.

use std::fs::File;
use std::io::{IsTerminal as _, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use kepler_protocol::api::endpoint::CheckBackupTarget;
use kepler_protocol::api::{BackupTarget, RecoverySteps, S3Credentials};
use kepler_protocol::typed;
use kepler_requests::{Client, ErrorExt as _, Failure};
use kepler_terminal::confirm::ask;
use kepler_terminal::output::{Output, complain};
use serde_json::json;

use crate::command::keys::read_hidden_line;

/// Without the letters that look like digits.
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

const MAX_PASSWORD_FILE: u64 = 1_024;

const ATTEMPTS: usize = 3;

/// Refuses a malformed target before a person types or copies a password for it.
pub async fn check_target(client: &Client, target: &str) -> Result<()> {
    match client.call_with(CheckBackupTarget, &BackupTarget { target: target.to_owned() }).send().await {
        Err(error) if error.status() == Some(400) => Err(Failure::Usage(error.to_string()).into()),
        checked => checked,
    }
}

/// The credentials in this program's environment, if the target is a bucket.
pub fn credentials(target: &str) -> Result<Option<S3Credentials>, Failure> {
    if !matches!(target.trim().split_once(':'), Some(("s3" | "s3+vhost", rest)) if !rest.starts_with('/')) {
        return Ok(None);
    }
    let missing = || {
        Failure::Usage(
            "an S3 target needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment".to_owned(),
        )
    };
    let (key_id, secret) =
        variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY")).ok_or_else(missing)?;
    Ok(Some(S3Credentials { key_id, secret, token: variable("AWS_SESSION_TOKEN"), region: region() }))
}

fn region() -> Option<String> {
    variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Reads a password file as restic does: without its byte order mark, and without blanks around the text.
pub fn read_password(path: &Path) -> Result<String> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(MAX_PASSWORD_FILE + 1).read_to_end(&mut bytes)?;
        ensure!(bytes.len() as u64 <= MAX_PASSWORD_FILE, "it has more than {MAX_PASSWORD_FILE} bytes");
        let password = typed::decode(&bytes).trim().to_owned();
        ensure!(
            !password.is_empty() && !password.contains(['\n', '\r', '\0', '\u{fffd}']),
            "it must be one line of UTF-8"
        );
        Ok(password)
    };
    read().with_context(|| format!("read the password from {}", path.display()))
}

pub fn ask_password() -> Result<String> {
    ask_without_echo("The password on the recovery sheet:")
}

pub fn ask_without_echo(question: &str) -> Result<String> {
    if !std::io::stdin().is_terminal() {
        let why = "there is no terminal to ask for the password: give --password-file";
        return Err(Failure::Usage(why.to_owned()).into());
    }
    complain(question);
    Ok(read_hidden_line().context("read the password")?.trim().to_owned())
}

/// Generates a password of 125 bits, prints it on a recovery sheet, and has it typed back.
pub async fn new_password(output: &Output, target: &str) -> Result<String> {
    let mut random = [0; 25];
    getrandom::fill(&mut random).map_err(|error| anyhow!("generate a password: {error}"))?;
    let letters = random.map(|byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]));
    let password = letters.chunks(5).map(String::from_iter).collect::<Vec<_>>().join("-");
    output.print(&json!({ "target": target, "password": password }), |_| sheet(target.trim(), &password))?;
    for _ in 0..ATTEMPTS {
        match ask("Type the password from your copy, with its dashes:").await? {
            typed if typed == password => return Ok(password),
            typed if typed.is_empty() => break,
            _ => output.note("that is not the password on the sheet"),
        }
    }
    Err(Failure::Usage(
        "the backup was not added: type the password back, or give --password-file".to_owned(),
    )
    .into())
}

/// All that a restore needs, but the credentials.
pub fn sheet(target: &str, password: &str) -> String {
    let RecoverySteps { preparation, kepler_command, restic_command, .. } =
        RecoverySteps::new(target, region().as_deref());
    format!(
        "KeplerFS recovery sheet. Keep a copy away from the cluster: without the password, the backup cannot be read.

  target    {target}
  password  {password}

{preparation}
To get files, users and settings back into a new cluster:
  {kepler_command}
To get the files into restored/files without KeplerFS, with restic 0.14 or later:
  {restic_command}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_gives_what_restic_reads_or_is_refused() {
        let read = |bytes: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, bytes).unwrap();
            read_password(file.path()).ok()
        };
        for bytes in [&b"a #"[..], b"\xef\xbb\xbfa # \r\n\r\n", b"\xff\xfea\0 \0#\0\n\0"] {
            assert_eq!(read(bytes).as_deref(), Some("a #"));
        }
        for bytes in [&b" \n"[..], b"a\nb", b"caf\xe9", &[b'a'; MAX_PASSWORD_FILE as usize + 1]] {
            assert_eq!(read(bytes), None);
        }
    }
}
