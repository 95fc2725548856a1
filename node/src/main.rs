//! `kepler-node`: one node of a KeplerFS cluster.

use std::process::ExitCode;

use kepler_base::config::Config;
use kepler_base::telemetry;
use kepler_node::node::{Node, accepted_keys};
use kepler_service::Limits;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|flag| flag == kepler_media::confine::FLAG) {
        return kepler_media::confine::main(std::env::args_os().skip(2));
    }
    tune_allocator();
    // For `make package`. Like --help it needs no valid settings.
    if std::env::args_os().skip(1).eq(["--manual"]) {
        let written = kepler_base::config::write_manual(&mut std::io::stdout());
        return if written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    if std::env::args_os().nth(1).is_some_and(|command| command == "export") {
        return kepler_export::main(std::env::args_os().skip(1));
    }
    let mut config = match Config::parse() {
        Ok(config) => config,
        Err(faults) => faults.exit(),
    };
    config.warnings.extend(accepted_keys::warning(&config).map(str::to_owned));
    if config.print_config {
        print!("{}", config.describe());
        config.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        return ExitCode::SUCCESS;
    }
    let error = run(config).err().map(|error| format!("kepler-node: {error:#}{}", advice(&error)));
    telemetry::close_logs(error.as_deref());
    if error.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// A disk that has turned read-only may be all that is left of a cluster.
fn advice(error: &anyhow::Error) -> &'static str {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    if causes.any(|cause| cause.kind() == std::io::ErrorKind::ReadOnlyFilesystem) {
        "; a node needs a writable disk. To copy the files out of this one, run `kepler-node export DIR --to FOLDER`"
    } else {
        ""
    }
}

fn run(config: Config) -> anyhow::Result<()> {
    telemetry::init_logging(config.logs.format, &config.logs.filter, config.logs.journal.as_deref())?;
    config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        // Before anything else: an early hangup must not end the process, and PID 1 gets no signal that it does not handle.
        let hangup = signal(SignalKind::hangup())?;
        let signals = [signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?];
        let started = CancellationToken::new();
        let stop = CancellationToken::new();
        tokio::spawn(stop_on_signal(signals, started.clone(), stop.clone()));

        kepler_media::Sandbox::default().probe();
        kepler_ciphers::set_default_provider();
        let files = config.security.files.clone();
        let node = Node::start(config, Limits::default(), stop).await?;
        started.cancel();
        node.follow_secrets(files, hangup);
        // On a worker: from this thread each connection would have to wake one.
        tokio::spawn(node.run()).await?
    })
}

/// Stops the node in order at the first signal. It exits at once at a second one, or if the node has not started yet.
///
/// That loses nothing: what was acknowledged is durable, and the next start closes the rest.
async fn stop_on_signal(signals: [Signal; 2], started: CancellationToken, stop: CancellationToken) {
    let [mut terminate, mut interrupt] = signals;
    let mut next_signal = async || {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    next_signal().await;
    if !started.is_cancelled() {
        tracing::info!("stopped during the start");
        telemetry::close_logs(None);
        std::process::exit(0);
    }
    stop.cancel();
    tracing::info!("shutting down: finishing running requests; a second signal exits immediately");
    next_signal().await;
    tracing::warn!("second signal: exiting immediately");
    telemetry::close_logs(None);
    std::process::exit(1);
}

/// Keeps buffers of a few MiB on the heap and the heap's end with the process.
///
/// By default glibc maps every large buffer anew and gives it back at once, so that each chunk
/// pays for page faults and zeroing: 1.5 to 1.9 times the throughput of transfers was measured
/// without that.
///
/// Two arenas serve all threads: each arena keeps what its threads once needed, and chunks are made on
/// one thread and dropped on another, so that with glibc's eight arenas a core the same transfers
/// took twice the memory (165 against 84 MiB for a put of 1 GiB) and no less time.
#[allow(unsafe_code)]
fn tune_allocator() {
    #[cfg(target_env = "gnu")]
    // SAFETY: mallopt only sets parameters of the allocator; called before any thread is started.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 512 << 20);
        libc::mallopt(libc::M_TOP_PAD, 4 << 20);
        libc::mallopt(libc::M_ARENA_MAX, 2);
    }
}
