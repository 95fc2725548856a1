//! Hides the secrets of a URL in a server's response.
//!
//! Errors are logged and shown, but a URL is secret apart from its server, and servers echo it: whole or in part, decoded or
//! encoded once more. So the URL is split into its words, and a word of the body that resembles one of them is hidden.

use percent_encoding::percent_decode_str;
use reqwest::Url;

const HIDDEN: &str = "***";

/// Words that all URLs of a service have. Its errors use them too.
const PUBLIC_WORDS: [&str; 8] = ["api", "message", "ok", "ping", "push", "services", "up", "webhooks"];

/// A secret word of this length is also hidden inside a longer word, as in `%2Fabc`.
const MIN_CONTAINED: usize = 3;

/// A word of this length is hidden if it is part of a secret word, which the server may have shortened.
const MIN_PART: usize = 5;

/// `text` without the secrets of `url`.
pub(super) fn hide(text: &str, url: &Url) -> String {
    let secrets = secret_words(url);
    let mut hidden = String::new();
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        hidden.push_str(if is_secret(word, &secrets) { HIDDEN } else { word });
        hidden.push_str(&piece[word.len()..]);
    }
    hidden
}

/// The words of the credentials, the path and the parameters' values, as they are sent and decoded, in lower case.
fn secret_words(url: &Url) -> Vec<String> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let password = url.password().unwrap_or_default();
    let parameters = url.query().unwrap_or_default().split('&');
    let values = parameters.map(|parameter| match parameter.split_once('=') {
        Some((_, value)) if !value.trim_matches('=').is_empty() => value,
        // A bare token, which may end in the padding of Base64, or a parameter without a value.
        _ => parameter,
    });
    let parts = [url.username(), password, url.path()].into_iter().chain(values);
    let mut texts: Vec<String> = parts.flat_map(|part| [part.to_owned(), decode(part)]).collect();
    if !url.username().is_empty() || !password.is_empty() {
        // The value of the `Authorization` header.
        texts.push(base64_simd::STANDARD.encode_to_string(decode(&format!("{}:{password}", url.username()))));
    }
    let words = texts.iter().flat_map(|text| text.split(is_separator)).map(str::to_lowercase);
    words.filter(|word| !word.is_empty() && !PUBLIC_WORDS.contains(&word.as_str())).collect()
}

fn is_secret(word: &str, secrets: &[String]) -> bool {
    let word = word.to_lowercase();
    secrets.iter().any(|secret| {
        *secret == word
            || (secret.len() >= MIN_CONTAINED && word.contains(secret))
            || (word.len() >= MIN_PART && secret.contains(&word))
    })
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_echo_of_the_url_is_hidden_in_any_encoding() {
        let url = "https://zed:pa%24word@a.test/api/push/Tok3nTok3n/abc?auth=k%C3%A4se&bare==&status=up";
        let url = Url::parse(url).unwrap();
        for (body, expected) in [
            ("Cannot POST /api/push/Tok3nTok3n/abc", "Cannot POST /api/push/***/***"),
            (r#"{"path":"\/tok3ntok3n\/abc"}"#, r#"{"path":"\/***\/***"}"#),
            ("next=%2FTok3nTok3n%2Fabc", "next=%***%***"),
            ("unknown token Tok3nT...", "unknown token ***..."),
            ("auth=käse or k%C3%A4se, bare==", "auth=*** or ***%***%***, ***=="),
            ("user zed, password pa$word", "user ***, *** ***$***"),
            ("Basic emVkOnBhJHdvcmQ=", "Basic ***="),
            ("the status is up", "the status is up"),
        ] {
            assert_eq!(hide(body, &url), expected);
        }
    }
}
