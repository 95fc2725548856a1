use std::collections::BTreeSet;

use kepler_api::{Health, NodeHealth, ProblemId};

use super::*;

fn node(name: &str) -> NodeId {
    name.parse().unwrap()
}

/// One problem of each variant. Its subject names the members `a` and `b`, as far as it has room for them.
fn all() -> impl Iterator<Item = Problem> {
    Problem::VARIANTS.iter().map(|(_, with)| with("a:b").or_else(|| with("a")).unwrap())
}

/// A check of three members that finds no problem.
fn check_without(silent: &[&str]) -> Health {
    let report = |name| {
        if silent.contains(&name) { NodeHealth::silent(node(name)) } else { NodeHealth::idle(node(name)) }
    };
    Health { nodes: ["a", "b", "c"].map(report).into(), ..Health::default() }
}

#[test]
fn every_problem_parses_back_from_its_kind_and_subject() {
    for problem in all() {
        assert_eq!(Problem::of(&problem.report("text")), Some(problem));
    }
    let kinds: BTreeSet<ProblemKind> = all().map(|problem| problem.id().kind).collect();
    assert_eq!(kinds, ProblemKind::ALL.iter().cloned().collect());
}

#[test]
fn the_subjects_of_stored_notices_keep_their_meaning() {
    let part = |name| MemberPart::new(node("nas"), name);
    for (kind, subject, problem) in [
        ("disk", "nas:/mnt/a:b", Some(Problem::Disk(part("/mnt/a:b")))),
        ("command-waiting", "nas:forget attic", Some(Problem::CommandWaiting(part("forget attic")))),
        ("broken-link", "attic:nas", Some(Problem::BrokenLink(LinkEnds(node("attic"), node("nas"))))),
        ("clock", "", Some(Problem::DifferingClocks)),
        ("clock", "nas", Some(Problem::WrongClock(node("nas")))),
        ("clock", "nas:jump", Some(Problem::ClockJump(part("jump")))),
        ("backup-late", "", Some(Problem::UnknownBackups)),
        ("no-majority", "names", Some(Problem::NamesWithoutMajority)),
        ("no-majority", "of a later release", None),
        ("of-a-later-release", "", None),
    ] {
        let id = ProblemId { kind: kind.to_owned().into(), subject: subject.to_owned() };
        assert_eq!(Problem::parse(&id), problem, "{id:?}");
    }
}

#[test]
fn the_manual_links_every_kind_to_its_section_of_the_guide() {
    let page = include_str!("../../../../docs/reference/ALERTS.md");
    for problem in all() {
        let link = format!("[`{}`](../guide/{})", problem.id().kind, problem.meaning().guide);
        assert!(page.contains(&link), "docs/reference/ALERTS.md lacks {link}");
    }
}

#[test]
fn no_problem_of_a_member_ends_while_that_is_silent() {
    for problem in all() {
        assert!(proves_end(&check_without(&[]), &problem.id(), &[node("c")]), "{problem:?}");
        let ends = proves_end(&check_without(&["a"]), &problem.id(), &[node("c")]);
        assert!(!ends || problem.node().is_none(), "{problem:?}");
    }
}

#[test]
fn a_broken_link_ends_only_when_both_ends_answer() {
    let link = Problem::BrokenLink(LinkEnds(node("a"), node("b"))).id();
    let ends = ["a", "b", "c"].map(|silent| proves_end(&check_without(&[silent]), &link, &[]));
    assert_eq!(ends, [false, false, true]);
}

#[test]
fn a_problem_that_a_node_sees_only_in_itself_ends_when_its_announcer_answers() {
    let ends = |silent| proves_end(&check_without(&[silent]), &Problem::NotReady.id(), &[node("a")]);
    assert!(!ends("a") && ends("b"));
}

#[test]
fn a_single_copy_does_not_end_with_the_silence_of_its_holder() {
    let ends =
        |margin| proves_end(&Health { margin, ..check_without(&["a"]) }, &Problem::SingleCopy.id(), &[]);
    assert_eq!([None, Some(0), Some(1)].map(ends), [false, false, true]);
}

#[test]
fn an_isolated_node_proves_no_end() {
    let mut health = check_without(&["b", "c"]);
    health.add_problems([Problem::Isolation.report("isolated")]);
    assert!(all().all(|problem| !proves_end(&health, &problem.id(), &[])));
}
