//! Reads YAML as Kubernetes' tools do, where they differ from the parser.

use serde::de::DeserializeOwned;
use serde_saphyr::granit_parser::{ScalarStyle, Scanner, StrInput, TokenType};
use serde_saphyr::{Error, Options};

/// Parses all documents of a text.
///
/// A hash such as `12345e678` looks like a number that is too large for a float. kubectl reads it as a string, and
/// kustomize therefore prints it without quotes. The parser can only refuse it, so it gets its quotes back.
pub fn from_documents<T: DeserializeOwned>(text: &str, options: Options) -> Result<Vec<T>, Error> {
    match serde_saphyr::from_multiple_with_options(text, options.clone()) {
        Err(error) if matches!(error.original_error(), Error::NonFiniteFloat { .. }) => {
            serde_saphyr::from_multiple_with_options(&quote_overflowing_numbers(text), options)
        }
        result => result,
    }
}

fn quote_overflowing_numbers(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len());
    let mut copied = 0;

    for token in Scanner::new(StrInput::new(text)).map_while(Result::ok) {
        if let (span, TokenType::Scalar { style, value, .. }) = token.into_parts()
            && matches!(style, ScalarStyle::Plain { .. })
            && overflows(&value)
            && let Some(range) = span.byte_range()
        {
            quoted.extend([&text[copied..range.start], "'", &value, "'"]);
            copied = range.end;
        }
    }

    quoted + &text[copied..]
}

fn overflows(scalar: &str) -> bool {
    // Rust also parses the word `inf`.
    scalar.ends_with(|last: char| last.is_ascii_digit()) && scalar.replace('_', "").parse().is_ok_and(f64::is_infinite)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The expected values are those of `kubectl patch --local` 1.34.
    #[test]
    fn number_that_overflows_a_float_is_a_string() {
        #[rustfmt::skip]
        let cases = [
            ("a: 391229e41397", json!([{ "a": "391229e41397" }])),
            ("[-1e999, +1E999, 1.5e999, 1_0e999, 1e3]", json!([["-1e999", "+1E999", "1.5e999", "1_0e999", 1000.0]])),
            ("\u{feff}é: &a 1e999 # 1e999\r\nb: *a\r\n", json!([{ "é": "1e999", "b": "1e999" }])),
            ("a: 1e999\n---\nb: |\n  c: 1e999\nd: x 1e999", json!([{ "a": "1e999" }, { "b": "c: 1e999\n", "d": "x 1e999" }])),
        ];

        for (text, expected) in cases {
            let documents: Vec<Value> = from_documents(text, Options::default()).unwrap();

            assert_eq!(json!(documents), expected, "{text}");
        }
    }

    #[test]
    fn infinity_and_syntax_errors_are_still_refused() {
        for text in ["a: .inf", "a: .nan", "a: 1e999\nb: [", "a: 1e999\nb: -.inf"] {
            assert!(from_documents::<Value>(text, Options::default()).is_err(), "{text}");
        }
    }
}
