//! Every dependency may be used under a licence that `deny.toml` allows.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Whether a licence expression (SPDX) can be met with licences of this list. An old `/` means `OR`.
fn is_met(expression: &str, allowed: &[&str]) -> bool {
    let spaced = expression.replace('/', " OR ").replace('(', " ( ").replace(')', " ) ");
    let words: Vec<&str> = spaced.split_whitespace().collect();
    let (met, rest) = any(&words, allowed);
    assert!(rest.is_empty(), "{expression}: {rest:?} cannot be read");
    met
}

fn any<'a>(words: &'a [&'a str], allowed: &[&str]) -> (bool, &'a [&'a str]) {
    let (mut met, mut rest) = all(words, allowed);
    while let Some((&"OR", after)) = rest.split_first() {
        let (other, left) = all(after, allowed);
        (met, rest) = (met | other, left);
    }
    (met, rest)
}

fn all<'a>(words: &'a [&'a str], allowed: &[&str]) -> (bool, &'a [&'a str]) {
    let (mut met, mut rest) = one(words, allowed);
    while let Some((&"AND", after)) = rest.split_first() {
        let (other, left) = one(after, allowed);
        (met, rest) = (met & other, left);
    }
    (met, rest)
}

fn one<'a>(words: &'a [&'a str], allowed: &[&str]) -> (bool, &'a [&'a str]) {
    match words {
        ["(", inner @ ..] => {
            let (met, rest) = any(inner, allowed);
            assert_eq!(rest.first(), Some(&")"), "a bracket is open");
            (met, &rest[1..])
        }
        [id, "WITH", exception, rest @ ..] => {
            (allowed.contains(&format!("{id} WITH {exception}").as_str()), rest)
        }
        [id, rest @ ..] => (allowed.contains(id), rest),
        [] => panic!("a licence is missing"),
    }
}

#[test]
fn expressions_are_read_as_they_are_meant() {
    let allowed = ["MIT", "Apache-2.0 WITH LLVM-exception"];
    for (expression, met) in [
        ("MIT", true),
        ("GPL-3.0", false),
        ("Apache-2.0/MIT", true),
        ("GPL-3.0 OR (MIT AND Apache-2.0 WITH LLVM-exception)", true),
        ("(GPL-3.0 OR MIT) AND Apache-2.0", false),
        ("MIT OR GPL-3.0 AND ISC", true),
    ] {
        assert_eq!(is_met(expression, &allowed), met, "{expression}");
    }
}

#[test]
fn every_dependency_has_a_licence_that_is_allowed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let rules = std::fs::read_to_string(root.join("deny.toml")).expect("deny.toml is there");
    let list = rules
        .split_once("allow = [")
        .and_then(|(_, list)| list.split_once(']'))
        .expect("a list of licences")
        .0;
    let allowed: Vec<&str> = list.split('"').skip(1).step_by(2).collect();

    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["tree", "--locked", "--offline", "--workspace", "--prefix=none", "--format={p}|{l}"])
        .current_dir(root);
    let said = cargo.output().expect("cargo runs");
    assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    let said = String::from_utf8(said.stdout).expect("text");
    let lines = said.lines().filter(|line| !line.is_empty());
    let packages: BTreeSet<&str> = lines.map(|line| line.trim_end_matches(" (*)")).collect();
    assert!(packages.len() > 100, "only {} packages", packages.len());
    let refused: Vec<&str> = packages
        .into_iter()
        .filter(|package| {
            !package
                .split_once('|')
                .is_some_and(|(_, licence)| !licence.is_empty() && is_met(licence, &allowed))
        })
        .collect();
    let is_excepted = |package: &&str| {
        let (name, licence) = (package.split(' ').next(), package.rsplit('|').next());
        let (name, licence) = (name.unwrap_or_default(), licence.unwrap_or_default());
        rules.contains(&format!("{{ crate = \"{name}\", allow = [\"{licence}\"] }}"))
    };
    let refused: Vec<&str> = refused.into_iter().filter(|package| !is_excepted(package)).collect();
    assert!(refused.is_empty(), "deny.toml does not allow these: {refused:#?}");
}
