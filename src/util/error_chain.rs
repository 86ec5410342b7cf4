//! Formats an error with its causes on one line, for a condition, an Event or a readiness message.

use std::error::Error;

use super::text::plain;

/// Joins the messages of an error and its sources with `: `, and escapes the result with [`plain`].
///
/// Some libraries repeat an error's source in its message. Such a source appears only once.
pub fn on_one_line(error: &dyn Error) -> String {
    let mut line = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
        let message = cause.to_string();
        if !is_wrapper(cause) && !line.ends_with(&message) {
            line = format!("{line}: {message}");
        }
    }
    plain(&line)
}

/// Returns `true` for the errors of the Kubernetes client that say nothing but the name of the layer that failed.
fn is_wrapper(error: &(dyn Error + 'static)) -> bool {
    let boxed = error.downcast_ref::<Box<kube::Error>>().map(Box::as_ref);
    matches!(boxed.or(error.downcast_ref()), Some(kube::Error::Service(_)))
        || error.is::<hyper_util::client::legacy::Error>()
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
    fn on_one_line_names_each_cause_once() {
        let reset = || std::io::Error::other("connection reset");

        for error in [kube::Error::Service(reset().into()), kube::Error::ReadEvents(reset())] {
            let line = on_one_line(&crate::kubernetes::api::ApiError::from(error));

            assert_eq!(line.matches("connection reset").count(), 1, "{line}");
            assert!(!line.contains("ServiceError"), "{line}");
        }
    }

    #[test]
    fn on_one_line_escapes_control_characters() {
        #[derive(Debug, thiserror::Error)]
        #[error("a\u{1b}[2J\nb")]
        struct ClearsScreen;

        assert_eq!(on_one_line(&ClearsScreen), r"a\u{1b}[2J\nb");
    }
}
