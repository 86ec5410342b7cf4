//! Serves metrics in the text format that the scraper accepts.
//!
//! prometheus-client writes only OpenMetrics, so this module converts its output to the older Prometheus format.

/// Media type of OpenMetrics (OpenMetrics 1.0, "Content Negotiation").
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Media type of the older text (Prometheus docs, "Exposition formats").
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0, which Prometheus asks for.
    OpenMetrics,
    /// Prometheus text format 0.0.4, for clients without an Accept header, such as curl.
    Prometheus,
}

impl Format {
    /// Picks the format by the `Accept` header.
    pub fn accepted(header: &str) -> Self {
        if header.contains("application/openmetrics-text") {
            Self::OpenMetrics
        } else {
            Self::Prometheus
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => OPEN_METRICS,
            Self::Prometheus => PROMETHEUS,
        }
    }

    /// Converts OpenMetrics to this format.
    pub fn of(self, open_metrics: String) -> String {
        match self {
            Self::OpenMetrics => open_metrics,
            Self::Prometheus => to_prometheus_text(&open_metrics),
        }
    }
}

/// Converts OpenMetrics to the Prometheus text format. Samples stay the same, but the `#` lines differ:
///
/// - `HELP` and `TYPE` use the name of the samples, so `# TYPE calls counter` becomes `# TYPE calls_total counter`.
/// - The type `info` does not exist, and becomes `gauge`.
/// - `UNIT` and `EOF` lines do not exist, and are dropped.
fn to_prometheus_text(open_metrics: &str) -> String {
    let suffixes: Vec<(&str, &str)> = open_metrics
        .lines()
        .filter_map(|line| {
            let (name, kind) = line.strip_prefix("# TYPE ")?.split_once(' ')?;
            match kind {
                "counter" => Some((name, "_total")),
                "info" => Some((name, "_info")),
                _ => None,
            }
        })
        .collect();

    let mut text = String::with_capacity(open_metrics.len());
    for line in open_metrics.lines() {
        // A metadata line has the form `# KEYWORD name rest`.
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next(), words.next()) {
            (Some("#"), Some(keyword @ ("HELP" | "TYPE")), Some(name), Some(rest)) => {
                let suffix = suffixes.iter().find(|(family, _)| *family == name);
                let suffix = suffix.map_or("", |(_, suffix)| suffix);
                let rest = if (keyword, rest) == ("TYPE", "info") {
                    "gauge"
                } else {
                    rest
                };
                text.extend(["# ", keyword, " ", name, suffix, " ", rest, "\n"]);
            }
            (Some("#"), ..) => {}
            _ => text.extend([line, "\n"]),
        }
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_header_selects_the_format() {
        for (accept, format) in [
            ("", Format::Prometheus),
            ("*/*", Format::Prometheus),
            ("text/plain;version=0.0.4", Format::Prometheus),
            (
                "application/openmetrics-text;version=1.0.0;q=0.6,text/plain;version=0.0.4;q=0.3",
                Format::OpenMetrics,
            ),
        ] {
            assert_eq!(Format::accepted(accept), format, "{accept}");
        }
    }

    #[test]
    fn open_metrics_text_converts_to_prometheus_format() {
        let open_metrics = "\
# HELP calls Calls, in all.
# TYPE calls counter
calls_total{verb=\"get\"} 3
# HELP build The version.
# TYPE build info
build_info{version=\"1\"} 1
# HELP took_seconds Time.
# TYPE took_seconds gauge
# UNIT took_seconds seconds
took_seconds 0.5
# EOF
";
        let prometheus = "\
# HELP calls_total Calls, in all.
# TYPE calls_total counter
calls_total{verb=\"get\"} 3
# HELP build_info The version.
# TYPE build_info gauge
build_info{version=\"1\"} 1
# HELP took_seconds Time.
# TYPE took_seconds gauge
took_seconds 0.5
";

        assert_eq!(Format::Prometheus.of(open_metrics.to_owned()), prometheus);
        assert_eq!(Format::OpenMetrics.of(open_metrics.to_owned()), open_metrics);
    }
}
