//! Formats an error with its causes on one line, for a condition, an Event or a readiness message.

use std::error::Error;

use super::text::plain;

/// Joins the messages of an error and its sources with `: `, and escapes the result with [`plain`].
pub fn on_one_line(error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let messages: Vec<String> = causes.map(ToString::to_string).collect();
    plain(&messages.join(": "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("nothing was built")]
    struct Outer(#[source] std::num::ParseIntError);

    #[test]
    fn on_one_line_appends_the_cause() {
        let error = Outer("x".parse::<u8>().unwrap_err());
        assert_eq!(on_one_line(&error), "nothing was built: invalid digit found in string");
    }

    #[test]
    fn on_one_line_escapes_control_characters() {
        #[derive(Debug, thiserror::Error)]
        #[error("a\u{1b}[2J\nb")]
        struct ClearsScreen;

        assert_eq!(on_one_line(&ClearsScreen), r"a\u{1b}[2J\nb");
    }
}
