//! Logging to standard error. `RUST_LOG` sets the levels.
//!
//! Logging never blocks the program. If nothing reads the output, new lines are dropped once the buffer is full.

use std::io::{self, IsTerminal as _};

use clap::ValueEnum;
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::terminal::{Terminal, Wrapped};
use super::text::{PlainLines, plain};

/// Format of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Pretty,
    /// One JSON object per line, with `timestamp`, `level`, `target`, `message`, the event's fields, and `span`.
    Json,
}

/// The capacity of the log buffer, which amounts to a few megabytes.
const MAX_BUFFERED_LINES: usize = 10_000;

/// Keeps the log writer alive. Dropping it flushes the buffered lines.
#[derive(Debug)]
#[must_use = "dropping this guard stops the log"]
pub struct Log(#[allow(dead_code, reason = "kept only for its Drop implementation")] WorkerGuard);

/// The filter used without `RUST_LOG`. kube's request log is disabled, because it reports every error response without
/// naming the object, and the caller logs the error anyway.
const DEFAULT_FILTER: &str = "warn,stellar_k8s=info,kube_client::client::builder=off";

/// Installs the global logger.
pub fn start(format: LogFormat) -> Log {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    let builder = NonBlockingBuilder::default().buffered_lines_limit(MAX_BUFFERED_LINES);
    let (writer, guard) = builder.lossy(true).finish(io::stderr());

    // Neither of tracing's formats escapes every terminal control character. `PlainLines` does, and also redacts seeds.
    let coloured = io::stderr().is_terminal() && format == LogFormat::Pretty;
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(coloured)
        .with_writer(move || PlainLines {
            inner: writer.clone(),
            coloured,
        });

    // Fails only if a logger is already set, as in tests; that logger stays.
    let _ = match format {
        LogFormat::Pretty => log.try_init(),
        LogFormat::Json => log.json().flatten_event(true).with_span_list(false).try_init(),
    };
    Log(guard)
}

/// Installs the logger for a command that a user runs. On a terminal, its warnings are plain sentences unless `RUST_LOG`
/// asks for a log.
pub(crate) fn start_for_command() -> Option<Log> {
    if Terminal::detect(&io::stderr()).is_none() || std::env::var_os(EnvFilter::DEFAULT_ENV).is_some() {
        return Some(start(LogFormat::Pretty));
    }

    let _ = tracing_subscriber::fmt()
        .with_env_filter("stellar_k8s=warn")
        .with_ansi(false)
        .with_writer(|| Wrapped::new(io::stderr()))
        .event_format(Sentence)
        .try_init();
    None
}

/// Formats an event as `warning: …` or `error: …`.
struct Sentence;

impl<S, N> FormatEvent<S, N> for Sentence
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let mut message = String::new();
        context.format_fields(Writer::new(&mut message), event)?;

        let label = if *event.metadata().level() == Level::ERROR {
            "error"
        } else {
            "warning"
        };
        writeln!(writer, "{label}: {}", plain(&message))
    }
}
