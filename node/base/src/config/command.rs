//! The command line and the manual page, generated from the declarations in [`settings`].

use std::io;
use std::sync::LazyLock;

use clap::{Arg, ArgAction, Command};

use super::reader::{Reader, Setting};
use super::settings;

pub const PRINT_CONFIG: &str = "print-config";

pub static COMMAND: LazyLock<Command> = LazyLock::new(|| {
    // Reading an empty input declares every setting and opens no file.
    let settings = settings::read(&mut Reader::default()).settings;
    let print_config =
        Arg::new(PRINT_CONFIG).long(PRINT_CONFIG).action(ArgAction::SetTrue).help_heading("Logs").help(
            "Print every setting with its source (flag, environment, default), secrets hidden, and exit",
        );
    let commands = "Commands:
  export  Copy all files out of the disks of stopped nodes: kepler-node export DIR... --to OUT";
    Command::new("kepler-node")
        .about("A KeplerFS node: HTTP gateway, gossip member and chunk store in one process")
        .version(kepler_build_info::VERSION)
        .max_term_width(100)
        .args(settings.iter().map(flag))
        .arg(print_config)
        .after_help(commands)
});

fn flag(setting: &Setting) -> Arg {
    // clap needs a static name, and the command is built only once.
    let name: &str = setting.variable.to_lowercase().replace('_', "-").leak();
    Arg::new(setting.variable)
        .long(name)
        .action(ArgAction::Set)
        .value_name(setting.variable)
        .env(setting.variable)
        .hide_env_values(true)
        .default_value(setting.default)
        .help_heading(setting.heading)
        .help(setting.help)
}

/// The variables of all settings.
pub fn variables() -> Vec<&'static str> {
    COMMAND.get_arguments().filter_map(|arg| arg.get_env()?.to_str()).collect()
}

/// Writes the manual page `kepler-node(1)` in roff.
pub fn write_manual(to: &mut dyn io::Write) -> io::Result<()> {
    clap_mangen::Man::new(COMMAND.clone()).render(to)
}
