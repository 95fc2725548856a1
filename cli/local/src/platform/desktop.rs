//! The user's desktop: notifications, and the file that this program's output is redirected to.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// How long the program that shows a notification may run.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The longest text of a notification, in characters.
const MAX_CHARS: usize = 400;

const APPLE_SCRIPT: &str =
    "on run argv\ndisplay notification (item 2 of argv) with title (item 1 of argv)\nend run";

const POWERSHELL_SCRIPT: &str = "Add-Type -AssemblyName System.Windows.Forms, System.Drawing; \
    $icon = New-Object System.Windows.Forms.NotifyIcon; $icon.Icon = [System.Drawing.SystemIcons]::Warning; \
    $icon.Visible = $true; $icon.ShowBalloonTip(8000, $env:KEPLER_TITLE, $env:KEPLER_TEXT, 'Warning'); \
    Start-Sleep 8; $icon.Dispose()";

/// Whether this program was started from a graphical session.
pub fn is_graphical() -> bool {
    let is_set = |variable| std::env::var_os(variable).is_some_and(|value| !value.is_empty());
    !cfg!(target_os = "linux") || is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")
}

/// Shows a notification. Does nothing on Linux without a session bus.
///
/// # Errors
/// The system's program for notifications is missing, fails, or does not end.
pub async fn notify(title: &str, text: &str) -> io::Result<()> {
    let text: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_CHARS).collect();
    let program = match std::env::consts::OS {
        "windows" => "powershell",
        "macos" => "osascript",
        _ if std::env::var_os("DBUS_SESSION_BUS_ADDRESS").is_none() => return Ok(()),
        _ => "notify-send",
    };
    let mut command = Command::new(program);
    // The text may hold file names, so it is never part of a script.
    match program {
        "powershell" => command
            .args(["-NoProfile", "-NonInteractive", "-Command", POWERSHELL_SCRIPT])
            .env("KEPLER_TITLE", title)
            .env("KEPLER_TEXT", &text),
        "osascript" => command.args(["-e", APPLE_SCRIPT, "--", title, &text]),
        _ => command.args(["--app-name=KeplerFS", "--", title, &without_markup(&text)]),
    };
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    match tokio::time::timeout(TIMEOUT, command.status()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(io::Error::other(format!("{program} ended with {status}"))),
        Ok(Err(error)) => Err(io::Error::new(error.kind(), format!("run {program}: {error}"))),
        Err(_) => Err(io::Error::other(format!("{program} did not end"))),
    }
}

/// The regular files that standard output and standard error are redirected to. Only Linux and macOS tell.
pub fn output_files() -> Vec<PathBuf> {
    output_paths().into_iter().flatten().filter(|path| path.is_absolute() && path.is_file()).collect()
}

#[cfg(target_os = "macos")]
fn output_paths() -> [Option<PathBuf>; 2] {
    use std::os::unix::ffi::OsStringExt as _;
    [rustix::fs::getpath(io::stdout()), rustix::fs::getpath(io::stderr())]
        .map(|path| Some(std::ffi::OsString::from_vec(path.ok()?.into_bytes()).into()))
}

#[cfg(not(target_os = "macos"))]
fn output_paths() -> [Option<PathBuf>; 2] {
    ["/proc/self/fd/1", "/proc/self/fd/2"].map(|link| std::fs::read_link(link).ok())
}

/// `notify-send` reads backslash escapes, and the desktop reads HTML tags.
fn without_markup(text: &str) -> String {
    text.replace('\\', r"\\").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
