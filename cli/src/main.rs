//! `kepler`: the command line of KeplerFS. It talks to a node over HTTP, except to set one up.
//!
//! | module | owns |
//! | --- | --- |
//! | [`args`] | flags and help texts |
//! | [`command`] | one file for each command |
//!
//! The work is done by the crates in the folders beside this one; docs/internals/ARCHITECTURE.md lists them.

mod args;
mod command;

use std::process::ExitCode;

use clap::error::ErrorKind;
use kepler_terminal::{exit, output, screen};

fn main() -> ExitCode {
    kepler_local::platform::stack::run_with_large_stack(run)
}

#[tokio::main(flavor = "current_thread")]
async fn run() -> ExitCode {
    #[cfg(windows)]
    kepler_local::platform::terminal::enable_escape_codes();
    let arguments = args::from_fstab(std::env::args_os().collect());
    let is_json = arguments.iter().any(|argument| argument == "--json");
    if !is_json {
        screen::detect();
    }
    let args = match args::parse(arguments) {
        Ok(args) => args,
        Err(error) => return usage(&error, is_json),
    };
    // The threads of a mount would compete for one heap.
    if !matches!(args.command, args::Command::Mount(_)) {
        kepler_local::platform::memory::reuse_large_buffers();
    }
    kepler_ciphers::set_default_provider();
    let output = output::Output::new(args.json);
    match command::run(args, &output).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if exit::reader_left(&error) => ExitCode::SUCCESS,
        Err(error) => {
            if !exit::is_already_reported(&error) {
                output.error(&error);
            }
            exit::exit(&error)
        }
    }
}

/// Prints help, the version or a usage error; the error is JSON if `--json` was given.
fn usage(error: &clap::Error, is_json: bool) -> ExitCode {
    let is_help = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    if error.use_stderr() && is_json {
        let text = error.render().to_string();
        let failure = kepler_requests::Failure::Usage(text.trim().trim_start_matches("error: ").to_owned());
        output::Output::new(true).error(&failure.into());
    } else if error.use_stderr() && !is_help && screen::Stream::Stderr.is_terminal() {
        output::complain(&output::visible(error.render().to_string().trim_end()));
    } else {
        // There is nowhere left to report a failure to print.
        let _ = error.print();
    }
    u8::try_from(error.exit_code()).map_or(ExitCode::FAILURE, ExitCode::from)
}
