use kepler_testkit::vectors::{self, MESSAGES};

use super::*;

const ROUNDS: [Round; 4] = [Round::Accept, Round::Send, Round::Retire, Round::Finish];
const OWNER: [u8; 32] = [1; 32];
const THIEF: [u8; 32] = [2; 32];

fn plan(name: &str, coordinator: [u8; 32]) -> RotationPlan {
    RotationPlan {
        stolen: ["b".parse().unwrap()].into(),
        staying: [("a".parse().unwrap(), coordinator)].into(),
        cluster_key: format!("{name}-key"),
        api_token: format!("{name}-token"),
    }
}

/// A member that has started with the stolen secrets in its settings.
fn started(saved: Option<LockOutState>) -> MemberSecrets {
    MemberSecrets::new(vec!["old-key".to_owned()], vec!["old-token".to_owned()], saved)
}

fn enter(member: &MemberSecrets, name: &str, round: Round) -> MemberSecrets {
    started(Some(member.handle_round(&OWNER, plan(name, OWNER), round).unwrap()))
}

#[test]
fn members_accept_each_other_wherever_a_lock_out_is_resumed_or_superseded() {
    let deliveries = |name| ROUNDS.into_iter().flat_map(move |round| (0..3).map(move |to| (name, round, to)));
    for last in ["first", "second"] {
        for interrupted_after in 0..=12 {
            let mut members = vec![started(None); 3];
            for (name, round, to) in deliveries("first").take(interrupted_after).chain(deliveries(last)) {
                members[to] = enter(&members[to], name, round);
                assert_eq!(members[to].api_tokens, [format!("{name}-token")]);
                for sender in &members {
                    assert!(
                        members.iter().all(|member| member.cluster_keys.contains(&sender.cluster_keys[0]))
                    );
                }
            }
            for member in members {
                assert_eq!(member.cluster_keys, [format!("{last}-key")]);
                assert!(!member.is_locking_out);
            }
        }
    }
}

#[test]
fn after_the_first_round_only_pinned_members_are_obeyed() {
    let member = enter(&started(None), "first", Round::Accept);
    for (plan, round) in [(plan("own", THIEF), Round::Accept), (plan("first", OWNER), Round::Send)] {
        assert_eq!(member.handle_round(&THIEF, plan, round), Err(RoundRefusal::Stranger));
    }
}

#[test]
fn no_round_is_skipped_and_no_superseded_plan_returns() {
    let member = enter(&enter(&started(None), "first", Round::Accept), "second", Round::Accept);
    for (name, round) in [("second", Round::Retire), ("third", Round::Send)] {
        assert_eq!(member.handle_round(&OWNER, plan(name, OWNER), round), Err(RoundRefusal::OutOfOrder));
    }
    let refusal = member.handle_round(&OWNER, plan("first", OWNER), Round::Accept);
    assert_eq!(refusal, Err(RoundRefusal::Superseded));
}

#[test]
fn two_plans_that_have_superseded_each_other_yield_to_a_third() {
    for (own, other) in [("first", "second"), ("second", "first")] {
        let mut member = enter(&enter(&started(None), own, Round::Accept), other, Round::Accept);
        let refusal = member.handle_round(&OWNER, plan(own, OWNER), Round::Accept);
        assert_eq!(refusal, Err(RoundRefusal::Superseded));
        for round in ROUNDS {
            member = enter(&member, "third", round);
        }
        assert_eq!(member.cluster_keys, ["third-key"]);
    }
}

#[test]
fn secrets_that_were_configured_later_are_not_overridden() {
    let saved = enter(&started(None), "first", Round::Accept).saved;
    let tokens = vec!["old-token".to_owned(), "later-token".to_owned()];
    let member = MemberSecrets::new(vec!["later-key".to_owned()], tokens, saved);
    assert_eq!(member.cluster_keys, ["later-key"]);
    assert_eq!(member.api_tokens, ["first-token", "later-token"]);
    assert!(!member.is_locking_out);
}

#[test]
fn the_file_keeps_its_bytes_and_no_secret_is_printed() {
    let plan = plan("first", OWNER);
    let member = enter(&started(None), "first", Round::Accept);
    let printed = format!("{plan:?} {member:?}");
    assert!(!printed.contains("-key") && !printed.contains("-token"), "{printed}");

    let write = |state: &LockOutState| minicbor::to_vec(state).unwrap();
    let states = [member.saved.unwrap()];
    vectors::hold(
        MESSAGES,
        "lock-out.file",
        &states,
        |_| "State".to_owned(),
        write,
        LockOutState::from_bytes,
    );
}
