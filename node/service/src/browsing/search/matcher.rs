//! Decides which files and folders match a search, ignoring case, accents and Unicode form.
//!
//! A path matches if it contains every word, and its last segment contains at least one. So `holiday` finds that folder but
//! not each file in it, and `holiday beach` finds `holiday/beach.jpg`.

use unicode_normalization::char::{canonical_combining_class, decompose_compatible};

/// The most words of a search. Each is a bit of a [`Words`].
pub const MAX_WORDS: usize = 16;

/// A set of the search's words.
type Words = u16;

/// Characters whose folded form is remembered.
const REMEMBERED: usize = 4096;

/// A search, with its position in a sorted list of paths.
#[derive(Debug)]
pub struct Matcher {
    words: Vec<String>,
    folding: TextNormalizer,
    /// The folder of the previous path.
    folder: String,
    /// For that folder and each above it, outermost first: where its path ends, and the words in that path.
    levels: Vec<(usize, Words)>,
    folded: String,
}

impl Matcher {
    /// A search for the words of `text`; `None` unless there are 1 to [`MAX_WORDS`].
    pub fn new(text: &str) -> Option<Self> {
        let mut folding = TextNormalizer::new();
        let mut folded = String::new();
        folding.fold(text, &mut folded);
        let words = folded.split(|c: char| c.is_whitespace() || c == '/').filter(|word| !word.is_empty());
        let words: Vec<String> = words.map(str::to_owned).collect();
        let is_valid = (1..=MAX_WORDS).contains(&words.len());
        is_valid.then_some(Self { words, folding, folder: String::new(), levels: Vec::new(), folded })
    }

    /// Takes the next path in order. Calls `found` with the length of each matching folder that it enters, and with the
    /// length of the whole path if that is a matching file.
    pub fn visit(&mut self, path: &str, mut found: impl FnMut(usize)) {
        while !path.starts_with(&self.folder) {
            self.levels.pop();
            self.folder.truncate(self.levels.last().map_or(0, |(end, _)| *end));
        }
        let all = Words::MAX >> (MAX_WORDS - self.words.len());
        let mut end = self.folder.len();
        for segment in path[end..].split_inclusive('/') {
            end += segment.len();
            let own = self.words_in(segment);
            let seen = own | self.levels.last().map_or(0, |(_, words)| *words);
            if own != 0 && seen == all {
                found(end);
            }
            if segment.ends_with('/') {
                self.folder.push_str(segment);
                self.levels.push((end, seen));
            }
        }
    }

    fn words_in(&mut self, segment: &str) -> Words {
        self.folding.fold(segment, &mut self.folded);
        let words = self.words.iter().enumerate();
        words.filter(|(_, word)| self.folded.contains(word.as_str())).map(|(bit, _)| 1 << bit).sum()
    }
}

/// Folds text: compatibility decomposition, without combining marks, in lower case.
#[derive(Debug)]
struct TextNormalizer {
    /// A direct-mapped cache. Unicode's tables are too slow for each character of a million names.
    known: Vec<(char, String)>,
}

impl TextNormalizer {
    fn new() -> Self {
        Self { known: vec![('\0', String::new()); REMEMBERED] }
    }

    /// Replaces `out` with the folded `text`.
    fn fold(&mut self, text: &str, out: &mut String) {
        out.clear();
        if text.is_ascii() {
            out.push_str(text);
        } else {
            for character in text.chars() {
                if character.is_ascii() { out.push(character) } else { out.push_str(self.folded(character)) }
            }
        }
        out.make_ascii_lowercase();
    }

    fn folded(&mut self, character: char) -> &str {
        let (known, folded) = &mut self.known[character as usize % REMEMBERED];
        if *known != character {
            *known = character;
            folded.clear();
            decompose_compatible(character, |part| {
                if canonical_combining_class(part) == 0 {
                    // By way of upper case, ß becomes ss and a final sigma an ordinary one.
                    let upper = part.to_lowercase().flat_map(char::to_uppercase);
                    for letter in upper.flat_map(char::to_lowercase) {
                        match without_stroke(letter) {
                            Some(plain) => folded.push_str(plain),
                            None => folded.push(letter),
                        }
                    }
                }
            });
        }
        folded
    }
}

/// How people type the Latin letters with a stroke or ligature that Unicode does not decompose.
const fn without_stroke(letter: char) -> Option<&'static str> {
    match letter {
        'æ' => Some("ae"),
        'đ' | 'ð' => Some("d"),
        'ħ' => Some("h"),
        'ł' => Some("l"),
        'ø' => Some("o"),
        'œ' => Some("oe"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search<'a>(text: &str, paths: &[&'a str]) -> Vec<&'a str> {
        let (mut matcher, mut found) = (Matcher::new(text).unwrap(), Vec::new());
        paths.iter().for_each(|path| matcher.visit(path, |end| found.push(&path[..end])));
        found
    }

    #[test]
    fn case_accents_and_unicode_form_are_ignored() {
        for spellings in [
            &["Café", "CAFE\u{301}", "cafe"][..],
            &["Straße", "STRASSE", "STRAẞE"],
            &["Łódź Søren", "ŁÓDŹ SØREN", "lodz soren"],
            &["Œuvre Đakovo Æbelø", "oeuvre dakovo aebelo"],
            &["ΟΔΟΣ", "οδός"],
            &["İzmir", "izmir", "IZMIR"],
            &["한글", "\u{1112}\u{1161}\u{11ab}\u{1100}\u{1173}\u{11af}"],
            &["ガイド", "カ\u{3099}イト\u{3099}", "ｶﾞｲﾄﾞ"],
            &["ﬁle", "ＦＩＬＥ"],
            &["Ёлка", "елка"],
        ] {
            for text in spellings {
                assert_eq!(search(text, spellings), spellings, "{text}");
                assert_eq!(search(text, &["other", "другой"]), [""; 0], "{text}");
            }
        }
    }

    #[test]
    fn every_word_is_in_the_path_and_one_in_the_last_segment() {
        let paths = ["beach", "trip/", "trip/a/beach.jpg", "trip/a/hill.jpg", "trip/trip.txt", "x/trip/y"];
        assert_eq!(search("trip", &paths), ["trip/", "trip/trip.txt", "x/trip/"]);
        assert_eq!(search(" beach  trip", &paths), ["trip/a/beach.jpg"]);
        assert_eq!(search("trip/a/hill", &paths), ["trip/a/hill.jpg"]);
    }

    #[test]
    fn a_search_has_one_to_sixteen_words() {
        assert!(Matcher::new(" / \u{301}").is_none() && Matcher::new(&"a ".repeat(MAX_WORDS + 1)).is_none());
        assert_eq!(search(&"a ".repeat(MAX_WORDS), &["a", "b"]), ["a"]);
    }
}
