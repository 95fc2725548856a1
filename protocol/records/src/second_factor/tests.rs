use super::CodeEvidence::{CurrentStep, DistantStep, NoMatch, Recovery};
use super::*;

/// The seed of the test vectors in RFC 6238.
const SEED: Seed = Seed(*b"12345678901234567890");

fn factor() -> SecondFactor {
    SecondFactor::new(vec![7], &[recovery_code([10; 16])], 100, UnixMillis(1))
}

fn attempt(id: u64, evidence: CodeEvidence, minute: u64) -> CodeAttempt {
    CodeAttempt { id, evidence, at: UnixMillis(minute * 60_000) }
}

#[test]
fn a_code_is_current_for_one_step_either_way_and_then_shows_a_wrong_clock() {
    let step = 37_037_036;
    for (distance, expected) in [
        (0, CurrentStep(step)),
        (1, CurrentStep(step)),
        (2, DistantStep(step)),
        (20, DistantStep(step)),
        (21, NoMatch),
    ] {
        for now in [step - distance, step + distance] {
            assert_eq!(SEED.evidence("081 804", UnixMillis(now * 30_000)), expected, "{now}");
        }
    }
    for malformed in ["", "81804", "+81804", "0818040", "ääá"] {
        assert_eq!(SEED.evidence(malformed, UnixMillis(step * 30_000)), NoMatch, "{malformed}");
    }
}

#[test]
fn an_app_gets_the_seed_under_the_escaped_name() {
    let shown = SEED.for_app(&"Zoë B".parse().unwrap());
    assert_eq!(
        shown.uri,
        "otpauth://totp/KeplerFS:Zo%C3%AB%20B?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ&issuer=KeplerFS"
    );
    assert_eq!(Seed::from_base32(&shown.secret).unwrap().0, SEED.0);
    assert!(Seed::from_base32(&shown.secret[8..]).is_none());
}

#[test]
fn an_attempt_that_runs_again_keeps_its_verdict_and_counts_once() {
    let mut factor = factor();
    for _ in 0..2 {
        assert_eq!(factor.judge(&attempt(1, CurrentStep(101), 0)), Ok(()));
        assert_eq!(factor.judge(&attempt(2, CurrentStep(101), 0)), Err(CodeRefusal::Used));
        assert_eq!(factor.judge(&attempt(3, CurrentStep(100), 0)), Err(CodeRefusal::Used));
        assert_eq!(factor.judge(&attempt(4, DistantStep(101), 0)), Err(CodeRefusal::Used));
        assert_eq!(factor.judge(&attempt(5, DistantStep(110), 0)), Err(CodeRefusal::ClockOff(UnixMillis(0))));
        assert_eq!(factor.judge(&attempt(6, NoMatch, 0)), Err(CodeRefusal::Wrong));
        assert_eq!(factor.failures, 2);
    }
}

#[test]
fn the_wait_doubles_from_a_minute_to_a_day_and_holds_back_the_right_code_too() {
    let mut factor = factor();
    let mut minute = 0;
    let waits = [0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024].into_iter().chain([1440; 40]);
    for (id, wait) in (1..).zip(waits) {
        assert_eq!(factor.judge(&attempt(id, NoMatch, minute)), Err(CodeRefusal::Wrong));
        if wait > 0 {
            let refusal = CodeRefusal::Wait(Duration::from_secs(wait * 60));
            assert_eq!(factor.judge(&attempt(0, CurrentStep(101), minute)), Err(refusal));
        }
        minute += wait;
    }
    assert_eq!(factor.attempts.len(), REMEMBERED_ATTEMPTS);
    assert_eq!(factor.judge(&attempt(0, CurrentStep(101), minute)), Ok(()));
    assert_eq!(factor.failures, 0);
}

#[test]
fn a_recovery_code_works_once_and_ends_a_wait() {
    let mut factor = SecondFactor { failures: 9, ..factor() };
    let right = Recovery(RecoveryHash::of("AAAA aaaa-aaaaaaaa").unwrap());
    let wrong = Recovery(RecoveryHash::of("aaaa-aaaa-aaaa-aaab").unwrap());
    assert!(matches!(factor.judge(&attempt(1, wrong, 0)), Err(CodeRefusal::Wait(_))));
    assert_eq!(factor.judge(&attempt(2, right, 0)), Ok(()));
    assert_eq!(factor.judge(&attempt(3, right, 0)), Err(CodeRefusal::Used));
    assert_eq!(factor.judge(&attempt(4, wrong, 0)), Err(CodeRefusal::Wrong));
}

#[test]
fn the_record_keeps_its_encoding() {
    let factor = SecondFactor { recovery_hashes: vec![], attempts: vec![(9, true)], ..factor() };
    let encoded = minicbor::to_vec(SecondFactorRecord(Some(factor))).unwrap();
    assert_eq!(hex::encode(encoded), "a100a80041070101028003800418640500060007818209f5");
}

#[test]
fn codes_are_read_as_people_type_and_paste_them() {
    for typed in ["０８１８０４", "٠٨١٨٠٤", "\u{200e}081 804."] {
        assert_eq!(SEED.evidence(typed, UnixMillis(37_037_036 * 30_000)), CurrentStep(37_037_036), "{typed}");
    }
    assert_eq!(
        RecoveryHash::of("OlIA–bcde–fghj–kmnp.").unwrap(),
        RecoveryHash::of("011a-bcde-fghj-kmnp").unwrap()
    );
}
