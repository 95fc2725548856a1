//! Splits Rust source that compiles into items, fields and variants.
//!
//! `syn` would do, but Cargo then shares its dependencies with the procedural macros. That changes their hashes, and the whole
//! workspace is compiled once for commands that build these tests and once for the others.

/// A path, literal or punctuation mark, or what a pair of brackets encloses.
#[derive(Clone)]
pub enum Token {
    Word(String),
    Group(&'static str, Vec<Token>, &'static str),
}

impl Token {
    /// Its text, or the opening bracket.
    pub fn head(&self) -> &str {
        match self {
            Self::Word(word) => word,
            Self::Group(opening, ..) => opening,
        }
    }

    pub fn inside(&self) -> &[Self] {
        match self {
            Self::Word(_) => &[],
            Self::Group(_, tokens, _) => tokens,
        }
    }
}

/// An item, a field or a variant.
pub struct Declaration {
    /// Without `#[]` and spaces.
    attributes: Vec<String>,
    pub is_public: bool,
    /// What follows the visibility.
    pub tokens: Vec<Token>,
}

impl Declaration {
    fn new(mut tokens: &[Token]) -> Self {
        let mut attributes = Vec::new();
        while let [hash, attribute, rest @ ..] = tokens
            && hash.head().starts_with('#')
        {
            attributes.push(words(attribute.inside()).concat());
            tokens = rest;
        }
        let visibility = match words(tokens)[..] {
            ["pub", "(", "crate" | "super" | "self" | "in", ..] => 2,
            ["pub", ..] => 1,
            _ => 0,
        };
        Self { attributes, is_public: visibility == 1, tokens: tokens[visibility..].to_vec() }
    }

    pub fn has_attribute(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|own| own == attribute)
    }

    /// The head of a token. In most items the first is the keyword, and the second the name.
    pub fn word(&self, index: usize) -> &str {
        self.tokens.get(index).map_or("", Token::head)
    }
}

/// The tokens of a file, without its comments.
pub fn tokenize(mut source: &str) -> Vec<Token> {
    tokens_until(&mut source, "")
}

fn tokens_until(source: &mut &str, closing: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    loop {
        let text = source.trim_start();
        let (word, rest) = text.split_at(token_length(text));
        *source = rest;
        match word {
            _ if word == closing => return tokens,
            "" | ")" | "]" | "}" => panic!("the brackets do not match before {rest:.80}"),
            "(" => tokens.push(Token::Group("(", tokens_until(source, ")"), ")")),
            "[" => tokens.push(Token::Group("[", tokens_until(source, "]"), "]")),
            "{" => tokens.push(Token::Group("{", tokens_until(source, "}"), "}")),
            _ if word.starts_with("//") || word.starts_with("/*") => {}
            _ => tokens.push(Token::Word(word.to_owned())),
        }
    }
}

/// The length of the token or comment at the start of a text.
fn token_length(text: &str) -> usize {
    let through =
        |start: usize, end: &str| start + text[start..].find(end).expect("it is closed") + end.len();
    let after_hashes = text
        .trim_start_matches(['b', 'c'])
        .strip_prefix('r')
        .map(|rest| (rest, rest.trim_start_matches('#')));
    if let Some((hashes, string)) = after_hashes
        && string.starts_with('"')
    {
        let end = format!("\"{}", &hashes[..hashes.len() - string.len()]);
        return through(text.len() - string.len() + 1, &end);
    }
    let mut characters = text.chars();
    match (characters.next(), characters.next(), characters.next()) {
        (None, ..) => 0,
        (Some('/'), Some('/'), _) => text.find('\n').unwrap_or(text.len()),
        (Some('/'), Some('*'), _) => through(2, "*/"),
        (Some('-'), Some('>'), _) | (Some('#'), Some('!'), _) => 2,
        (Some('\''), Some('\\'), _) => through(3, "'"),
        (Some('\''), Some(character), Some('\'')) => character.len_utf8() + 2,
        (Some('\'' | '$'), ..) => 1 + path_length(&text[1..]),
        (Some('"'), ..) => {
            let mut end = 1;
            while text.as_bytes()[end] != b'"' {
                end += if text.as_bytes()[end] == b'\\' { 2 } else { 1 };
            }
            end + 1
        }
        (Some(first), ..) => path_length(text).max(first.len_utf8()),
    }
}

fn path_length(text: &str) -> usize {
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        match rest.strip_prefix("::") {
            Some(next) => rest = next,
            None => return text.len() - rest.len(),
        }
    }
}

/// All words and brackets, in their order.
pub fn words(tokens: &[Token]) -> Vec<&str> {
    let mut all = Vec::new();
    for token in tokens {
        all.push(token.head());
        if let Token::Group(_, inside, closing) = token {
            all.extend(words(inside));
            all.push(closing);
        }
    }
    all
}

/// The items of a module, without their semicolons.
pub fn items(tokens: &[Token]) -> Vec<Declaration> {
    let mut items = Vec::new();
    let mut start = 0;
    for (index, token) in tokens.iter().enumerate() {
        let has = |word: &str| tokens[start..index].iter().any(|token| token.head() == word);
        let end = match token.head() {
            ";" => index,
            "{" if !has("=") || ["fn", "impl", "struct", "enum", "trait"].into_iter().any(has) => index + 1,
            _ => continue,
        };
        items.push(Declaration::new(&tokens[start..end]));
        start = index + 1;
    }
    items
}

/// The fields, variants or imports that a pair of brackets has between commas.
pub fn list(group: &Token) -> Vec<Declaration> {
    let mut angles = 0;
    let entries = group.inside().split(|token| {
        match token.head() {
            "<" => angles += 1,
            ">" => angles -= 1,
            _ => {}
        }
        angles == 0 && token.head() == ","
    });
    let list = entries.filter(|entry| !entry.is_empty()).map(Declaration::new).collect();
    assert_eq!(angles, 0, "put a shift or comparison into parentheses: {}", words(group.inside()).join(" "));
    list
}

#[test]
fn brackets_in_literals_and_comments_end_no_item() {
    let source = r##"#![allow(x)]
        fn f<'a>(x: &'a str) -> char { g("}\"", r#"}""#, b'}', '\'', '"'); /* } */ '{' } // }
        const C: P = P { x: 1 }.y();
        pub(crate) struct S<T = u8> { pub map: Map<T, fn() -> u8>, pub pair: (u8, u8) }
        pub struct U(pub (u8, u8));"##;
    let items = items(&tokenize(source));
    let names: Vec<_> = items.iter().map(|item| (item.word(1), item.is_public)).collect();
    assert_eq!(names, [("f", false), ("C", false), ("S", false), ("U", true)]);
    assert_eq!(list(items[2].tokens.last().expect("its fields")).len(), 2);
    assert!(list(&items[3].tokens[2])[0].is_public);
}
