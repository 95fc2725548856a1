//! `kepler verify`.

use anyhow::Result;
use kepler_protocol::api::endpoint::VerifyChunks;
use kepler_protocol::api::{VerifyLine, VerifyTotal};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, count, list, size};
use serde_json::Value;

/// Hashes every copy again, here or everywhere, and says what is wrong.
pub async fn run(client: &Client, output: &Output, all: bool) -> Result<()> {
    let lines = client.call(VerifyChunks { all }).open_untyped().await?;
    let bar = output.progress("hashing", None);
    let mut total = None;
    let mut failure = None;
    let told = lines.for_each(|value| {
        match serde_json::from_value::<VerifyLine>(value.clone()) {
            Ok(VerifyLine::Progress { bytes, .. }) => {
                bar.set_position(bytes);
                return Ok(());
            }
            Ok(VerifyLine::Failed { problem }) => {
                failure = Some(problem);
                return Ok(());
            }
            Ok(VerifyLine::Total(last)) => total = Some(last),
            // What a newer node says beside it is passed on as it is.
            _ => {}
        }
        output.print(&value, text)
    });
    let told = told.await;
    bar.finish_and_clear();
    if let Some(problem) = failure {
        return Err(Failure::Unavailable(format!("verification did not finish: {problem}")).into());
    }
    told?;
    let Some(total) = total else {
        return Err(client.silent("verification did not finish; run it again").into());
    };
    match code(&total) {
        0 => Ok(()),
        code => Err(Failure::AlreadyReported(code).into()),
    }
}

const fn code(total: &VerifyTotal) -> u8 {
    match total {
        VerifyTotal { ok: true, .. } => 0,
        VerifyTotal { missing: 0, damaged: 0, .. } => 1,
        _ => 5,
    }
}

fn text(line: &Value) -> String {
    match serde_json::from_value::<VerifyLine>(line.clone()) {
        Ok(VerifyLine::BadCopy { cid, node, problem, shard }) => {
            let piece = shard.map_or_else(|| "copy".to_owned(), |index| format!("shard {index}"));
            format!("bad {piece}: chunk {cid} on {node}: {problem}")
        }
        Ok(VerifyLine::UnderReplicated { cid, intact, wanted, lacking, scheme: Some(scheme) }) => {
            let place = if lacking.is_empty() {
                "too few members are up".to_owned()
            } else {
                format!("to be rebuilt on {}", list(&lacking))
            };
            format!("too few shards: chunk {cid} has {intact} of {wanted} at {scheme}; {place}")
        }
        Ok(VerifyLine::UnderReplicated { cid, intact, wanted, lacking, scheme: None })
            if intact >= wanted =>
        {
            let copies = count(intact, "copy");
            let lacking = list(&lacking);
            format!("misplaced: chunk {cid} has {copies}, but none on {lacking}, where it belongs")
        }
        Ok(VerifyLine::UnderReplicated { cid, intact, wanted, lacking, scheme: None }) => {
            let lacking = list(&lacking);
            format!(
                "too few replicas: chunk {cid} has {} of {wanted}; missing on {lacking}",
                count(intact, "copy")
            )
        }
        Ok(VerifyLine::Missing { cid }) => {
            format!("missing: chunk {cid} has no intact replica on any reachable node")
        }
        Ok(VerifyLine::Damaged { name, version, cid }) => {
            format!("damaged: file {name} (version {version}) lacks chunk {cid}")
        }
        Ok(VerifyLine::Silent { node, problem }) => format!("no answer: {node}: {problem}"),
        Ok(VerifyLine::Total(total)) => summary(&total),
        Ok(VerifyLine::Progress { .. } | VerifyLine::Failed { .. }) | Err(_) => line.to_string(),
    }
}

fn summary(total: &VerifyTotal) -> String {
    let mut pieces = count(total.copies.saturating_sub(total.shards), "copy");
    if total.shards > 0 {
        pieces.push_str(&format!(" and {}", count(total.shards, "shard")));
    }
    let mut text = format!(
        "{}: {pieces} of {} hashed ({}) on {}",
        if total.ok { "no problems found" } else { "problems found" },
        count(total.chunks, "chunk"),
        size(total.bytes),
        list(&total.nodes),
    );
    if total.files > 0 {
        text.push_str(&format!("; {} looked at", count(total.files, "file")));
    }
    let (too_few, last) = match total.shards {
        0 => ("with too few copies", "with a single copy"),
        _ => ("with too few copies or shards", "with none to spare"),
    };
    for (number, what) in [
        (total.bad_copies, "bad copies"),
        (total.under_replicated, too_few),
        (total.single_copy, last),
        (total.missing, "missing"),
        (total.damaged, "files damaged"),
        (total.silent, "unreachable nodes"),
        (total.surplus, "surplus copies"),
    ] {
        if number > 0 {
            text.push_str(&format!("; {number} {what}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::{ChunkId, Codec};

    use super::*;

    #[test]
    fn exit_codes_tell_what_is_lost_from_what_is_only_wrong() {
        let total = |ok, under_replicated, missing, damaged| VerifyTotal {
            ok,
            under_replicated,
            missing,
            damaged,
            ..VerifyTotal::default()
        };
        assert_eq!(code(&total(true, 0, 0, 0)), 0);
        assert_eq!(code(&total(false, 1, 0, 0)), 1);
        assert_eq!(code(&total(false, 1, 1, 0)), 5);
        assert_eq!(code(&total(false, 0, 0, 1)), 5);
    }

    #[test]
    fn enough_copies_on_other_nodes_are_not_called_too_few() {
        let cid = ChunkId::of(Codec::Raw, b"");
        let with_copies = |intact| {
            let lacking = vec!["n5".parse().expect("an id")];
            let line = VerifyLine::UnderReplicated { cid, intact, wanted: 3, lacking, scheme: None };
            text(&serde_json::to_value(line).expect("JSON"))
        };
        assert_eq!(
            with_copies(3),
            format!("misplaced: chunk {cid} has 3 copies, but none on n5, where it belongs")
        );
        assert_eq!(with_copies(2), format!("too few replicas: chunk {cid} has 2 copies of 3; missing on n5"));
    }

    #[test]
    fn each_line_is_a_sentence() {
        let total = VerifyTotal {
            copies: 3,
            chunks: 1,
            bad_copies: 1,
            nodes: vec!["a".parse().expect("an id")],
            ..VerifyTotal::default()
        };
        let line = serde_json::to_value(VerifyLine::Total(total)).expect("JSON");
        assert_eq!(text(&line), "problems found: 3 copies of 1 chunk hashed (0 B) on a; 1 bad copies");
        let silent = VerifyLine::Silent { node: "b".parse().expect("an id"), problem: "so".to_owned() };
        assert_eq!(text(&serde_json::to_value(silent).expect("JSON")), "no answer: b: so");
    }
}
