//! Runs a confined child process with a deadline.
//!
//! The child starts as a launcher, which [confines](crate::confine) itself and then becomes the program. That takes no
//! unsafe code between `fork` and `exec`, and no namespaces, which the systemd unit forbids.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::confine;

/// How much of a program's error messages is kept.
const MESSAGE_BYTES: u64 = 1024;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A child that waits for a CPU is still killed after this many timeouts.
const MAX_STRETCH: u32 = 10;

/// Where programs are found, and how they are started.
#[derive(Clone, Debug)]
pub struct Sandbox {
    /// A program that calls [`confine::main`] if its first argument is [`confine::FLAG`].
    pub launcher: PathBuf,
    /// The folders of programs, as in `PATH`.
    pub search_path: OsString,
    /// When a child is killed. The time that it waits for a CPU does not count, since it runs at a low priority.
    pub timeout: Duration,
}

#[derive(Debug)]
pub struct ProcessOutput {
    pub status: ExitStatus,
    /// Its standard output.
    pub output: Vec<u8>,
    /// The start of its standard error.
    pub message: String,
}

impl Default for Sandbox {
    fn default() -> Self {
        Self {
            // This stays valid when an upgrade replaces the program's file.
            launcher: "/proc/self/exe".into(),
            search_path: std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into()),
            timeout: Duration::from_secs(30),
        }
    }
}

impl Sandbox {
    /// The path of a program, if it is installed now.
    pub fn find(&self, program: &str) -> Option<PathBuf> {
        let folders = std::env::split_paths(&self.search_path).filter(|folder| folder.is_absolute());
        folders.map(|folder| folder.join(program)).find(|path| {
            path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
        })
    }

    /// Runs a program's path and arguments with `input` as its standard input, and blocks until it has ended.
    pub fn run(&self, command: &[OsString], input: &File) -> io::Result<ProcessOutput> {
        let output = memory_file()?;
        let message = memory_file()?;
        let mut child = Command::new(&self.launcher)
            .arg(confine::FLAG)
            .args(command)
            // The node's environment has its secrets.
            .env_clear()
            // These libraries would reserve address space for each core.
            .envs([("MALLOC_ARENA_MAX", "1"), ("OPENBLAS_NUM_THREADS", "1")])
            .current_dir("/")
            .stdin(input.try_clone()?)
            .stdout(output.try_clone()?)
            .stderr(message.try_clone()?)
            .spawn()?;
        let started = Instant::now();
        let mut starved = Duration::ZERO;
        while child.try_wait()?.is_none() {
            starved = starved.max(time_without_cpu(child.id()));
            if started.elapsed() >= (self.timeout + starved).min(self.timeout * MAX_STRETCH) {
                child.kill()?;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(ProcessOutput {
            status: child.wait()?,
            output: read_start(output, confine::OUTPUT_BYTES)?,
            message: String::from_utf8_lossy(&read_start(message, MESSAGE_BYTES)?).into_owned(),
        })
    }
}

/// An empty file in memory. Landlock lets a child reopen such a file through `/proc/self/fd`.
pub fn memory_file() -> io::Result<File> {
    Ok(memfd_create("thumbnail", MemfdFlags::CLOEXEC)?.into())
}

/// The longest that a thread of the process has waited for a CPU in all. Zero if the kernel does not report it.
fn time_without_cpu(process: u32) -> Duration {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let waits = threads.filter_map(|thread| {
        let statistics = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        statistics.split(' ').nth(1)?.parse().ok()
    });
    Duration::from_nanos(waits.max().unwrap_or(0))
}

fn read_start(mut file: File, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(file.metadata()?.len().min(most) as usize);
    file.rewind()?;
    file.take(most).read_to_end(&mut bytes)?;
    Ok(bytes)
}
