//! The socket by which `kepler mount --status` asks a running mount.
//!
//! The status file inside the mount tells the same, but the kernel may queue its lookup behind a call that waits for the cluster.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::drive::Drive;
use super::status::Status;

/// How long either side waits for the other.
const IO_TIMEOUT: Duration = Duration::from_secs(5);

/// The socket's address in an open folder. The folder's own path may exceed the 107 bytes of an address.
fn address(state: &File) -> String {
    format!("/proc/self/fd/{}/status.sock", state.as_raw_fd())
}

/// Binds the socket in the folder `state`, replacing that of an earlier mount.
pub fn listen(state: &Path) -> io::Result<UnixListener> {
    let state = File::open(state)?;
    let _ = fs::remove_file(address(&state));
    UnixListener::bind(address(&state))
}

/// Answers every connection with the status. Never returns.
pub async fn serve(listener: Option<UnixListener>, drive: &Drive) {
    let Some(listener) = listener else { return std::future::pending().await };
    loop {
        match (listener.accept().await, serde_json::to_vec(&drive.status())) {
            (Ok((mut client, _)), Ok(status)) => drop(timeout(IO_TIMEOUT, client.write_all(&status)).await),
            // Out of descriptors.
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// The status of the mount that uses the folder `state`; `None` if no mount listens there.
pub async fn ask(state: &Path) -> Result<Option<Status>> {
    let Ok(state) = File::open(state) else { return Ok(None) };
    let Ok(mut mount) = UnixStream::connect(address(&state)).await else { return Ok(None) };
    let mut status = Vec::new();
    let read = timeout(IO_TIMEOUT, mount.read_to_end(&mut status)).await;
    let read = read.ok().context("the mount's process does not answer: is it stopped?")?;
    // A mount that is ending closes the connection.
    Ok(read.ok().and_then(|_| serde_json::from_slice(&status).ok()))
}
