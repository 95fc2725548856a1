//! What `kepler-node --confined` does, without the rest of a node.

fn main() -> std::process::ExitCode {
    kepler_media::confine::main(std::env::args_os().skip(2))
}
