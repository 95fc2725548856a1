//! Starts a command at each login: as a systemd user unit, a launchd agent, or a script in Windows' Startup folder.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// Installs `command` under `name`, starts it, and returns the file that describes it. The command is started again a minute
/// after it exits, and its output is appended to the file `log`.
///
/// # Errors
/// The file cannot be written, or the service manager refuses it. Then no file is left.
pub fn install(name: &str, command: &[String], log: &str) -> Result<PathBuf> {
    let is_unquotable = |c: char| c.is_control() || cfg!(windows) && c == '"';
    if let Some(word) =
        command.iter().map(String::as_str).chain([log]).find(|word| word.contains(is_unquotable))
    {
        anyhow::bail!("{word:?} has a character that cannot be passed to a background command");
    }
    let file = file(name)?;
    let text = match std::env::consts::OS {
        "windows" => script(command, log),
        "macos" => agent(name, command, log),
        _ => unit(command, log),
    };
    let written = std::fs::create_dir_all(file.with_file_name("")).and_then(|()| std::fs::write(&file, text));
    written.with_context(|| format!("write {}", file.display()))?;
    start(name, &file).inspect_err(|_| drop(std::fs::remove_file(&file)))?;
    Ok(file)
}

/// Removes what [`install`] made, and returns its file if there was one. Except on Windows, the command is stopped.
///
/// # Errors
/// The service manager or the disk refuses.
pub fn uninstall(name: &str) -> Result<Option<PathBuf>> {
    let file = file(name)?;
    if !file.try_exists()? {
        return Ok(None);
    }
    match std::env::consts::OS {
        "windows" => {}
        "macos" => run("launchctl", &["unload", &file.to_string_lossy()])?,
        _ => run("systemctl", &["--user", "disable", "--now", name])?,
    }
    std::fs::remove_file(&file).with_context(|| format!("remove {}", file.display()))?;
    Ok(Some(file))
}

/// Whether [`install`] has made a file for `name`.
pub fn is_installed(name: &str) -> bool {
    file(name).is_ok_and(|file| file.exists())
}

/// Whether installed commands run only while the user is logged in, although the system could keep them running.
pub fn ends_at_logout() -> bool {
    let lingers = |user| Path::new("/var/lib/systemd/linger").join(user).exists();
    cfg!(target_os = "linux") && !std::env::var_os("USER").is_some_and(lingers)
}

fn file(name: &str) -> Result<PathBuf> {
    let folder = |variable| std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let (base, rest) = match std::env::consts::OS {
        "windows" => {
            (folder("APPDATA"), format!(r"Microsoft\Windows\Start Menu\Programs\Startup\{name}.cmd"))
        }
        "macos" => (folder("HOME"), format!("Library/LaunchAgents/{name}.plist")),
        _ => {
            let config = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")));
            (config, format!("systemd/user/{name}.service"))
        }
    };
    Ok(base.context("this user has no home folder")?.join(rest))
}

fn start(name: &str, file: &Path) -> Result<()> {
    let file = &*file.to_string_lossy();
    match std::env::consts::OS {
        "windows" => run(file, &[]),
        "macos" => {
            // This fails unless an earlier installation is loaded.
            let _ = run("launchctl", &["unload", file]);
            run("launchctl", &["load", "-w", file])
        }
        // Unlike `enable`, the first step fails if systemd is not running, and leaves no link behind.
        _ => [&["--user", "daemon-reload"][..], &["--user", "restart", name], &["--user", "enable", name]]
            .into_iter()
            .try_for_each(|arguments| run("systemctl", arguments)),
    }
}

fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let status = Command::new(program).args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).status();
    let status = status.with_context(|| format!("run {program}"))?;
    ensure!(status.success(), "`{program} {}` ended with {status}", arguments.join(" "));
    Ok(())
}

fn unit(command: &[String], log: &str) -> String {
    let quote = |(at, word): (usize, &String)| {
        let word = word.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%");
        // systemd expands variables only in the arguments.
        format!("\"{}\"", if at == 0 { word } else { word.replace('$', "$$") })
    };
    format!(
        "[Unit]\nDescription=KeplerFS two-way sync\n\n[Service]\nType=exec\nExecStart={}\nRestart=always\nRestartSec=60\n\
         SuccessExitStatus=143\nStandardOutput=append:{}\nStandardError=inherit\n\n\
         [Install]\nWantedBy=default.target\n",
        command.iter().enumerate().map(quote).collect::<Vec<_>>().join(" "),
        log.replace('%', "%%")
    )
}

fn agent(name: &str, command: &[String], log: &str) -> String {
    let quote = |word: &str| {
        format!("<string>{}</string>", word.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"))
    };
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<plist version=\"1.0\"><dict>\n\
         <key>Label</key><string>{name}</string>\n<key>ProgramArguments</key><array>{}</array>\n\
         <key>StandardOutPath</key>{log}\n<key>StandardErrorPath</key>{log}\n\
         <key>KeepAlive</key><true/>\n<key>ThrottleInterval</key><integer>60</integer>\n</dict></plist>\n",
        command.iter().map(|word| quote(word)).collect::<String>(),
        log = quote(log)
    )
}

/// The script starts itself again in a minimized window, and loops there until it is removed.
fn script(command: &[String], log: &str) -> String {
    // Backslashes before the closing quote are doubled, or they would escape it.
    let quote = |word: &String| {
        format!(" \"{}{}\"", word.replace('%', "%%"), &word[word.trim_end_matches('\\').len()..])
    };
    format!(
        "@echo off\r\nchcp 65001 >nul\r\nif \"%~1\"==\"loop\" goto loop\r\n\
         start \"KeplerFS sync\" /min cmd /c call \"%~f0\" loop\r\nexit /b 0\r\n\
         :loop\r\n{} >>\"{}\" 2>&1\r\nping -n 61 127.0.0.1 >nul\r\ngoto loop\r\n",
        command.iter().map(quote).collect::<String>(),
        log.replace('%', "%%")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_quoted_for_each_system() {
        let command = ["$k".to_owned(), r"a & $b 5%\".to_owned()];
        assert!(unit(&command, "/5%").contains("append:/5%%\n"));
        assert!(unit(&command, "").contains(r#"="$k" "a & $$b 5%%\\""#));
        assert!(script(&command, "").contains(r#" "a & $b 5%%\\""#));
        assert!(agent("name", &command, "").contains(r"<string>a &amp; $b 5%\</string>"));
    }
}
