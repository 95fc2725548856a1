//! A program that compiles against one release of `kepler-protocol` and `kepler-client` compiles against every later one.
//!
//! `tests/vectors/public-types.txt` has the shapes of the released types. A type is *open* if it is `non_exhaustive` or has a
//! private field. An open type may gain fields or variants, and every other change is refused. New types must be open.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{env, fs};

use crate::files::workspace;
use crate::modules::{Crates, ItemPath, segments};
use crate::syntax::{Declaration, Token, list, words};

const PUBLIC_CRATES: [&str; 2] = ["kepler_client", "kepler_protocol"];
const INTERNAL_MODULE: &str = "kepler_protocol::api::endpoint";
const RECORD: &str = "tests/vectors/public-types.txt";

/// The kind of a further path to a type.
const REEXPORT: &str = "same as ";
/// The end of a line about one field of a `non_exhaustive` variant.
const AND_MORE: &str = ", ..";

/// What other programs can rely on in a type.
struct Shape {
    /// For example `struct`, `open enum` or `alias = u16`.
    kind: String,
    /// The public fields, or the variants.
    members: BTreeSet<String>,
}

impl Shape {
    fn without_members(kind: String) -> Self {
        Self { kind, members: BTreeSet::new() }
    }

    fn is_open(&self) -> bool {
        ["open ", "alias ", REEXPORT].iter().any(|kind| self.kind.starts_with(kind))
    }
}

/// Types by their public paths.
type Shapes = BTreeMap<String, Shape>;

/// Writes types without anything private: each name in them becomes the public path of its definition.
struct Describer<'a> {
    crates: &'a Crates,
    /// One public path for each definition that has any.
    public_paths: &'a BTreeMap<&'a ItemPath, &'a str>,
    module: &'a [String],
}

impl Describer<'_> {
    fn shape(&self, item: &Declaration) -> Shape {
        let after_name = &item.tokens[2..];
        let body = after_name.iter().rposition(|token| ["{", "("].contains(&token.head()));
        let generics = self.text(&after_name[..body.unwrap_or(after_name.len())]);
        let body = body.map(|index| &after_name[index]);
        let (kind, members) = match (item.word(0), body) {
            ("struct", _) => self.structure(item, body),
            ("enum", Some(body)) if is_non_exhaustive(item) => ("open enum", self.variants(body)),
            ("enum", Some(body)) => ("enum", self.variants(body)),
            _ => return Shape::without_members(format!("alias {}", self.text(after_name))),
        };
        Shape { kind: format!("{kind}{generics}"), members }
    }

    /// Its kind, and its public fields.
    fn structure(&self, item: &Declaration, body: Option<&Token>) -> (&'static str, BTreeSet<String>) {
        let fields = self.fields(body);
        let kind = match body.map(Token::head) {
            _ if is_non_exhaustive(item) || fields.values().any(|is_public| !is_public) => "open struct",
            Some("{") => "struct",
            Some(_) => "tuple struct",
            None => "unit struct",
        };
        (kind, fields.into_iter().filter(|(_, is_public)| *is_public).map(|(field, _)| field).collect())
    }

    fn variants(&self, body: &Token) -> BTreeSet<String> {
        let mut members = BTreeSet::new();
        for variant in list(body) {
            let name = variant.word(0);
            let body = variant.tokens.get(1).filter(|token| token.head() != "=");
            let fields: Vec<String> = self.fields(body).into_keys().collect();
            if is_non_exhaustive(&variant) {
                members.insert(format!("{name} {{ .. }}"));
                members.extend(fields.iter().map(|field| format!("{name} has {field}{AND_MORE}")));
            } else if body.is_some() {
                members.insert(format!("{name} {{ {} }}", fields.join(", ")));
            } else {
                members.insert(name.to_owned());
            }
        }
        members
    }

    /// Each field's name or index with its type, and whether it is marked as public.
    fn fields(&self, body: Option<&Token>) -> BTreeMap<String, bool> {
        let Some(body) = body else { return BTreeMap::new() };
        let describe = |(index, field): (usize, &Declaration)| {
            let text = match field.tokens.iter().position(|token| token.head() == ":") {
                Some(colon) => format!(
                    "{}: {}",
                    words(&field.tokens[..colon]).concat(),
                    self.text(&field.tokens[colon + 1..])
                ),
                None => format!("{index}: {}", self.text(&field.tokens)),
            };
            (text, field.is_public)
        };
        list(body).iter().enumerate().map(describe).collect()
    }

    fn text(&self, tokens: &[Token]) -> String {
        let mut text = String::new();
        for word in words(tokens) {
            if text.ends_with(',') && [">", ")"].contains(&word) {
                text.pop();
            }
            let is_name = word.starts_with(|c: char| c.is_alphanumeric() || c == '_');
            if text.ends_with([',', ';', '=']) || is_name && text.ends_with(char::is_alphanumeric) {
                text.push(' ');
            }
            text += &if is_name { self.name(word) } else { word.to_owned() };
        }
        text
    }

    fn name(&self, path: &str) -> String {
        let definition = self.crates.resolve(self.module, &segments(path));
        if let Some(&public) = self.public_paths.get(&definition) {
            return public.to_owned();
        }
        let Some(item) = self.crates.items.get(&definition) else { return definition.join("::") };
        let module = &definition[..definition.len() - 1];
        match (item.word(0), item.tokens.iter().position(|token| token.head() == "=")) {
            ("const" | "type", Some(equals)) => {
                Describer { module, ..*self }.text(&item.tokens[equals + 1..])
            }
            _ => format!("internal {}", item.word(1)),
        }
    }
}

fn is_non_exhaustive(declaration: &Declaration) -> bool {
    declaration.has_attribute("non_exhaustive")
}

/// Adds the types that are public in and below a module, with the places of their definitions.
fn add_public_types(crates: &Crates, module: &[String], path: &str, types: &mut BTreeMap<String, ItemPath>) {
    for (name, definition) in crates.exports(module) {
        let path = format!("{path}::{name}");
        match crates.items.get(&definition) {
            Some(item) if item.word(0) == "const" => {}
            Some(_) => drop(types.insert(path, definition)),
            None if path == INTERNAL_MODULE => {}
            None => add_public_types(crates, &definition, &path, types),
        }
    }
}

/// The public types of a workspace. A type with several paths is described under the same one as in `released`.
fn public_types(workspace: &Path, released: &Shapes) -> Shapes {
    let crates = Crates::read(workspace, &PUBLIC_CRATES);
    let internal = crates.resolve(&[], &segments(INTERNAL_MODULE));
    if let Some(module) = crates.with_type_macros.iter().find(|module| !module.starts_with(&internal)) {
        panic!("a macro in {} may define a public type, which this test cannot read", module.join("::"));
    }
    let mut types = BTreeMap::new();
    for name in PUBLIC_CRATES {
        add_public_types(&crates, &[name.to_owned()], name, &mut types);
    }
    let mut public_paths = BTreeMap::new();
    for (path, definition) in &types {
        let is_described = released.get(path).is_some_and(|shape| !shape.kind.starts_with(REEXPORT));
        if is_described || !public_paths.contains_key(definition) {
            public_paths.insert(definition, path.as_str());
        }
    }
    let shape = |path: &str, definition: &ItemPath| {
        if public_paths[definition] != path {
            return Shape::without_members(format!("{REEXPORT}{}", public_paths[definition]));
        }
        let module = &definition[..definition.len() - 1];
        Describer { crates: &crates, public_paths: &public_paths, module }.shape(&crates.items[definition])
    };
    types.iter().map(|(path, definition)| (path.clone(), shape(path, definition))).collect()
}

/// The changes that break the promise, in words.
fn breaks(released: &Shapes, current: &Shapes) -> Vec<String> {
    let mut breaks = Vec::new();
    for (path, old) in released {
        let Some(new) = current.get(path) else {
            breaks.push(format!("{path} is gone"));
            continue;
        };
        if new.kind != old.kind {
            breaks.push(format!("{path} was `{}` and is `{}`", old.kind, new.kind));
        }
        breaks.extend(old.members.difference(&new.members).map(|member| format!("{path} lost `{member}`")));
        let added = new.members.difference(&old.members);
        let refused = added.filter(|member| !old.is_open() && !member.ends_with(AND_MORE));
        breaks.extend(refused.map(|member| format!("{path} gained `{member}`")));
    }
    let closed = current.iter().filter(|(path, shape)| !released.contains_key(*path) && !shape.is_open());
    breaks.extend(
        closed.map(|(path, _)| format!("{path} is new, and must be non_exhaustive or have a private field")),
    );
    breaks
}

fn parse_record(text: &str) -> Shapes {
    let mut shapes: Vec<(String, Shape)> = Vec::new();
    for line in text.lines() {
        if let Some(member) = line.strip_prefix("  ") {
            shapes.last_mut().expect("a member follows its type").1.members.insert(member.to_owned());
        } else {
            let (path, kind) = line.split_once(": ").expect("a type has a path and a kind");
            shapes.push((path.to_owned(), Shape::without_members(kind.to_owned())));
        }
    }
    shapes.into_iter().collect()
}

fn format_record(shapes: &Shapes) -> String {
    let mut lines = Vec::new();
    for (path, shape) in shapes {
        lines.push(format!("{path}: {}\n", shape.kind));
        lines.extend(shape.members.iter().map(|member| format!("  {member}\n")));
    }
    lines.concat()
}

#[test]
fn the_public_types_of_all_releases_are_kept() {
    let record = workspace().join(RECORD);
    let released = parse_record(&fs::read_to_string(&record).expect("the record is readable"));
    let current = public_types(workspace(), &released);
    let breaks = breaks(&released, &current);
    if env::var_os("RECORD_INTERFACE").is_some() && (breaks.is_empty() || released.is_empty()) {
        return fs::write(record, format_record(&current)).expect("the record is writable");
    }
    assert!(released.len() > 100, "{RECORD} has only {} types", released.len());
    assert!(breaks.is_empty(), "{}\nCONTRIBUTING.md says how the Rust API can grow", breaks.join("\n"));
}

const EXAMPLE: &str = "
    pub use inner::*;
    pub mod other { pub struct Point; }
    pub mod api { pub mod endpoint { pub struct Route; } }
    mod inner {
        use std::net::IpAddr;
        const LENGTH: usize = 4;
        pub struct Point { pub x: u8, pub host: IpAddr }
        pub struct Line(pub Point, pub [u8; LENGTH]);
        pub struct Handle { pub id: u8, secret: u8 }
        pub enum Step { Stay, Go { far: u8 }, #[non_exhaustive] Jump { high: u8 } }
        #[non_exhaustive] pub enum Kind { Plain, Sized(u8) }
    }";

/// The breaks of replacing `old` by `new` in the source of `EXAMPLE`.
fn breaks_of_edit(old: &str, new: &str) -> Vec<String> {
    assert!(EXAMPLE.contains(old), "the example lacks {old}");
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir(folder.path().join("src")).expect("created");
    fs::write(folder.path().join("Cargo.toml"), "kepler-protocol = { path = \".\" }").expect("written");
    let shapes = |source: &str, released: &Shapes| {
        fs::write(folder.path().join("src/lib.rs"), source).expect("written");
        public_types(folder.path(), released)
    };
    let released = parse_record(&format_record(&shapes(EXAMPLE, &Shapes::new())));
    breaks(&released, &shapes(&EXAMPLE.replace(old, new), &released))
}

#[test]
fn each_kind_of_break_is_found() {
    for (old, new, expected) in [
        ("pub x: u8", "pub x: u8, pub y: u8", "Point gained `y: u8`"),
        ("pub x: u8", "pub x: u8, y: u8", "Point was `struct` and is `open struct`"),
        ("pub x: u8,", "", "Point lost `x: u8`"),
        ("pub x: u8", "pub y: u8", "Point lost `x: u8`"),
        ("pub x: u8", "pub x: u16", "Point lost `x: u8`"),
        ("pub id: u8", "id: u8", "Handle lost `id: u8`"),
        ("std::net::IpAddr", "std::net::SocketAddr as IpAddr", "Point lost `host: std::net::IpAddr`"),
        ("pub Point", "pub crate::other::Point", "Line lost `0: kepler_protocol::Point`"),
        ("usize = 4", "usize = 5", "Line lost `1: [u8; 4]`"),
        ("Stay,", "Stay, Run,", "Step gained `Run`"),
        ("Stay,", "Stay, #[non_exhaustive] Run { fast: u8 },", "Step gained `Run { .. }`"),
        ("Stay,", "#[non_exhaustive] Stay,", "Step lost `Stay`"),
        ("far: u8", "far: u8, fast: u8", "Step lost `Go { far: u8 }`"),
        ("high: u8", "high: u16", "Step lost `Jump has high: u8, ..`"),
        ("Sized(u8)", "Sized(u8, u8)", "Kind lost `Sized { 0: u8 }`"),
        ("pub enum Step", "#[non_exhaustive] pub enum Step", "Step was `enum` and is `open enum`"),
        ("pub enum Step", "pub(crate) enum Step", "Step is gone"),
        ("pub use inner::*", "pub use inner::{Point, Line, Handle, Step}", "Kind is gone"),
        ("const LENGTH", "pub struct New { pub a: u8 } const LENGTH", "New is new"),
    ] {
        let breaks = breaks_of_edit(old, new);
        assert!(breaks.iter().any(|text| text.contains(expected)), "{old} to {new}: {breaks:?}");
    }
}

#[test]
fn growth_and_private_changes_are_allowed() {
    for (old, new) in [
        ("inner", "renamed"),
        ("LENGTH", "BYTES"),
        ("pub x: u8, pub host: IpAddr", "/** The host. */ pub host: std::net::IpAddr, pub x: u8"),
        ("secret: u8", "hidden: u16, pub more: u8"),
        ("Plain,", "Plain, Other { why: u8 },"),
        ("high: u8", "high: u8, wide: u8"),
        ("Route;", "Route(pub u8);"),
        ("pub use inner::*;", "pub use inner::*; pub use inner::Point as Dot;"),
        ("const LENGTH", "#[non_exhaustive] pub struct New; pub struct Id(u8); const LENGTH"),
    ] {
        assert_eq!(breaks_of_edit(old, new), [""; 0], "{old} to {new}");
    }
}

#[test]
#[should_panic = "a macro in kepler_protocol::inner may define a public type"]
fn a_type_that_a_macro_defines_is_refused() {
    breaks_of_edit("const LENGTH", "macro_rules! id { ($name:ident) => { pub struct $name; } } const LENGTH");
}
