//! What a confined program can do, tried with a shell on the test's own files, socket and process.

use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;

use super::*;

#[test]
fn a_program_reaches_no_other_file_address_or_process() {
    needs_landlock!();
    let (folder, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let file = format!("{}/private", folder.path().display());
    std::fs::write(&file, "private\n").unwrap();
    let port = listener.local_addr().unwrap().port();
    assert_eq!(run(&sandbox(), &["bash", "-c", "echo works"]).output, b"works\n");
    for script in [
        &format!("read line <{file}"),
        &format!("echo >>{file}"),
        &format!("echo >{file}.new"),
        &format!("echo >/dev/tcp/127.0.0.1/{port}"),
        &format!(": >/dev/udp/127.0.0.1/{port}"),
        "read line </proc/$PPID/status",
        "kill -0 $PPID",
        "(true) && true",
        "ulimit -v unlimited",
        "test -n \"$CARGO_MANIFEST_DIR\"",
    ] {
        assert!(
            Command::new("bash").args(["-c", script]).status().unwrap().success(),
            "unconfined: {script}"
        );
        assert!(!run(&sandbox(), &["bash", "-c", script]).status.success(), "{script}");
    }
    for command in [["chmod", "0", &file], ["rm", "--", &file]] {
        assert!(!run(&sandbox(), &command).status.success(), "{command:?}");
    }
}

#[test]
fn time_memory_and_output_are_limited() {
    needs_landlock!();
    let impatient = Sandbox { timeout: Duration::from_millis(100), ..sandbox() };
    assert_eq!(run(&impatient, &["sleep", "1000"]).status.signal(), Some(libc::SIGKILL));
    assert!(run(&sandbox(), &["dd", "bs=512M"]).status.success());
    assert!(run(&sandbox(), &["dd", "bs=1025M"]).message.contains("memory exhausted"));
    assert_eq!(run(&sandbox(), &["yes"]).output.len(), 32 << 20);
    assert_eq!(run(&sandbox(), &["bash", "-c", "printf %2000s >&2"]).message.len(), 1024);
}

#[test]
fn waiting_for_a_busy_cpu_extends_the_timeout_up_to_a_limit() {
    kepler_skip::needs_programs!("taskset");
    needs_landlock!();
    if !Path::new("/proc/self/schedstat").exists() {
        return kepler_skip::skip("a kernel with scheduler statistics");
    }
    // Children inherit this thread's one CPU. Only the confined ones inherit its lower priority.
    let thread = std::fs::read_link("/proc/thread-self").unwrap();
    let pin = r#"taskset -cp "$(cut -d ' ' -f 39 /proc/self/stat)" "$0""#;
    assert!(
        Command::new("sh")
            .args(["-c", pin])
            .arg(thread.file_name().unwrap())
            .output()
            .unwrap()
            .status
            .success()
    );
    let mut rival = Command::new("bash").args(["-c", "while kill -0 $PPID; do :; done"]).spawn().unwrap();
    rustix::process::nice(5).unwrap();

    let busy_within = |seconds: u32, millis| {
        let script = format!("until ((SECONDS > {seconds})); do :; done");
        run(&Sandbox { timeout: Duration::from_millis(millis), ..sandbox() }, &["bash", "-c", &script]).status
    };
    let extended = busy_within(5, 4_500);
    rustix::process::nice(14).unwrap();
    // The limit is 4 s. Without it, the program would end before it has had 0.4 s of the CPU.
    let capped = busy_within(15, 400);
    rival.kill().unwrap();
    rival.wait().unwrap();
    assert!(extended.success(), "{extended}");
    assert_eq!(capped.signal(), Some(libc::SIGKILL));
}
