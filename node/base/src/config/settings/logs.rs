//! What is logged, and how.

use crate::config::parse::quoted;
use crate::config::reader::{Reader, declare};
use crate::telemetry::{LogFormat, check_filter};

#[derive(Clone, Debug)]
pub struct LogConfig {
    pub format: LogFormat,
    pub filter: String,
    /// `JOURNAL_STREAM`, which systemd sets: the device and inode of the journal's socket.
    pub journal: Option<String>,
}

pub fn read(reader: &mut Reader) -> LogConfig {
    LogConfig {
        format: declare(reader, "LOG_FORMAT")
            .help("Log format: text or json")
            .default("text")
            .parse(log_format),
        filter: declare(reader, "LOG_LEVEL")
            .help(
                "Log level (error, warn, info, debug, trace) or a filter such as \
                 info,kepler_node::gateway=debug",
            )
            .default("info")
            .parse(|text| match check_filter(text) {
                Ok(()) => Ok(text.to_owned()),
                Err(error) => Err(format!("{} is not a level or filter: {error}", quoted(text))),
            }),
        journal: reader.journal.take(),
    }
}

fn log_format(text: &str) -> Result<LogFormat, String> {
    match text.to_ascii_lowercase().as_str() {
        "text" => Ok(LogFormat::Text),
        "json" => Ok(LogFormat::Json),
        other => Err(format!("{} is neither text nor json", quoted(other))),
    }
}
