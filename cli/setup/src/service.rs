//! Where this machine's node keeps its files, and how it is started and stopped.
//!
//! With the package, systemd runs it as the user `kepler`. Otherwise it is a background process of the current user. That
//! process inherits a lock on its pid file, so the file is locked exactly while the pid in it is the node's.

mod access;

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
use kepler_protocol::typed;
use kepler_requests::Failure;
use kepler_requests::login::user_folder;
use kepler_types::lock_out::SETTINGS_FILE_VARIABLE;

pub use self::access::SettingPath;
use self::access::{Obstacle, UnitAccess};
use super::lock_out::{self, update_settings};
use super::settings::{Port, Settings, Syntax, replace_private};

const UNIT: &str = "kepler-node.service";

pub(crate) const SETTINGS_FILE: &str = "kepler.env";
pub(crate) const CLAIM_FILE: &str = "join.claim";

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

/// Root's folder for the unit, until the next boot.
const RUNTIME_FOLDER: &str = "/run/kepler";

/// The file there from which the unit takes its environment.
const ENVIRONMENT_FILE: &str = "environment";

/// While this file is there, a disk that returns does not start the node.
const STOPPED_FILE: &str = "stopped";

/// The settings that list folders.
const FOLDER_LISTS: [&str; 2] = ["CHUNK_DIRS", "BACKUP_DIRS"];

/// The settings that name a file.
const FILE_SETTINGS: [&str; 5] =
    ["CLUSTER_KEY_FILE", "API_TOKEN_FILE", "TLS_CERT_FILE", "TLS_KEY_FILE", "S3_SECRET_KEY_FILE"];

/// The variable that tells a node where its settings are changed.
pub(crate) const SETTINGS_SOURCE: &str = "KEPLER_SETTINGS_SOURCE";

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
    /// The package's node needs root; a container runs the node; or another command is changing the node.
    pub fn open(as_user: bool) -> Result<Self> {
        if is_in_node_container() {
            let why = "this container starts and stops its node: to change a setting, put it into the container's \
                       environment and recreate the container. --set NAME=VALUE is the variable NAME, --address is \
                       ADVERTISE_ADDR, and an invitation is INVITATION";
            return Err(Failure::Usage(why.to_owned()).into());
        }
        if is_packaged() && !as_user && !users::is_root() {
            let why = "the package's node belongs to root: run this command with sudo, or add --user for a node of your own";
            return Err(Failure::Usage(why.to_owned()).into());
        }
        let mut service = Self::of(is_packaged() && !as_user)?;
        service.lock = Some(lock_folder(&service.folder)?);
        Ok(service)
    }

    /// The node that this machine has, to look at: this user's, or else the package's. Nothing is created or locked.
    pub fn find() -> Option<Self> {
        // Only root may look into the package's folder.
        let is_set_up = |service: &Self| service.settings_file().try_exists().unwrap_or(true);
        let own = Self::of(false).ok().filter(is_set_up);
        own.or_else(|| is_packaged().then(|| Self::of(true).ok().filter(is_set_up))?)
    }

    /// The package's node. Nothing is created or locked.
    ///
    /// # Errors
    /// Its user does not exist.
    pub fn packaged() -> Result<Self> {
        Self::of(true)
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

    /// The saved settings; a missing file has none. After a lock-out they have its secrets.
    pub fn settings(&self) -> Result<Settings> {
        let mut settings = self.settings_in_file()?;
        let data_dir = self.data_dir(&settings);
        update_settings(&mut settings, &data_dir)?;
        Ok(settings)
    }

    /// Writes the secrets of a lock-out to the settings file, where they outlast the data directory. Returns the settings.
    pub fn save_new_secrets(&self) -> Result<Settings> {
        let settings = self.settings_in_file()?;
        let data_dir = self.data_dir(&settings);
        lock_out::save(settings, &self.settings_file(), &data_dir)
    }

    fn settings_in_file(&self) -> Result<Settings> {
        if !self.starts_at_boot() {
            return Settings::load(&self.settings_file(), Syntax::Plain);
        }
        let mut settings = Settings::load(&self.settings_file(), Syntax::Packaged)?;
        // A node stays in the folder that it got while systemd read, and misread, the file.
        let former =
            settings.as_systemd_read("DATA_DIR").map_or_else(|| self.default_data_dir.clone(), PathBuf::from);
        let meant = self.data_dir(&settings);
        if former != meant && former.is_absolute() && holds_node(&former) && !holds_node(&meant) {
            settings.set("DATA_DIR", &former.to_string_lossy())?;
        }
        Ok(settings)
    }

    /// Writes the environment of the unit, which runs this before each start.
    pub fn prepare_start(&self) -> Result<()> {
        let file = self.settings_file();
        let environment = self.settings()?.for_systemd();
        ensure!(!environment.contains('\0'), "a value in {} contains a NUL character", file.display());
        replace_private(&runtime_file(ENVIRONMENT_FILE)?, &environment)?;
        remove_if_present(&runtime_file(STOPPED_FILE)?)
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
        let shown = String::from_utf8_lossy(&output.stdout);
        let said = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() {
            return Ok(Err(said.trim().to_owned()));
        }
        let known = shown.lines().filter_map(|line| Some(line.split_once('=')?.0.to_owned())).collect();
        let warnings = said.lines().filter_map(|line| Some(line.strip_prefix("warning: ")?.to_owned()));
        Ok(Ok(Review { known, warnings: warnings.collect() }))
    }

    /// A sentence for each line of the settings file that has no effect, and for each path that the unit cannot use.
    pub fn mistakes(&self, settings: &Settings, review: &Review) -> Vec<String> {
        let known: Vec<&str> = review.known.iter().map(String::as_str).collect();
        let mistakes = settings.mistakes(&known).into_iter().chain(self.obstacles(settings));
        mistakes.map(|mistake| format!("{}, {mistake}", self.settings_file().display())).collect()
    }

    /// A folder that is missing is left to the node, since its disk may be unplugged on purpose.
    fn obstacles(&self, settings: &Settings) -> Vec<String> {
        let Some(access) = self.access() else { return Vec::new() };
        let obstacle = |named: &SettingPath| match access.check(named) {
            Ok(()) | Err(Obstacle::Missing | Obstacle::Unmounted(_)) => None,
            Err(obstacle) => Some(obstacle.describe(named)),
        };
        self.paths(settings).iter().filter_map(obstacle).collect()
    }

    fn access(&self) -> Option<UnitAccess<'_>> {
        match &self.manager {
            Manager::Systemd(user) => Some(UnitAccess::query(user)),
            Manager::Background { .. } => None,
        }
    }

    /// The environment file.
    pub fn settings_file(&self) -> PathBuf {
        self.folder.join(SETTINGS_FILE)
    }

    /// The file that lets an interrupted join ask for its invitation again.
    pub fn claim_file(&self) -> PathBuf {
        self.folder.join(CLAIM_FILE)
    }

    /// The data directory under these settings.
    pub fn data_dir(&self, settings: &Settings) -> PathBuf {
        let clean = |text: String| typed::path(&text, self.home().as_deref()).unwrap_or(text.into());
        settings.get("DATA_DIR").map_or_else(|| self.default_data_dir.clone(), clean)
    }

    /// The folders and files that these settings name, the data directory first. The node reports those that are invalid.
    pub fn paths(&self, settings: &Settings) -> Vec<SettingPath> {
        let home = self.home();
        let named = |setting, path: PathBuf| SettingPath { setting, path: Path::new("/").join(path) };
        let mut paths = vec![named("DATA_DIR", self.data_dir(settings))];
        for setting in FOLDER_LISTS {
            let folders = settings.get(setting).and_then(|text| typed::folders(&text, home.as_deref()).ok());
            paths.extend(folders.into_iter().flatten().map(|folder| named(setting, folder)));
        }
        for setting in FILE_SETTINGS {
            let file = settings.get(setting).and_then(|text| typed::path(&text, home.as_deref()).ok());
            paths.extend(file.map(|file| named(setting, file)));
        }
        paths
    }

    /// What `~` means to the node.
    fn home(&self) -> Option<PathBuf> {
        match &self.manager {
            Manager::Systemd(user) => Some(user.home.clone()),
            Manager::Background { .. } => std::env::var_os("HOME").map(PathBuf::from),
        }
    }

    /// Whether the node starts by itself after a reboot.
    pub const fn starts_at_boot(&self) -> bool {
        matches!(self.manager, Manager::Systemd(_))
    }

    /// What a person types to apply `verb`, such as `start`, to this node.
    pub fn command_line(&self, verb: &str) -> String {
        match self.manager {
            Manager::Systemd(_) => format!("sudo kepler {verb}"),
            Manager::Background { .. } if is_packaged() => format!("kepler {verb} --user"),
            Manager::Background { .. } => format!("kepler {verb}"),
        }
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
        command.env(SETTINGS_SOURCE, "user-file").env(SETTINGS_FILE_VARIABLE, self.settings_file());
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
        let named = SettingPath { setting: "DATA_DIR", path: path.to_owned() };
        UnitAccess::query(user)
            .check_place(&named)
            .map_err(|obstacle| Failure::Usage(obstacle.describe(&named)))?;
        fs::create_dir_all(path).and_then(|()| user.take_over(path)).with_context(failed)
    }

    /// Gives new, empty disks to the unit's user, and says whether there was one. `given` are the settings that the
    /// command line has. A user's own node only gets its new backup folders created.
    ///
    /// # Errors
    /// The unit cannot use a path that is not among the `saved` settings. The others are only [`Service::mistakes`].
    pub fn claim_paths(
        &self,
        settings: &Settings,
        saved: &Settings,
        given: &[&str],
    ) -> Result<bool, Failure> {
        let known = self.paths(saved);
        let Some(access) = self.access() else {
            for named in self.paths(settings) {
                if named.setting == "BACKUP_DIRS" && !known.contains(&named) {
                    access::create_unless_unmounted(&named.path);
                }
            }
            return Ok(false);
        };
        let mut has_new_disk = false;
        for named in self.paths(settings) {
            has_new_disk |= access.hand_over(&named, given.contains(&named.setting));
            if known.contains(&named) {
                continue;
            }
            match access.check(&named) {
                Ok(()) => {}
                // A restore only reads, and a backup may go to a writable folder below this one.
                Err(Obstacle::Unwritable) if named.setting == "BACKUP_DIRS" => {}
                Err(obstacle) => return Err(Failure::Usage(obstacle.describe(&named))),
            }
        }
        Ok(has_new_disk)
    }

    /// Has systemd start the node at boot. systemd then also runs the generator, which finds the node's disks.
    pub fn enable(&self) -> Result<()> {
        if self.starts_at_boot() { systemctl(&["enable", UNIT]) } else { Ok(()) }
    }

    /// Has the unit wait for the disk of the data directory, and for no former one.
    fn require_data_disk(&self, settings: &Settings) -> Result<()> {
        let drop_in = Path::new(DROP_INS).join(DATA_DIR_DROP_IN);
        let data_dir = self.data_dir(settings);
        // An administrator may have chosen the same name.
        let is_own = fs::read_to_string(&drop_in).is_ok_and(|text| {
            text.lines().all(|line| line == "[Unit]" || line.starts_with("RequiresMountsFor=\""))
        });
        if data_dir != self.default_data_dir {
            let text = format!("[Unit]\nRequiresMountsFor=\"{}\"\n", data_dir.display()).replace('%', "%%");
            let written = fs::create_dir_all(DROP_INS).and_then(|()| fs::write(&drop_in, text));
            written.with_context(|| format!("write {}", drop_in.display()))?;
        } else if is_own {
            remove_if_present(&drop_in)?;
        }
        // Also without a change here: /etc/fstab may name another disk by now.
        systemctl(&["daemon-reload"])
    }

    pub fn disable(&self) -> Result<()> {
        if !self.starts_at_boot() {
            return Ok(());
        }
        remove_if_present(&Path::new(DROP_INS).join(DATA_DIR_DROP_IN))?;
        // It has the secrets.
        remove_if_present(&runtime_file(ENVIRONMENT_FILE)?)?;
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
        if self.starts_at_boot() {
            self.require_data_disk(settings)?;
        }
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
            Manager::Systemd(_) => {
                replace_private(&runtime_file(STOPPED_FILE)?, "")?;
                return systemctl(&["stop", UNIT]);
            }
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

/// Creates the folder of a node's settings, and locks it.
pub(crate) fn lock_folder(folder: &Path) -> Result<File> {
    let lock = files::create_private_folder(folder).and_then(|()| File::open(folder));
    let lock = lock.with_context(|| format!("create {}", folder.display()))?;
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => {
            bail!("another kepler command is changing this node: wait until it has finished")
        }
        locked => locked.with_context(|| format!("lock {}", folder.display()))?,
    }
    Ok(lock)
}

/// Whether the unit is installed and systemd runs.
fn is_packaged() -> bool {
    let has_unit = UNIT_FOLDERS.iter().any(|folder| Path::new(folder).join(UNIT).exists());
    has_unit && Path::new("/run/systemd/system").is_dir()
}

/// Whether this process runs in a container of our image that has a node.
fn is_in_node_container() -> bool {
    let has_node = std::env::var_os("DATA_DIR").is_some_and(|path| holds_node(Path::new(&path)));
    has_node && std::env::var_os("KEPLER_CONTAINER").is_some()
}

/// Whether a node has run in this folder.
pub fn holds_node(data_dir: &Path) -> bool {
    ["identity.key", "kepler.db", "chunks"].iter().any(|name| data_dir.join(name).exists())
}

/// The path of a file in [`RUNTIME_FOLDER`], which this creates.
fn runtime_file(name: &str) -> Result<PathBuf> {
    let folder = Path::new(RUNTIME_FOLDER);
    files::create_private_folder(folder).with_context(|| format!("create {RUNTIME_FOLDER}"))?;
    Ok(folder.join(name))
}

fn remove_if_present(file: &Path) -> Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("remove {}", file.display())),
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
    systemctl_output(arguments).map(drop)
}

fn systemctl_output(arguments: &[&str]) -> Result<String> {
    let output = Command::new("systemctl").args(arguments).output().context("run systemctl")?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "systemctl {}: {}", arguments.join(" "), complaint.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
