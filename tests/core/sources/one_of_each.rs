//! Every decision is made by one type in `protocol`: neither the node nor the simulator has
//! its own, and both construct the same.

use std::fs;
use std::path::PathBuf;

use crate::files::{crates_in, rust_files, workspace};

/// The machines, the module each comes from, and how one is made or asked.
const MACHINES: [(&str, &str, &[&str]); 12] = [
    ("Swim", "swim", &["Swim::new("]),
    ("Council", "council", &["Council::open("]),
    ("Catalog", "catalog", &["Catalog::open("]),
    ("ChunkWrite", "write", &["ChunkWrite::new("]),
    ("Retrieval", "retrieval", &["Retrieval::new("]),
    ("Replica", "replica", &["Replica::open("]),
    ("Replicator", "replicator", &["Replicator::new("]),
    ("FullNodes", "full_nodes", &["FullNodes::default("]),
    // The node's own of this name has tasks wait for what the machine, its `Machine`, lets through.
    ("Throttle", "throttle", &["Machine::new(", "Throttle::new("]),
    ("Chunker", "chunker", &["Chunker::new("]),
    ("Rename", "rename", &["rename(request)"]),
    // A function judges: the facts that it takes stand for it.
    ("Facts", "health", &["health::judge("]),
];

/// Those that the simulator does not run: nothing in it cuts bytes, or is asked how healthy the cluster is.
const NOT_SIMULATED: [&str; 2] = ["Chunker", "Facts"];

/// Other names of decisions that nobody may define again.
const DECISIONS: [&str; 10] = [
    "Ring",
    "Roster",
    "SeenSet",
    "Dot",
    "Origin",
    "Acceptor",
    "Proposer",
    "Suspicion",
    "Electorate",
    "Placement",
];

/// The sources of the crates in a folder, with their texts.
fn of(folder: &str) -> Vec<(PathBuf, String)> {
    let files =
        crates_in(folder).into_iter().flat_map(|package| rust_files(&workspace().join(package).join("src")));
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("a source file is readable");
        (path, text)
    };
    let found: Vec<_> = files.map(read).collect();
    assert!(!found.is_empty(), "no sources under {folder}");
    found
}

fn defined_types(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim_start().starts_with("//")).filter_map(|line| {
        let mut words = line.split(|c: char| !(c.is_alphanumeric() || c == '_')).filter(|w| !w.is_empty());
        words.find(|word| matches!(*word, "struct" | "enum" | "trait" | "union"))?;
        words.next()
    })
}

/// Whether `text` takes the machine under another name, to wrap it in something of the machine's.
fn wraps(text: &str, name: &str) -> bool {
    MACHINES.iter().any(|(machine, ..)| *machine == name && text.contains(&format!("{name} as Machine")))
}

#[test]
fn a_definition_is_told_from_a_mention() {
    let defines = |text: &str, name: &str| defined_types(text).any(|defined| defined == name);
    assert!(defines("pub(crate) struct Swim<T> {", "Swim"));
    assert!(defines("enum Ring{", "Ring"));
    assert!(!defines("struct SwimHandle;", "Swim"));
    assert!(!defines("/// A struct Swim of its own", "Swim"));
    assert!(!defines("impl Swim {", "Swim"));
}

#[test]
fn neither_the_node_nor_the_simulator_has_a_decision_type_of_its_own() {
    for folder in ["node", "tests/sim"] {
        for (path, text) in of(folder) {
            let defined: Vec<&str> = defined_types(&text).collect();
            for name in MACHINES.iter().map(|(name, ..)| name).chain(&DECISIONS) {
                let own = defined.contains(name) && !wraps(&text, name);
                assert!(!own, "{} defines its own {name}", path.display());
            }
        }
    }
}

#[test]
fn the_simulator_constructs_the_machines_of_the_protocol() {
    constructs("tests/sim");
}

#[test]
fn the_node_constructs_the_machines_of_the_protocol() {
    constructs("node");
}

fn constructs(folder: &str) {
    let sources = of(folder);
    for (name, module, makers) in MACHINES {
        if folder == "tests/sim" && NOT_SIMULATED.contains(&name) {
            continue;
        }
        // Two machines may share a name, so the file must also name the module.
        let made = sources.iter().any(|(_, text)| {
            makers.iter().any(|maker| text.contains(maker))
                && ["kepler_types", "kepler_catalog", "kepler_members", "kepler_chunks"]
                    .iter()
                    .any(|name| text.contains(name))
                && text.contains(module)
        });
        // The composite of council and catalog makes both.
        let composite = ["Council", "Catalog"].contains(&name)
            && sources.iter().any(|(_, text)| text.contains("Replica::open"));
        assert!(made || composite, "{folder} constructs no {name} of the module {module} in protocol");
    }
}
