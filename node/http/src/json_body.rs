//! JSON request bodies. Each call limits their size; their depth and number of values are limited here, before anything is allocated.

use serde::de::DeserializeOwned;

use crate::error::Failure;

/// The most arrays and objects inside each other. No call needs more than three.
const MAX_DEPTH: usize = 16;

/// The most values: the largest recipe with the most attributes has fewer than 10,000.
const MAX_VALUES: usize = 20_000;

/// The most bytes of a parser's message, which may quote the body.
const MAX_MESSAGE: usize = 400;

/// Parses a body; `example` shows in the error what it should look like.
///
/// # Errors
/// 400: it is malformed, of another shape, or beyond a limit.
pub fn parse<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Failure> {
    let (depth, values) = measure(body);
    if depth > MAX_DEPTH {
        return Err(Failure::bad_parameter(format!("the JSON is nested more than {MAX_DEPTH} levels deep")));
    }
    if values > MAX_VALUES {
        return Err(Failure::bad_parameter(format!("the JSON has more than {MAX_VALUES} values")));
    }
    serde_json::from_slice(body).map_err(|error| {
        let message = error.to_string();
        let message = &message[..message.floor_char_boundary(MAX_MESSAGE)];
        let position = format!(" at line {} column {}", error.line(), error.column());
        Failure::bad_parameter(format!("the body is not JSON like {example}: {message}"))
            .with_cause(message.trim_end_matches(&position))
    })
}

/// The depth of a document and its number of values, in which an empty array or object counts twice.
fn measure(body: &[u8]) -> (usize, usize) {
    let mut depth = 0_usize;
    let mut deepest = 0;
    let mut values = 1;
    let mut is_in_string = false;
    let mut bytes = body.iter();
    while let Some(byte) = bytes.next() {
        match (is_in_string, byte) {
            (_, b'"') => is_in_string = !is_in_string,
            (true, b'\\') => drop(bytes.next()),
            (false, b'[' | b'{') => (depth, values) = (depth + 1, values + 1),
            (false, b']' | b'}') => depth = depth.saturating_sub(1),
            (false, b',') => values += 1,
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    (deepest, values)
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use kepler_testkit::fuzz;
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_refusal_has_its_cause_in_a_field() {
        let refusal = parse::<u8>(b"256", "1").unwrap_err();
        let problem: Value = serde_json::from_str(&refusal.to_json()).unwrap();
        assert_eq!(problem["cause"], "invalid value: integer `256`, expected u8");
    }

    /// A document with its depth and number of values, as [`measure`] counts them.
    fn document(rng: &mut Rng, levels: usize) -> (Value, usize, usize) {
        let text = |rng: &mut Rng| -> String {
            (0..rng.usize(..6)).filter_map(|_| rng.choice(b"\"\\[]{},a\n")).map(|c| char::from(*c)).collect()
        };
        if levels == 0 || rng.u8(..4) == 0 {
            return (text(rng).into(), 0, 1);
        }
        let children: Vec<_> = (0..rng.usize(..4)).map(|_| document(rng, levels - 1)).collect();
        let depth = 1 + children.iter().map(|child| child.1).max().unwrap_or(0);
        let values = 1 + children.iter().map(|child| child.2).sum::<usize>().max(1);
        let children = children.into_iter().map(|child| child.0);
        let value = match rng.bool() {
            true => children.collect(),
            false => children.enumerate().map(|(n, child)| (format!("{n}{}", text(rng)), child)).collect(),
        };
        (value, depth, values)
    }

    #[test]
    fn depth_and_values_are_counted_whatever_the_strings_hold() {
        let mut examples = Vec::new();
        for seed in 0..500 {
            let (value, depth, values) = document(&mut Rng::with_seed(seed), 5);
            examples.push(value.to_string().into_bytes());
            assert_eq!(measure(value.to_string().as_bytes()), (depth, values), "seed {seed}: {value}");
        }
        fuzz::bears_anything(&examples[..20], 1 << 12, 300, |bytes| parse::<Value>(bytes, "").is_ok());
    }

    #[test]
    fn a_body_is_accepted_up_to_each_limit_and_refused_past_it() {
        let refusal =
            |body: String| parse::<Value>(body.as_bytes(), "").err().map(|failure| failure.to_json());
        let deep = |levels| "[".repeat(levels) + &"]".repeat(levels);
        let wide = |values: usize| format!("[0{}]", ",0".repeat(values - 2));
        assert_eq!((refusal(deep(MAX_DEPTH)), refusal(wide(MAX_VALUES))), (None, None));
        assert!(refusal(deep(MAX_DEPTH + 1)).is_some_and(|said| said.contains("16 levels")));
        assert!(refusal(wide(MAX_VALUES + 1)).is_some_and(|said| said.contains("20000 values")));
        let quoted = parse::<u8>(format!("\"{}\"", "ü".repeat(50_000)).as_bytes(), "1");
        assert!(quoted.is_err_and(|failure| failure.to_json().len() < 1_000));
    }
}
