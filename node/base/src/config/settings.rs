//! Every setting, in one module for each heading of `--help`.
//!
//! One expression declares a setting and reads it. The flag, `--help`, the manual page and `--print-config` all
//! follow from it. Never declare a setting under a condition: the flags are collected by reading an empty input.

pub mod logs;
pub mod network;
pub mod node;
pub mod security;
pub mod storage;
pub mod timing;

use super::Config;
use super::reader::Reader;

/// The result is valid only if the reader has no faults afterwards.
pub fn read(reader: &mut Reader) -> Config {
    let node = node::read(reader.heading("Node"));
    let network = network::read(reader.heading("Network"));
    let storage = storage::read(reader.heading("Storage"));
    let security = security::read(reader.heading("Security"), &network, &node.data_dir);
    let timing = timing::read(reader.heading("Timing"));
    let logs = logs::read(reader.heading("Logs"));
    let warnings = std::mem::take(&mut reader.warnings);
    let settings = std::mem::take(&mut reader.settings);
    Config { node, network, storage, security, timing, logs, print_config: false, warnings, settings }
}
