//! Where this machine's node keeps its files, and how it is started and stopped.
//!
//! With the package, systemd runs it as the user `kepler`. Otherwise it is a background process of the current user. That
//! process inherits a lock on its pid file, so the file is locked exactly while the pid in it is the node's.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_local::platform::users::{self, User};
use kepler_local::platform::{files, process};
use kepler_protocol::api::LEFT_FILE;
use kepler_protocol::api::endpoint::{CheckLiveness, Endpoint as _};
use kepler_requests::Failure;
use kepler_requests::login::user_folder;

use super::settings::{Port, Settings};

const UNIT: &str = "kepler-node.service";

/// The folder of the unit's drop-ins, and the one that names another data directory.
const DROP_INS: &str = "/etc/systemd/system/kepler-node.service.d";
const DATA_DIR_DROP_IN: &str = "data-dir.conf";

/// Where the package, the tarball or an administrator puts the unit.
const UNIT_FOLDERS: [&str; 4] = [
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
    "/usr/local/lib/systemd/system",
    "/etc/systemd/system",
];

/// Folders that the unit's sandbox hides or makes read-only.
const SANDBOXED: [&str; 8] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp", "/usr", "/etc", "/boot"];

/// How long a node may take to stop; the unit allows the same.
const STOP_WITHIN: Duration = Duration::from_secs(60);

/// How long it may take to listen. A database migration on a slow disk takes minutes.
const START_WITHIN: Duration = Duration::from_secs(600);

const POLL_EVERY: Duration = Duration::from_millis(50);

/// A log larger than this is set aside at the next start.
const MAX_LOG_BYTES: u64 = 16 << 20;

/// The package's folder of settings, and its default data directory.
const PACKAGE_FOLDERS: (&str, &str) = ("/etc/kepler", "/var/lib/kepler");

/// What the node says of settings that it accepts.
pub struct Review {
    /// The names of all settings.
    pub known: Vec<String>,
    /// What works, but should be changed.
    pub warnings: Vec<String>,
}

/// The node of this machine.
pub struct Service {
    folder: PathBuf,
    default_data_dir: PathBuf,
    manager: Manager,
    /// Held by the one command that may change the node.
    lock: Option<File>,
}

enum Manager {
    /// The unit, and the user that it runs as.
    Systemd(User),
    /// A background process; its log and pid file are in `state`.
    Background { state: PathBuf },
}

impl Service {
    /// The package's node if there is a unit and systemd runs, unless `as_user`; otherwise this user's.
    ///
    /// # Errors
    /// The package's node needs root; or another command is changing the node.
    pub fn open(as_user: bool) -> Result<Self> {
        if is_packaged() && !as_user && !users::is_root() {
            let why = "the package's node belongs to root: run this command with sudo, or add --user for a node of your own";
            return Err(Failure::Usage(why.to_owned()).into());
        }
        let mut service = Self::of(is_packaged() && !as_user)?;
        let folder = &service.folder;
        let lock = files::create_private_folder(folder).and_then(|()| File::open(folder));
        let lock = lock.with_context(|| format!("create {}", folder.display()))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => {
                bail!("another kepler command is changing this node: wait until it has finished")
            }
            locked => locked.with_context(|| format!("lock {}", folder.display()))?,
        }
        service.lock = Some(lock);
        Ok(service)
    }

    /// The node that this machine has, to look at: this user's, or else the package's. Nothing is created or locked.
    pub fn find() -> Option<Self> {
        // Only root may look into the package's folder.
        let is_set_up = |service: &Self| service.settings_file().try_exists().unwrap_or(true);
        let own = Self::of(false).ok().filter(is_set_up);
        own.or_else(|| is_packaged().then(|| Self::of(true).ok().filter(is_set_up))?)
    }

    fn of(is_packaged: bool) -> Result<Self> {
        let (folder, default_data_dir, manager) = if is_packaged {
            let user = User::find("kepler").context(
                "the user kepler does not exist: create it with `useradd --system --user-group --home-dir /var/lib/kepler kepler`",
            )?;
            (PACKAGE_FOLDERS.0.into(), PACKAGE_FOLDERS.1.into(), Manager::Systemd(user))
        } else {
            let state = user_folder("XDG_STATE_HOME", ".local/state")?;
            let data_dir = user_folder("XDG_DATA_HOME", ".local/share")?;
            (user_folder("XDG_CONFIG_HOME", ".config")?, data_dir, Manager::Background { state })
        };
        Ok(Self { folder, default_data_dir, manager, lock: None })
    }

    /// Whether the node has left its cluster, and has not joined again.
    pub fn has_left(&self, settings: &Settings) -> bool {
        self.data_dir(settings).join(LEFT_FILE).exists()
    }

    /// Has the node check these settings without starting. The inner error is what it says of those that it refuses.
    ///
    /// # Errors
    /// The node's program cannot be run.
    pub fn review(&self, settings: &Settings) -> Result<Result<Review, String>> {
        let output = self.command(settings).arg("--print-config").output();
        let output = output.with_context(|| format!("run {}: is it installed?", node_program().display()))?;
        let (shown, said) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        if !output.status.success() {
            return Ok(Err(said.trim().to_owned()));
        }
        let known = shown.lines().filter_map(|line| Some(line.split_once('=')?.0.to_owned())).collect();
        let warnings = said.lines().filter_map(|line| Some(line.strip_prefix("warning: ")?.to_owned()));
        Ok(Ok(Review { known, warnings: warnings.collect() }))
    }

    /// A sentence for each line of the settings file that has no effect.
    pub fn mistakes(&self, settings: &Settings, review: &Review) -> Vec<String> {
        let known: Vec<&str> = review.known.iter().map(String::as_str).collect();
        let mistakes = settings.mistakes(&known, self.starts_at_boot()).into_iter();
        mistakes.map(|mistake| format!("{}, {mistake}", self.settings_file().display())).collect()
    }

    /// The environment file.
    pub fn settings_file(&self) -> PathBuf {
        self.folder.join("kepler.env")
    }

    /// The file that lets an interrupted join ask for its invitation again.
    pub fn claim_file(&self) -> PathBuf {
        self.folder.join("join.claim")
    }

    /// The data directory under these settings.
    pub fn data_dir(&self, settings: &Settings) -> PathBuf {
        let home = std::env::var_os("HOME").map(PathBuf::from);
        let clean =
            |text: String| kepler_protocol::typed::path(&text, home.as_deref()).unwrap_or(text.into());
        settings.get("DATA_DIR").map_or_else(|| self.default_data_dir.clone(), clean)
    }

    /// Whether the node starts by itself after a reboot.
    pub const fn starts_at_boot(&self) -> bool {
        matches!(self.manager, Manager::Systemd(_))
    }

    /// The log file, or the command that shows the log.
    pub fn log(&self) -> String {
        match &self.manager {
            Manager::Systemd(_) => "journalctl -u kepler-node".to_owned(),
            Manager::Background { state } => state.join("node.log").display().to_string(),
        }
    }

    /// The node's program with these settings, and nothing else of this process's environment that it would read.
    fn command(&self, settings: &Settings) -> Command {
        let mut command = Command::new(node_program());
        let inherited = ["PATH", "HOME"].into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        command.env_clear().envs(inherited).env("DATA_DIR", &self.default_data_dir).current_dir("/");
        command.envs(settings.variables().filter(|(_, value)| !value.is_empty()));
        command
    }

    /// Creates a data directory that the node can use.
    ///
    /// # Errors
    /// The unit could not reach it, or it cannot be created.
    pub fn create_data_dir(&self, path: &Path) -> Result<()> {
        let failed = || format!("create the data directory {}", path.display());
        let Manager::Systemd(user) = &self.manager else {
            return files::create_private_folder(path).with_context(failed);
        };
        check_sandbox(path, "a --data-dir")?;
        fs::create_dir_all(path).and_then(|()| user.take_over(path)).with_context(failed)
    }

    /// Gives the empty folders of `CHUNK_DIRS` to the unit's user. None is created, since its disk may not be mounted.
    ///
    /// # Errors
    /// The unit could not reach one, or its owner cannot be changed.
    pub fn hand_over_chunk_dirs(&self, settings: &Settings) -> Result<()> {
        let (Manager::Systemd(user), Some(text)) = (&self.manager, settings.get("CHUNK_DIRS")) else {
            return Ok(());
        };
        // The node reports a list that is invalid.
        for path in kepler_protocol::typed::folders(&text, None).into_iter().flatten() {
            check_sandbox(&path, "CHUNK_DIRS")?;
            let is_empty = fs::read_dir(&path)
                .is_ok_and(|entries| entries.flatten().all(|entry| entry.file_name() == "lost+found"));
            if is_empty {
                user.take_over(&path).with_context(|| format!("change the owner of {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Has systemd start the node at boot, once its data directory is mounted.
    ///
    /// # Errors
    /// `systemctl` fails.
    pub fn enable(&self, settings: &Settings) -> Result<()> {
        if !self.starts_at_boot() {
            return Ok(());
        }
        let data_dir = self.data_dir(settings);
        if data_dir != self.default_data_dir {
            let folder = Path::new(DROP_INS);
            let text = format!("[Unit]\nRequiresMountsFor=\"{}\"\n", data_dir.display()).replace('%', "%%");
            let written =
                fs::create_dir_all(folder).and_then(|()| fs::write(folder.join(DATA_DIR_DROP_IN), text));
            written.with_context(|| format!("write to {}", folder.display()))?;
            systemctl(&["daemon-reload"])?;
        }
        systemctl(&["enable", UNIT])
    }

    /// Undoes [`Service::enable`].
    ///
    /// # Errors
    /// `systemctl` fails.
    pub fn disable(&self) -> Result<()> {
        if !self.starts_at_boot() {
            return Ok(());
        }
        let drop_in = Path::new(DROP_INS).join(DATA_DIR_DROP_IN);
        if drop_in.exists() {
            fs::remove_file(&drop_in).with_context(|| format!("remove {}", drop_in.display()))?;
        }
        systemctl(&["disable", UNIT])
    }

    /// The error with which the node ended, if the last line of its log is one.
    pub fn last_error(&self) -> Option<String> {
        let tail = match &self.manager {
            Manager::Systemd(_) => {
                let mut journal = Command::new("journalctl");
                journal.args([&format!("_SYSTEMD_UNIT={UNIT}"), "--lines=1", "--output=cat", "--no-pager"]);
                String::from_utf8_lossy(&journal.output().ok()?.stdout).into_owned()
            }
            Manager::Background { state } => last_lines(&state.join("node.log"), 1),
        };
        Some(tail.trim().strip_prefix("kepler-node: ")?.to_owned())
    }

    /// Whether the node's process exists.
    pub fn is_running(&self) -> bool {
        match &self.manager {
            Manager::Systemd(_) => systemctl(&["is-active", UNIT]).is_ok(),
            Manager::Background { state } => File::open(state.join("node.pid"))
                .is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock))),
        }
    }

    /// Starts the node unless it runs, and waits until it listens.
    ///
    /// # Errors
    /// It exits; the error has the end of its log.
    pub fn start(&self, settings: &Settings) -> Result<()> {
        let state = match &self.manager {
            _ if self.is_running() => return Ok(()),
            Manager::Systemd(_) => return systemctl(&["start", UNIT]).with_context(|| self.failure()),
            Manager::Background { state } => state,
        };
        let gateway = gateway(settings)?;
        // Another program's answers are not the node's. The node then exits, and its log names the port.
        let is_taken = answers(gateway);
        let mut child =
            self.spawn(settings, state).with_context(|| format!("start {}", node_program().display()))?;
        let begun = Instant::now();
        // The node binds its gateway first, and answers there only once everything else has started.
        while is_taken || !answers(gateway) {
            ensure!(child.try_wait()?.is_none(), self.failure());
            ensure!(begun.elapsed() < START_WITHIN, "the node is still starting; see {}", self.log());
            std::thread::sleep(POLL_EVERY);
        }
        Ok(())
    }

    fn spawn(&self, settings: &Settings, state: &Path) -> io::Result<std::process::Child> {
        files::create_private_folder(state)?;
        let log = state.join("node.log");
        if fs::metadata(&log).is_ok_and(|found| found.len() > MAX_LOG_BYTES) {
            fs::rename(&log, state.join("node.log.1"))?;
        }
        let log = File::options().create(true).append(true).open(log)?;
        let mut pid_file = files::create_private(&state.join("node.pid"))?;
        pid_file.try_lock()?;
        let mut command = self.command(settings);
        command.stdin(pid_file.try_clone()?).stdout(log.try_clone()?).stderr(log);
        let child = process::spawn_in_own_group(&mut command)?;
        writeln!(pid_file, "{}", child.id())?;
        Ok(child)
    }

    /// Stops the node if it runs, and waits until it has ended.
    ///
    /// # Errors
    /// It does not end in time.
    pub fn stop(&self) -> Result<()> {
        let pid_file = match &self.manager {
            Manager::Systemd(_) => return systemctl(&["stop", UNIT]),
            Manager::Background { .. } if !self.is_running() => return Ok(()),
            Manager::Background { state } => state.join("node.pid"),
        };
        let pid = fs::read_to_string(&pid_file).ok().and_then(|text| text.trim().parse().ok());
        let pid =
            pid.with_context(|| format!("{} does not hold the node's process id", pid_file.display()))?;
        users::terminate(pid).with_context(|| format!("stop process {pid}"))?;
        let begun = Instant::now();
        while self.is_running() {
            ensure!(
                begun.elapsed() < STOP_WITHIN,
                "the node, process {pid}, has not stopped; see {}",
                self.log()
            );
            std::thread::sleep(POLL_EVERY);
        }
        Ok(())
    }

    /// Says that the node has exited, with the end of its log where that is a file.
    pub fn failure(&self) -> String {
        match &self.manager {
            Manager::Systemd(_) => format!("the node is not running; `{}` shows why", self.log()),
            Manager::Background { state } => {
                format!("the node has exited; {}", log_tail(&state.join("node.log")))
            }
        }
    }
}

/// Whether the unit is installed and systemd runs.
fn is_packaged() -> bool {
    let has_unit = UNIT_FOLDERS.iter().any(|folder| Path::new(folder).join(UNIT).exists());
    has_unit && Path::new("/run/systemd/system").is_dir()
}

/// Refuses a folder that the unit cannot write. `setting` is where it was given.
fn check_sandbox(path: &Path, setting: &str) -> Result<(), Failure> {
    match SANDBOXED.iter().find(|folder| path.starts_with(folder)) {
        Some(hidden) => Err(Failure::Usage(format!(
            "{UNIT} may not write below {hidden}: choose {setting} below /srv, /mnt or /var/lib"
        ))),
        None => Ok(()),
    }
}

/// The `kepler-node` beside this program, or else the one on `PATH`.
pub fn node_program() -> PathBuf {
    let beside = std::env::current_exe().ok().map(|path| path.with_file_name("kepler-node"));
    beside.filter(|path| path.exists()).unwrap_or_else(|| PathBuf::from("kepler-node"))
}

/// The last lines of a node's log, and where the rest is.
pub fn log_tail(log: &Path) -> String {
    format!("its log ends with\n{}\nthe rest is in {}", last_lines(log, 5), log.display())
}

fn last_lines(log: &Path, count: usize) -> String {
    let mut bytes = Vec::new();
    // An unreadable log only makes the message shorter.
    let _ = File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(8 << 10)))?;
        file.read_to_end(&mut bytes)
    });
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

/// Where a client on this machine reaches the gateway.
///
/// # Errors
/// `HTTP_PORT` is not a fixed port.
pub fn gateway(settings: &Settings) -> Result<SocketAddr, Failure> {
    let bound = settings.gateway_address();
    let ip = if bound.is_unspecified() { IpAddr::from([127, 0, 0, 1]) } else { bound };
    Ok((ip, settings.port(Port::HTTP)?).into())
}

/// Whether a server there responds to a request. An https server does too, with an alert.
fn answers(gateway: SocketAddr) -> bool {
    let patience = Duration::from_secs(1);
    let exchange = TcpStream::connect_timeout(&gateway, patience).and_then(|mut stream| {
        stream.set_read_timeout(Some(patience))?;
        stream.write_all(format!("HEAD {} HTTP/1.0\r\n\r\n", CheckLiveness.target()).as_bytes())?;
        stream.read(&mut [0; 512])
    });
    exchange.is_ok()
}

fn systemctl(arguments: &[&str]) -> Result<()> {
    let output = Command::new("systemctl").args(arguments).output().context("run systemctl")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "systemctl {}: {}", arguments.join(" "), complaint.trim());
    Ok(())
}
