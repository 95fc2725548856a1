//! What went wrong, as an exit code and as JSON.

use std::io;
use std::process::ExitCode;

use kepler_requests::{Cause, ErrorExt as _, Failure};
use serde_json::{Value, json};

pub fn code(error: &anyhow::Error) -> u8 {
    if let Some(Failure::AlreadyReported(code)) = error.failure() {
        return *code;
    }
    match Cause::of(error) {
        Cause::Other => 1,
        Cause::Usage => 2,
        Cause::NotFound => 3,
        Cause::PreconditionFailed => 4,
        Cause::Unavailable => 5,
    }
}

/// Whether the reader closed standard output, as `head` does. That is not a failure.
pub fn reader_left(error: &anyhow::Error) -> bool {
    error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
}

/// Whether the command has already printed its result.
pub fn is_already_reported(error: &anyhow::Error) -> bool {
    matches!(error.failure(), Some(Failure::AlreadyReported(_)))
}

/// The error for scripts: `error` and `exit` always, `type` and `status` where a node gave them.
pub fn to_json(error: &anyhow::Error) -> Value {
    let mut value = json!({ "error": format!("{error:#}"), "exit": code(error) });
    let kind = match error.failure() {
        Some(Failure::Problem(problem)) => {
            value["status"] = problem.status.into();
            problem.kind.as_str()
        }
        Some(Failure::NotFound(_)) => "not-found",
        Some(Failure::Unreachable { proxy_status: Some(status), .. }) => {
            value["status"] = (*status).into();
            "unreachable"
        }
        Some(Failure::Unreachable { .. } | Failure::OutdatedLogin { .. } | Failure::Interrupted(_)) => {
            "unreachable"
        }
        Some(Failure::Partial) => "no-quorum",
        Some(Failure::Unavailable(_)) => "unavailable",
        Some(Failure::Usage(_)) => "usage",
        Some(Failure::Exists(_)) => "precondition-failed",
        Some(Failure::Insecure { .. } | Failure::Untrusted(_)) => "untrusted",
        Some(Failure::AlreadyReported(_)) => "told",
        None => "failed",
    };
    value["type"] = kind.into();
    value
}

/// For `main`.
pub fn exit(error: &anyhow::Error) -> ExitCode {
    ExitCode::from(code(error))
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;
    use kepler_protocol::api::Problem;
    use kepler_requests::Effect;

    use super::*;

    fn problem(status: u16) -> anyhow::Error {
        let problem = Problem::new("some-kind".to_owned(), String::new(), status, "why".to_owned());
        Failure::Problem(Box::new(problem)).into()
    }

    #[test]
    fn each_status_has_its_exit_code_also_below_a_context() {
        for (status, expected) in [(404, 3), (412, 4), (503, 5), (400, 1), (401, 1), (500, 1), (507, 1)] {
            assert_eq!(code(&problem(status)), expected, "{status}");
            let wrapped = Err::<(), _>(problem(status)).context("put a file").unwrap_err();
            assert_eq!(code(&wrapped), expected, "{status} below a context");
        }
        assert_eq!(code(&anyhow::anyhow!("anything else")), 1);
    }

    #[test]
    fn a_reader_that_left_is_told_from_a_node_that_broke_off() {
        let broken = io::Error::from(io::ErrorKind::BrokenPipe);
        assert!(reader_left(&anyhow::Error::from(broken).context("write")));
        let node = Failure::Unreachable {
            url: String::new(),
            reason: "Broken pipe".to_owned(),
            effect: Effect::Unknown,
            proxy_status: None,
        };
        assert!(!reader_left(&node.into()));
    }

    #[test]
    fn an_error_in_json_names_its_type_and_exit_code() {
        let value = to_json(&problem(503));
        assert_eq!(value, json!({ "error": "why", "exit": 5, "status": 503, "type": "some-kind" }));
    }
}
