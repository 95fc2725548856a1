//! Imports run one way inside each crate: no two files import each other, not even through others. A file may use the
//! modules that it is inside of. Between crates, Cargo refuses cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::files::{crates_in, rust_files, workspace};

type Module = Vec<String>;
type Imports = BTreeMap<Module, BTreeSet<Module>>;

/// The crate's modules with their texts: without comments, and without the tests at their end.
fn modules(package: &str) -> BTreeMap<Module, String> {
    let root = workspace().join(package).join("src");
    let mut found = rust_files(&root);
    let is_test = |path: &Path| path.with_extension("").iter().any(|part| part == "tests");
    found.retain(|path| !is_test(path.strip_prefix(&root).expect("under the root")));
    let module = |path: PathBuf| {
        let inside = path.strip_prefix(&root).expect("under the root").with_extension("");
        let mut module: Module = inside.iter().map(|part| part.to_str().expect("plain").to_owned()).collect();
        module.pop_if(|last| matches!(last.as_str(), "lib" | "main"));
        (module, strip(&fs::read_to_string(&path).expect("a source is readable")))
    };
    found.into_iter().map(module).collect()
}

fn strip(text: &str) -> String {
    let end = ["#[cfg(test)]\nmod tests", "#[cfg(test)]\npub(crate) mod tests"];
    let end = end.iter().filter_map(|header| text.find(header)).min().unwrap_or(text.len());
    text[..end].lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// Every path that begins at `first`, as written: `use` trees give one for each leaf.
fn paths(text: &str, first: &str) -> Vec<Module> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut found = Vec::new();
    for (at, _) in text.match_indices(&format!("{first}::")) {
        let before = text[..at].chars().next_back();
        if before.is_none_or(|c| !is_word(c) && c != ':') {
            tree(&text[at..], vec![], &mut found);
        }
    }
    found
}

/// Reads one tree of a `use`, and says what is left of the text.
fn tree<'a>(text: &'a str, mut path: Module, found: &mut Vec<Module>) -> &'a str {
    let mut text = text.trim_start();
    loop {
        if let Some(mut inside) = text.strip_prefix('{') {
            loop {
                inside = inside.trim_start();
                if let Some(rest) = inside.strip_prefix('}') {
                    return rest;
                }
                let rest = tree(inside, path.clone(), found).trim_start();
                let rest =
                    rest.strip_prefix("as ").map_or(rest, |r| r.trim_start_matches(|c| !",}".contains(c)));
                inside = rest.strip_prefix(',').unwrap_or(rest);
                if inside.len() == text.len() || inside.is_empty() {
                    return inside;
                }
            }
        }
        let length = text.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(text.len());
        if length > 0 {
            path.push(text[..length].to_owned());
        }
        match text[length..].strip_prefix("::") {
            Some(rest) => text = rest,
            None => {
                found.push(path);
                // What is no name, such as `*`, ends here too.
                let skip = usize::from(length == 0 && !text.is_empty());
                return text.get(length + skip..).unwrap_or("");
            }
        }
    }
}

/// Who imports whom. What a module takes from one that it is inside of does not count.
fn imports(modules: &BTreeMap<Module, String>) -> Imports {
    let mut imports = Imports::new();
    for (module, text) in modules {
        let children = modules.keys().filter(|m| m.len() == module.len() + 1 && m.starts_with(module));
        let children: Vec<&str> = children.filter_map(|child| child.last().map(String::as_str)).collect();
        let firsts = ["crate", "super", "self"].into_iter().chain(children.iter().copied());
        for path in firsts.flat_map(|first| paths(text, first)) {
            let mut base = if path[0] == "crate" { vec![] } else { module.clone() };
            let mut rest = &path[..];
            while let Some(("crate" | "super" | "self", after)) =
                rest.split_first().map(|(f, a)| (f.as_str(), a))
            {
                if rest[0] == "super" {
                    base.pop();
                }
                rest = after;
            }
            base.extend_from_slice(rest);
            while !modules.contains_key(&base) {
                base.pop();
            }
            if !module.starts_with(&base) {
                imports.entry(module.clone()).or_default().insert(base);
            }
        }
    }
    imports
}

/// A way from a module back to itself, if there is one.
fn circle(imports: &Imports) -> Option<Vec<String>> {
    fn visit<'a>(
        imports: &'a Imports,
        at: &'a Module,
        way: &mut Vec<&'a Module>,
        done: &mut BTreeSet<&'a Module>,
    ) -> Option<Vec<String>> {
        if let Some(start) = way.iter().position(|m| *m == at) {
            return Some(way[start..].iter().chain([&at]).map(|m| m.join("::")).collect());
        }
        if done.contains(at) {
            return None;
        }
        way.push(at);
        let found = imports.get(at).into_iter().flatten().find_map(|next| visit(imports, next, way, done));
        way.pop();
        done.insert(at);
        found
    }
    let mut done = BTreeSet::new();
    imports.keys().find_map(|module| visit(imports, module, &mut Vec::new(), &mut done))
}

/// The same imports, of the crate's parts.
fn of_parts(imports: &Imports) -> Imports {
    let mut parts = Imports::new();
    for (from, tos) in imports.iter().filter(|(from, _)| !from.is_empty()) {
        let others = tos.iter().filter(|to| !to.is_empty() && to[0] != from[0]).map(|to| vec![to[0].clone()]);
        parts.entry(vec![from[0].clone()]).or_default().extend(others);
    }
    parts
}

#[test]
fn no_file_of_a_crate_imports_itself_by_a_detour() {
    let packages =
        [crates_in("protocol"), crates_in("node"), crates_in("cli"), vec!["tests/sim".into()]].concat();
    let mut read = 0;
    for package in packages {
        let imports = imports(&modules(&package));
        read += imports.values().map(BTreeSet::len).sum::<usize>();
        assert_eq!(circle(&imports), None, "{package}: files in a circle");
    }
    assert!(read > 1_000, "only {read} imports were read");
}

/// The simulator is not split into crates, so Cargo does not keep its parts in order.
#[test]
fn no_part_of_the_simulator_imports_itself_by_a_detour() {
    let parts = of_parts(&imports(&modules("tests/sim")));
    assert!(parts.values().map(BTreeSet::len).sum::<usize>() > 10, "its imports were not read");
    assert_eq!(circle(&parts), None, "parts in a circle");
}

#[test]
fn no_subject_of_the_store_imports_itself_by_a_detour() {
    assert_eq!(circle(&of_parts(&imports(&modules("node/store")))), None, "subjects in a circle");
}

#[test]
fn no_subject_of_the_services_imports_itself_by_a_detour() {
    let modules = modules("node/service");
    let mut subjects = of_parts(&imports(&modules));
    // A name that `lib.rs` re-exports counts as an import of the subject that defines it.
    let exports = paths(&modules[&Module::new()], "self");
    for (module, text) in modules.iter().filter(|(module, _)| !module.is_empty()) {
        for path in paths(text, "crate") {
            let sources = exports.iter().filter(|from| from.last() == path.get(1) && from[1] != module[0]);
            subjects.entry(module[..1].to_vec()).or_default().extend(sources.map(|from| from[1..2].to_vec()));
        }
    }
    assert_eq!(circle(&subjects), None, "subjects in a circle");
}

#[test]
fn no_subject_of_two_way_sync_imports_itself_by_a_detour() {
    assert_subjects_import_one_way("cli/sync", "two_way");
}

#[test]
fn no_subject_of_the_replicator_imports_itself_by_a_detour() {
    assert_subjects_import_one_way("protocol/chunks", "replicator");
}

#[test]
fn no_layer_of_the_keys_imports_itself_by_a_detour() {
    assert_subjects_import_one_way("node/service", "people/keys");
}

fn assert_subjects_import_one_way(package: &str, folder: &str) {
    let folder: Module = folder.split('/').map(str::to_owned).collect();
    let inside = |module: &Module| module.strip_prefix(folder.as_slice()).map(<[String]>::to_vec);
    let all = imports(&modules(package));
    let own =
        all.iter().filter_map(|(from, to)| Some((inside(from)?, to.iter().filter_map(inside).collect())));
    let subjects = of_parts(&own.collect());
    assert!(subjects.values().map(BTreeSet::len).sum::<usize>() > 5, "its imports were not read");
    assert_eq!(circle(&subjects), None, "subjects in a circle");
}

#[test]
fn the_command_line_calls_unix_only_in_its_platform_module_and_the_mount() {
    let mut callers = Vec::new();
    for package in crates_in("cli") {
        for (module, text) in modules(&package) {
            if ["::unix", "os::fd", "rustix::", "libc::", "fuser::"].iter().any(|api| text.contains(api)) {
                callers.push(format!("{package}/{}", module.join("/")));
            }
        }
    }
    assert!(
        callers.contains(&"cli/local/platform/files".to_owned()),
        "the sources were not read: {callers:?}"
    );
    let homes = ["cli/local/platform", "cli/mount/", "cli/command/mount"];
    callers.retain(|module| !homes.iter().any(|home| module.starts_with(home)));
    assert_eq!(callers, [""; 0]);
}

#[test]
fn a_circle_is_found_whatever_the_imports_look_like() {
    let text = |text: &str| strip(text);
    let module = |path: &str| path.split("::").map(str::to_owned).collect::<Module>();
    let mut modules: BTreeMap<Module, String> = [
        (vec![], text("mod a;\nmod b;\nmod c;")),
        (module("a"), text("mod inner;\nuse crate::{b::{One, Two as Other}, c};\n")),
        (module("a::inner"), text("use super::Face;\nfn f() { super::super::c::call() }")),
        (module("b"), text("// use crate::a::Not;\nuse std::fmt;")),
        (module("c"), text("fn f() {}\n#[cfg(test)]\nmod tests {\n use crate::a::Only;\n}")),
    ]
    .into();
    let found = imports(&modules);
    assert_eq!(found[&module("a")], BTreeSet::from([module("b"), module("c")]));
    assert_eq!(found[&module("a::inner")], BTreeSet::from([module("c")]));
    assert_eq!(circle(&found), None);
    modules.insert(module("c"), text("use super::b::{self, deep::{X}};\nuse crate::a::{\n    inner::Y,\n};"));
    assert_eq!(circle(&imports(&modules)), Some(vec!["c".into(), "a::inner".into(), "c".into()]));
}
