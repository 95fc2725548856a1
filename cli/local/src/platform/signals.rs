//! The signals that ask a program to stop.

use std::io;

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The exit code after Ctrl-C, as a shell reports it.
const INTERRUPTED: u8 = 130;

/// Listens for Ctrl-C, and on Unix for SIGTERM.
pub struct Interruptions {
    #[cfg(unix)]
    interrupt: Signal,
    #[cfg(unix)]
    terminate: Signal,
    #[cfg(windows)]
    interrupt: tokio::signal::windows::CtrlC,
}

impl Interruptions {
    /// From now on, these signals no longer end the process.
    ///
    /// # Errors
    /// The handlers cannot be installed.
    #[cfg(unix)]
    pub fn listen() -> io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// From now on, Ctrl-C no longer ends the process.
    ///
    /// # Errors
    /// The handler cannot be installed.
    #[cfg(windows)]
    pub fn listen() -> io::Result<Self> {
        Ok(Self { interrupt: tokio::signal::windows::ctrl_c()? })
    }

    /// Waits for a signal, and returns the exit code that stands for it.
    #[cfg(unix)]
    pub async fn next(&mut self) -> u8 {
        const TERMINATED: u8 = 143;
        tokio::select! {
            _ = self.interrupt.recv() => INTERRUPTED,
            _ = self.terminate.recv() => TERMINATED,
        }
    }

    /// Waits for Ctrl-C, and returns the exit code that stands for it.
    #[cfg(windows)]
    pub async fn next(&mut self) -> u8 {
        self.interrupt.recv().await;
        INTERRUPTED
    }
}

/// Makes these signals end a container's first process too, even while it blocks. The kernel drops a signal to PID 1 that has
/// no handler.
///
/// # Errors
/// The handlers cannot be installed.
pub fn exit_on_interruption_as_init() -> io::Result<()> {
    if std::process::id() != 1 {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut interruptions = {
        let _entered = runtime.enter();
        Interruptions::listen()?
    };
    let wait = move || {
        runtime.block_on(interruptions.next());
        std::process::exit(0)
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(wait).map(drop)
}
