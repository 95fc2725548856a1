//! Reads crates, and resolves the names of their modules, types and constants.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::syntax::{Declaration, Token, items, list, tokenize, words};

/// Where an item is defined: its crate, the modules, and its name.
pub type ItemPath = Vec<String>;

/// The name of an import that ends in `*`.
const GLOB: &str = "*";

/// A name in a module.
struct Binding {
    name: String,
    is_public: bool,
    /// The path as written in a `use`. `None` if the module defines the name.
    import: Option<ItemPath>,
}

/// Some crates of a workspace, and those that they re-export.
#[derive(Default)]
pub struct Crates {
    modules: BTreeMap<ItemPath, Vec<Binding>>,
    /// The structs, enums, type aliases and constants.
    pub items: BTreeMap<ItemPath, Declaration>,
    /// The modules with a macro that may define a public type. Macros are not expanded.
    pub with_type_macros: Vec<ItemPath>,
}

impl Crates {
    pub fn read(workspace: &Path, names: &[&str]) -> Self {
        let manifest =
            fs::read_to_string(workspace.join("Cargo.toml")).expect("the workspace has a manifest");
        let mut crates = Self::default();
        let mut unread: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        while let Some(name) = unread.pop() {
            let entry = format!("{} = {{ path = \"", name.replace('_', "-"));
            let folder = manifest.lines().find_map(|line| line.strip_prefix(&entry)?.split('"').next());
            let root = vec![name];
            let Some(folder) = folder else { continue };
            if crates.modules.contains_key(&root) {
                continue;
            }
            let sources = workspace.join(folder).join("src");
            crates.add_module(&root, parse(&sources.join("lib.rs")), &sources);
            let public = crates.modules.values().flatten().filter(|binding| binding.is_public);
            unread.extend(public.filter_map(|binding| binding.import.as_ref()?.first().cloned()));
        }
        crates
    }

    /// Adds a module. The files of its submodules are in `folder`.
    fn add_module(&mut self, module: &[String], items: Vec<Declaration>, folder: &Path) {
        let mut bindings = Vec::new();
        for item in items.into_iter().filter(|item| !item.has_attribute("cfg(test)")) {
            let name = item.word(1).to_owned();
            let path = child(module, &name);
            let is_public = item.is_public;
            match (item.word(0), name.as_str()) {
                ("use", _) => add_imports(&item.tokens[1..], &[], is_public, &mut bindings),
                ("mod", _) => {
                    self.add_module(&path, submodule(&item, folder), &folder.join(&name));
                    bindings.push(Binding { name, is_public, import: None });
                }
                ("const" | "enum" | "struct" | "type", _) if name != "fn" => {
                    self.items.insert(path, item);
                    bindings.push(Binding { name, is_public, import: None });
                }
                (_, "!") if may_define_type(&item) => self.with_type_macros.push(module.to_vec()),
                _ => {}
            }
        }
        // A function that is imported can have the name of a module, which then has to be found first.
        bindings.sort_by_key(|binding| binding.import.is_some());
        self.modules.insert(module.to_vec(), bindings);
    }

    pub fn is_module(&self, path: &[String]) -> bool {
        self.modules.contains_key(path)
    }

    /// The public names of a module, each with the place of its definition.
    pub fn exports(&self, module: &[String]) -> BTreeMap<String, ItemPath> {
        let mut exports = BTreeMap::new();
        for binding in self.modules.get(module).into_iter().flatten().filter(|binding| binding.is_public) {
            let target = self.target(module, binding);
            if binding.name == GLOB {
                for (name, target) in self.exports(&target) {
                    exports.entry(name).or_insert(target);
                }
            } else if self.is_module(&target) || self.items.contains_key(&target) {
                exports.insert(binding.name.clone(), target);
            }
        }
        exports
    }

    /// The definition that a path means in a module. A path into another crate only has its imports spelled out.
    pub fn resolve(&self, module: &[String], path: &[String]) -> ItemPath {
        let mut place = match path[0].as_str() {
            "crate" => module[..1].to_vec(),
            "self" => module.to_vec(),
            "super" => module[..module.len() - 1].to_vec(),
            name => self.look_up(module, name).unwrap_or_else(|| path[..1].to_vec()),
        };
        for name in &path[1..] {
            match name.as_str() {
                "self" => {}
                "super" => place.truncate(place.len() - 1),
                name => place = self.look_up(&place, name).unwrap_or_else(|| child(&place, name)),
            }
        }
        place
    }

    fn look_up(&self, module: &[String], name: &str) -> Option<ItemPath> {
        // `use anyhow::anyhow` and `use anyhow::*` do not say what `anyhow` is.
        let starts_with_name =
            |binding: &Binding| binding.import.as_ref().is_some_and(|path| path[0] == name);
        let mut bindings = self.modules.get(module)?.iter().filter(|binding| !starts_with_name(binding));
        if let Some(binding) = bindings.clone().find(|binding| binding.name == name) {
            return Some(self.target(module, binding));
        }
        // Only types and constants are looked for behind a `*`, so resolving the path before it comes to an end.
        if !name.starts_with(char::is_uppercase) {
            return None;
        }
        bindings.find_map(|binding| match binding.name.as_str() {
            GLOB => self.exports(&self.target(module, binding)).remove(name),
            _ => None,
        })
    }

    fn target(&self, module: &[String], binding: &Binding) -> ItemPath {
        match &binding.import {
            Some(path) => self.resolve(module, path),
            None => child(module, &binding.name),
        }
    }
}

fn child(module: &[String], name: &str) -> ItemPath {
    [module, &[name.to_owned()]].concat()
}

pub fn segments(path: &str) -> ItemPath {
    path.split("::").filter(|segment| !segment.is_empty()).map(str::to_owned).collect()
}

fn parse(file: &Path) -> Vec<Declaration> {
    let source = fs::read_to_string(file).unwrap_or_else(|error| panic!("read {}: {error}", file.display()));
    items(&tokenize(&source))
}

/// The items of a `mod`, which are in its braces or in a file in `folder`.
fn submodule(module: &Declaration, folder: &Path) -> Vec<Declaration> {
    let below = folder.join(module.word(1));
    match module.tokens.get(2) {
        Some(braces) => items(braces.inside()),
        None if below.join("mod.rs").exists() => parse(&below.join("mod.rs")),
        None => parse(&below.with_extension("rs")),
    }
}

/// Whether the definition or the call of a macro has `pub struct`, `$visibility enum` or the like.
fn may_define_type(call: &Declaration) -> bool {
    let is_definition = |pair: &[&str]| {
        (pair[0] == "pub" || pair[0].starts_with('$'))
            && ["struct", "enum", "type", "mod", "use"].contains(&pair[1])
    };
    call.word(0) == "include" || words(&call.tokens).windows(2).any(is_definition)
}

/// Adds the names that a tree of a `use` imports.
fn add_imports(tree: &[Token], prefix: &[String], is_public: bool, bindings: &mut Vec<Binding>) {
    let mut path = prefix.to_vec();
    if !["{", GLOB].contains(&tree[0].head()) && (tree[0].head() != "self" || prefix.is_empty()) {
        path.extend(segments(tree[0].head()));
    }
    let name = match tree {
        [.., braces] if braces.head() == "{" => {
            return list(braces)
                .iter()
                .for_each(|branch| add_imports(&branch.tokens, &path, is_public, bindings));
        }
        [.., last] if tree.len() > 1 || last.head() == GLOB => last.head(),
        _ => &path[path.len() - 1],
    };
    bindings.push(Binding { name: name.to_owned(), is_public, import: Some(path) });
}
