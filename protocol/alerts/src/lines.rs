//! Keeps a text on one line of limited length.

/// Paths and errors in a text must not start lines of their own.
pub fn one_line(text: &str, most: usize) -> String {
    shortened(text.replace(char::is_control, " "), most)
}

pub fn shortened(mut text: String, most: usize) -> String {
    if text.len() > most {
        text.truncate(text.floor_char_boundary(most - '…'.len_utf8()));
        text.push('…');
    }
    text
}
