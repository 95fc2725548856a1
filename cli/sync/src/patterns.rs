//! The syntax of a rule's pattern, and its rewriting for a renamed folder.

use kepler_local::glob::{Glob, composed};

pub const WILDCARDS: [char; 3] = ['*', '?', '['];

pub fn glob_of(text: &str) -> Result<Glob, String> {
    let path = text.strip_suffix('/').unwrap_or(text);
    let anchored = path.strip_prefix("./").or_else(|| path.strip_prefix('/'));
    let pattern = anchored.unwrap_or(path);
    if pattern.split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err("a path with . or .. in it never matches".to_owned());
    }
    // A backslash is an escape only in a pattern that has wildcards.
    let pattern = if pattern.contains(WILDCARDS) { pattern.to_owned() } else { pattern.replace('\\', r"\\") };
    match anchored {
        Some(_) => pattern.parse(),
        None => Glob::at_any_depth(pattern.strip_prefix("**/").unwrap_or(&pattern)),
    }
}

/// The patterns that match in the folder `to` what `pattern` matches only in `from`.
pub fn renamed_patterns(pattern: &str, from: &str, to: &str, is_shared: bool) -> Vec<String> {
    let path = pattern.trim_end_matches('/');
    let mut patterns = Vec::new();
    for end in path.match_indices('/').map(|(at, _)| at).chain([path.len()]) {
        let head = &path[..end];
        let rest = pattern[end..].trim_start_matches('/');
        let is_one_folder = literal_of(head, pattern).is_some() && (is_shared || head.contains('/'));
        if rest.is_empty() && !is_one_folder {
            continue;
        }
        if names(head, pattern, from) && !names(head, pattern, to) {
            patterns.push(pattern_in(to, rest));
            if head.ends_with("**") {
                patterns.push(pattern_in(to, &format!("**/{rest}")));
            }
        }
    }
    patterns
}

/// Whether `head`, the first segments of `pattern`, matches a folder. Most need no glob, which is slow to compile.
fn names(head: &str, pattern: &str, folder: &str) -> bool {
    let folder = &*composed(folder.trim_end_matches('/'));
    let Some(literal) = literal_of(head, pattern) else {
        return glob_of(head).is_ok_and(|glob| glob.matches(folder));
    };
    let literal = &*composed(&literal);
    match literal.strip_prefix("./").or_else(|| literal.strip_prefix('/')) {
        Some(anchored) => folder == anchored,
        None => folder == literal || folder.ends_with(&format!("/{literal}")),
    }
}

/// The text that `head`, the first segments of `pattern`, stands for. `None` if it has a wildcard.
fn literal_of(head: &str, pattern: &str) -> Option<String> {
    let has_escapes = pattern.contains(WILDCARDS);
    let mut literal = String::new();
    let mut characters = head.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if has_escapes => literal.extend(characters.next()),
            _ if WILDCARDS.contains(&character) => return None,
            _ => literal.push(character),
        }
    }
    Some(literal)
}

/// The pattern for `rest` in exactly this folder.
pub fn pattern_in(folder: &str, rest: &str) -> String {
    let has_escapes = folder.contains(WILDCARDS) || rest.contains(WILDCARDS);
    let mut pattern = String::from("/");
    for character in folder.chars() {
        if has_escapes && (character == '\\' || WILDCARDS.contains(&character)) {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern + rest
}
