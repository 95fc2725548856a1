//! The pieces of Markdown that generated pages consist of. Each block ends with an empty line.

use crate::readme::anchor;

/// A description on one line. Its code spans stay, and nothing else in it is read as markup.
pub fn inline(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut escaped = String::new();
    let mut is_code = false;
    for character in line.chars() {
        if character == '`' {
            is_code = !is_code;
        } else if !is_code && "\\*<~$".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// A description as paragraphs, or nothing if it is empty.
pub fn paragraphs(text: &str) -> String {
    text.split("\n\n").map(inline).filter(|line| !line.is_empty()).map(|line| line + "\n\n").collect()
}

/// A code block, or nothing if the text is empty.
pub fn code_block(language: &str, text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    format!("```{language}\n{}\n```\n\n", text.trim_end())
}

/// A table, or nothing if it has no rows.
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut body = String::new();
    for row in rows {
        body += &format!("| {} |\n", row.map(|cell| cell.replace('|', "\\|")).join(" | "));
    }
    if body.is_empty() {
        return body;
    }
    format!("| {} |\n|{}\n{body}\n", header.join(" | "), " --- |".repeat(N))
}

/// A link to a heading. `page` is empty for one on the same page.
pub fn link(page: &str, heading: &str) -> String {
    let fragment = anchor(&format!("# {heading}")).unwrap_or_default();
    format!("[`{heading}`]({page}#{fragment})")
}
