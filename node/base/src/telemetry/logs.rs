//! Log lines, and their way to standard error, which a thread of its own writes.
//!
//! Whoever reads them may be slow, stopped or gone. Nobody who logs waits for that or fails of it: lines for which
//! there is no room are left out and counted, and what cannot be written is dropped.

use std::io::{self, IsTerminal as _};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::{Duration, Instant};

use tracing::{Level, Metadata, warn};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;

/// Lines that wait to be written.
const MAX_LINES: usize = 4_096;

/// How long the end of the process waits for them.
const FLUSH_WITHIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// For people; coloured on a terminal.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// The log targets that a filter means by `kepler_node::gateway`.
const GATEWAY_TARGETS: [&str; 4] = ["kepler_node::gateway", "kepler_http", "kepler_s3", "kepler_dav"];

/// Sends what `filter` lets through to standard error: a level, or directives such as
/// `info,kepler_node::gateway=debug`. If standard error is the `journal` (`DEVICE:INODE`), lines begin with their priority.
///
/// # Errors
/// The filter is malformed, or logging was set up before.
pub fn init_logging(format: LogFormat, filter: &str, journal: Option<&str>) -> anyhow::Result<()> {
    let stderr = rustix::fs::fstat(io::stderr()).map(|stat| format!("{}:{}", stat.st_dev, stat.st_ino));
    IS_JOURNAL.store(stderr.is_ok_and(|stderr| journal == Some(&stderr)), Ordering::Relaxed);
    let mut parsed = EnvFilter::builder().parse(with_crate_targets(filter))?;
    // It tells of each refused request as of an error, and anybody can send those.
    if !filter.contains("s3s") {
        parsed = parsed.add_directive("s3s=off".parse()?);
    }
    let filter = parsed;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(Lines(Level::INFO));
    let done = match format {
        LogFormat::Text => {
            let colour = io::stderr().is_terminal();
            builder.with_ansi(colour).try_init()
        }
        LogFormat::Json => builder.json().flatten_event(true).with_ansi(false).try_init(),
    };
    done.map_err(|error| anyhow::anyhow!("set up logging: {error}"))
}

/// Rewrites a filter so that `kepler_node` means the whole program, and `kepler_node::gateway` all its HTTP interfaces.
fn with_crate_targets(filter: &str) -> String {
    let mut directives = Vec::new();
    for directive in filter.split(',').map(str::trim) {
        match directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len())) {
            // A directive matches every target that starts with its own.
            ("kepler_node", level) => directives.push(format!("kepler_{level}")),
            ("kepler_node::gateway", level) => {
                directives.extend(GATEWAY_TARGETS.map(|target| format!("{target}{level}")));
            }
            _ => directives.push(directive.to_owned()),
        }
    }
    directives.join(",")
}

/// Waits a moment for the pending lines to be written, followed by the `error` that ends the process.
///
/// Threads that still run log nothing after it, because `kepler doctor` takes the cause of an exit from the last line.
pub fn close_logs(error: Option<&str>) {
    let until = Instant::now() + FLUSH_WITHIN;
    let (done, flushed) = sync_channel(1);
    let last = error.map(|error| Lines(Level::ERROR).framed(format!("{error}\n").as_bytes()));
    let mut message = Message::Close { last: last.unwrap_or_default(), done };
    while let Err(TrySendError::Full(back)) = WAITING.try_send(message) {
        if Instant::now() >= until {
            return;
        }
        message = back;
        std::thread::sleep(Duration::from_millis(10));
    }
    let _ = flushed.recv_timeout(until.saturating_duration_since(Instant::now()));
}

/// Whether `filter` is one that [`init_logging`] takes.
///
/// # Errors
/// What is wrong with it.
pub fn check_filter(filter: &str) -> Result<(), String> {
    // The parser cuts other text in the middle of a character. Targets are names of modules.
    if !filter.is_ascii() {
        return Err("has characters other than ASCII".to_owned());
    }
    // The parser takes any other word for the name of a module, and all else would say nothing.
    let says_nothing =
        |word: &&str| !word.is_empty() && !word.contains(['=', '[']) && word.parse::<LevelFilter>().is_err();
    if let Some(word) = filter.split(',').map(str::trim).find(says_nothing) {
        return Err(format!(
            "{word:?} is not a log level: use error, warn, info, debug or trace, or MODULE=LEVEL"
        ));
    }
    match EnvFilter::builder().parse(filter) {
        Ok(_) if filter.len() <= 1024 => Ok(()),
        Ok(_) => Err("longer than 1,024 bytes".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Lines for which there was no room, since that was logged last.
static LEFT_OUT: AtomicU64 = AtomicU64::new(0);

/// The way to the thread that writes. Without that thread there are no logs, and the node is the same.
static WAITING: LazyLock<SyncSender<Message>> = LazyLock::new(|| {
    let (waiting, lines) = sync_channel(MAX_LINES);
    let _ = std::thread::Builder::new().name("logs".into()).spawn(move || write(&lines, io::stderr()));
    waiting
});

enum Message {
    Line(Vec<u8>),
    /// Ends the log with `last`, and answers once that is written.
    Close {
        last: Vec<u8>,
        done: SyncSender<()>,
    },
}

/// Whether journald reads standard error.
static IS_JOURNAL: AtomicBool = AtomicBool::new(false);

/// Takes entries of this level, one a write.
#[derive(Clone, Copy)]
struct Lines(Level);

impl Lines {
    /// An entry as the reader of standard error expects it.
    fn framed(self, entry: &[u8]) -> Vec<u8> {
        if IS_JOURNAL.load(Ordering::Relaxed) { with_priority(self.0, entry) } else { entry.to_vec() }
    }
}

impl MakeWriter<'_> for Lines {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, entry: &Metadata<'_>) -> Self {
        Self(*entry.level())
    }
}

/// Puts the syslog priority before each line of an entry, as sd-daemon(3) describes.
fn with_priority(level: Level, entry: &[u8]) -> Vec<u8> {
    let priority: &[u8] = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    };
    entry
        .split_inclusive(|byte| *byte == b'\n')
        .flat_map(|line| [priority, line])
        .flatten()
        .copied()
        .collect()
}

impl io::Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Err(TrySendError::Full(_)) = WAITING.try_send(Message::Line(self.framed(line))) {
            LEFT_OUT.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write(lines: &Receiver<Message>, mut output: impl io::Write) {
    loop {
        let message = lines.try_recv().or_else(|_| {
            // Now there is room for this one.
            let left_out = LEFT_OUT.swap(0, Ordering::Relaxed);
            if left_out > 0 {
                warn!(lines = left_out, "log lines were dropped: the output was not read fast enough");
            }
            lines.recv()
        });
        match message {
            // Where nobody reads any more, there is nobody to be told.
            Ok(Message::Line(line)) => drop(output.write_all(&line)),
            Ok(Message::Close { last, done }) => {
                let _ = output.write_all(&last);
                let _ = done.send(());
                return;
            }
            Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a filter lets a debug line through, for a target in each of five crates.
    fn debug_lines(filter: &str) -> [bool; 5] {
        let filter = EnvFilter::builder().parse(with_crate_targets(filter)).unwrap();
        tracing::subscriber::with_default(tracing_subscriber::fmt().with_env_filter(filter).finish(), || {
            [
                tracing::enabled!(target: "kepler_node::gateway::accept", tracing::Level::DEBUG),
                tracing::enabled!(target: "kepler_http::files", tracing::Level::DEBUG),
                tracing::enabled!(target: "kepler_s3::answer", tracing::Level::DEBUG),
                tracing::enabled!(target: "kepler_replication::replicator::work", tracing::Level::DEBUG),
                tracing::enabled!(target: "libp2p_swarm", tracing::Level::DEBUG),
            ]
        })
    }

    #[test]
    fn a_filter_for_the_node_or_its_gateway_reaches_all_crates() {
        assert_eq!(debug_lines("info,kepler_node=debug"), [true, true, true, true, false]);
        assert_eq!(debug_lines("info, kepler_node::gateway=debug"), [true, true, true, false, false]);
        assert_eq!(debug_lines("debug,kepler_replication::replicator=warn"), [true, true, true, false, true]);
        assert_eq!(debug_lines("warn,kepler_s3=debug"), [false, false, true, false, false]);
    }

    #[test]
    fn no_line_follows_the_error_that_ends_the_process() {
        let ((waiting, lines), (done, flushed)) = (sync_channel(3), sync_channel(1));
        waiting.send(Message::Line("early\n".into())).unwrap();
        waiting.send(Message::Close { last: "fatal\n".into(), done }).unwrap();
        waiting.send(Message::Line("late\n".into())).unwrap();
        drop(waiting);
        let mut output = Vec::new();
        write(&lines, &mut output);
        assert_eq!(output, b"early\nfatal\n");
        assert_eq!(flushed.try_recv(), Ok(()));
    }

    #[test]
    fn log_filters_are_checked_before_they_are_used() {
        assert_eq!(check_filter("info,kepler_node=debug"), Ok(()));
        assert!(check_filter(" 0\u{fffc}=").is_err(), "it made the parser panic");
        assert!(check_filter("info,kepler_node=loud").is_err());
        for silent in ["warning", "info,verbose"] {
            assert!(
                check_filter(silent).is_err_and(|error| error.contains("is not a log level")),
                "{silent}"
            );
        }
        for level in ["WARN", "off", "trace", "", "warn,kepler_node[span]=info"] {
            assert_eq!(check_filter(level), Ok(()), "{level}");
        }
    }
}
