//! Prints the results of the load benchmark: a table of figures, and the webhook's goals relative to other servers.
//!
//! `Ours` is the webhook. `Echo` only returns the request, so it shows the cost of TLS and HTTP. `Plain` (Rust with
//! kube's types) and `Go` (controller-runtime) make the same mutation as the webhook, written in the usual way.

use std::fmt::Write as _;
use std::fs;

use crate::contest::{Contest, Figures, Outcome, Rounds};
use crate::goals::{self, Goal, Row, grouped};
use crate::oha::{Measurements, STEADY_RATE};
use crate::servers::Kind;

/// The environment variable with which `make bench` names the table's output file.
const TABLE: &str = "BENCH_LOAD";

/// The median of all rounds.
fn median(rounds: &Rounds, figure: impl Fn(&Measurements) -> f64) -> f64 {
    let mut figures: Vec<f64> = rounds.iter().map(figure).collect();
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or_default()
}

/// Requests per second of a fully used core, computed from the CPU time: the client cannot keep every server busy.
fn per_core(rounds: &Rounds) -> f64 {
    1e6 / median(rounds, Measurements::cpu_each)
}

/// Prints the table and the goals. A missed goal is marked, but is not an error.
pub(crate) fn show(outcome: &Outcome) -> anyhow::Result<()> {
    let table = table(outcome);
    println!("\n{table}");
    if let Some(path) = std::env::var_os(TABLE) {
        fs::write(path, &table)?;
    }
    let figures_of = |kind: Kind| {
        outcome
            .figures
            .iter()
            .find(|figures| figures.kind == kind)
            .expect("every server was measured")
    };
    goals::show(&goal_rows(figures_of))
}

fn goal_rows<'a>(figures_of: impl Fn(Kind) -> &'a Figures) -> Vec<Row> {
    let ours = figures_of(Kind::Ours);
    let throughput_goal = |kind: Kind, bound: f64| {
        let (measured, compared) = (per_core(&ours.full_speed), per_core(&figures_of(kind).full_speed));
        Row {
            what: "reviews of 4 KB a second and core".to_owned(),
            measured: grouped(measured),
            compared: format!("{}: {}", kind.title(), grouped(compared)),
            ratio: measured / compared,
            goal: Goal::AtLeast(bound),
        }
    };
    let p99_goal = |what: &str, rounds: fn(&Figures) -> &Rounds| {
        let p99 = |kind: Kind| median(rounds(figures_of(kind)), |round| round.p99);
        let (measured, compared) = (p99(Kind::Ours), p99(Kind::Go));
        Row {
            what: format!("p99 {what}"),
            measured: format!("{measured:.2} ms"),
            compared: format!("{}: {compared:.2} ms", Kind::Go.title()),
            ratio: measured / compared,
            goal: Goal::Below(1.0),
        }
    };
    let echo = figures_of(Kind::Echo);
    let (measured, compared) = (per_core(&ours.connections), per_core(&echo.connections));
    // Each bound is a ratio to the other server: the operator must reach 0.6 times the speed of the echo, and so on.
    vec![
        throughput_goal(Kind::Echo, 0.6),
        throughput_goal(Kind::Plain, 2.5),
        throughput_goal(Kind::Go, 10.0),
        p99_goal("at full speed", |figures| &figures.full_speed),
        p99_goal(&format!("at {STEADY_RATE} reviews a second"), |figures| &figures.steady),
        Row {
            what: "new TLS connections a second and core".to_owned(),
            measured: grouped(measured),
            compared: format!("{}: {}", Kind::Echo.title(), grouped(compared)),
            ratio: measured / compared,
            goal: Goal::AtLeast(0.9),
        },
    ]
}

/// Returns a Markdown table with a column for each server and a row for each figure.
fn table(outcome: &Outcome) -> String {
    let Outcome {
        contest: Contest { seconds, rounds },
        body,
        figures,
    } = outcome;
    let mut text = format!(
        "A mutate review of {} bytes, 8 connections, {rounds} rounds of {seconds} s, the median of each figure.\n\n|",
        grouped(*body as f64)
    );
    for figures in figures {
        let _ = write!(text, " | {}", figures.kind.title());
    }
    text += " |\n|---";
    text += &"|---".repeat(figures.len());
    text += "|\n";
    type Figure<'a> = (&'a str, &'a dyn Fn(&Figures) -> String);
    let milliseconds = |rounds: &Rounds| {
        let [p50, p99] = [median(rounds, |round| round.p50), median(rounds, |round| round.p99)];
        format!("{p50:.2} / {p99:.2}")
    };
    let percent = |rounds: &Rounds| format!("{:.0} %", median(rounds, Measurements::share) * 100.0);
    let steady = format!("p50 / p99 at {STEADY_RATE} a second, ms");
    let lines: [Figure<'_>; 11] = [
        ("CPU of the server for one request, µs", &|figures| {
            format!("{:.1}", median(&figures.full_speed, Measurements::cpu_each))
        }),
        ("requests a second and core, from that", &|figures| {
            grouped(per_core(&figures.full_speed))
        }),
        ("requests a second, seen by the client", &|figures| {
            grouped(median(&figures.full_speed, Measurements::rate))
        }),
        ("share of its core that the server used meanwhile", &|figures| {
            percent(&figures.full_speed)
        }),
        ("sleeps of the server in 100 requests", &|figures| {
            let sleeps = median(&figures.full_speed, |round| round.sleeps * 100.0 / round.requests);
            format!("{sleeps:.1}")
        }),
        ("p50 / p99 at full speed, ms", &|figures| {
            milliseconds(&figures.full_speed)
        }),
        (&steady, &|figures| milliseconds(&figures.steady)),
        ("CPU of the server for a new connection, µs", &|figures| {
            format!("{:.0}", median(&figures.connections, Measurements::cpu_each))
        }),
        ("new connections a second, seen by the client", &|figures| {
            grouped(median(&figures.connections, Measurements::rate))
        }),
        (
            "share of its core that the server used for new connections",
            &|figures| percent(&figures.connections),
        ),
        ("resident memory afterwards, MiB", &|figures| {
            format!("{:.1}", figures.resident)
        }),
    ];
    for (what, figure) in lines {
        let _ = write!(text, "| {what}");
        for figures in figures {
            let _ = write!(text, " | {}", figure(figures));
        }
        text += " |\n";
    }
    text
}
