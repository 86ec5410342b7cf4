//! Uses valgrind to count the instructions and allocations of admission reviews and of discovery cycles. A review is
//! counted from request bytes to response bytes, and its allocated bytes are counted too. Three cycles are counted: the
//! first, one without changes, and one after a change.
//!
//! A count does not depend on the load of the machine, so it can have a budget: `benches/budget` has the recorded
//! counts, and more than 10 % above fails. Each path runs before it is counted, which excludes all that happens once.
//! The most expensive reviews (`bodies/worst.rs`) and the cycle are counted at two sizes, which limits their growth;
//! the larger one has the budget.
//! `make instructions` checks the counts, and `cargo bench --profile count --bench instructions -- write` records them.

#![allow(clippy::unwrap_used, missing_docs)]
#![allow(clippy::disallowed_methods, reason = "a benchmark can call only the public adapters")]

mod bodies;
mod callgrind;
mod goals;
mod groups;

use std::collections::BTreeMap;
use std::hint::black_box;
use std::process::ExitCode;
use std::sync::Arc;
use std::{env, fs};

use anyhow::{Context as _, ensure};
use bodies::worst::{self, WORST};
use callgrind::{Cost, allocated_bytes, mark, parts, whole};
use goals::{Goal, Row, grouped};
use stellar_k8s::admission::context::NoContext;
use stellar_k8s::admission::reviewer::Rules;
use stellar_k8s::controller::discovery::decide::make_plan;
use stellar_k8s::webhook::reviewer::{Answer, Reviewer as _};

const BUDGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/budget");
/// Reviews that are counted together.
const RUNS: u64 = 40;
/// The tolerance above a budget. Counts differ with the compiler and the C library, and by up to 6 % with changes
/// elsewhere: they decide which functions are compiled together.
const TOLERANCE: f64 = 0.10;

/// The sizes of the groups whose cycles are compared. The larger one has a budget.
const FEW: u64 = 100;
const MANY: u64 = 1000;
/// The maximum growth in cost for ten times the size.
const MAX_GROWTH_TENFOLD: f64 = 12.0;
/// The maximum growth in cost for twice the size: n log n plus a tolerance.
const MAX_GROWTH_TWOFOLD: f64 = 2.3;

/// One path through the rules.
struct Path {
    name: &'static str,
    body: fn() -> Vec<u8>,
    review: fn(&Rules, &[u8]) -> Answer,
    /// The goal for one review, independent of the budget.
    goal: Option<u64>,
}

const PATHS: [Path; 5] = [
    Path {
        name: "mutate-set-4k",
        body: bodies::set_4k,
        review: |rules, body| rules.mutate(body),
        goal: Some(130_000),
    },
    Path {
        name: "mutate-set-40k",
        body: bodies::set_40k,
        review: |rules, body| rules.mutate(body),
        goal: None,
    },
    Path {
        name: "validate-set-4k",
        body: bodies::set_4k,
        review: |rules, body| rules.validate(body),
        goal: None,
    },
    Path {
        name: "mutate-node",
        body: || bodies::captured("node-create"),
        review: |rules, body| rules.mutate(body),
        goal: None,
    },
    Path {
        name: "validate-node",
        body: || bodies::captured("node-create"),
        review: |rules, body| rules.validate(body),
        goal: None,
    },
];

fn main() -> ExitCode {
    // cargo adds --bench.
    let arguments: Vec<String> = env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match arguments[..] {
        [] => check(),
        ["write"] => write(),
        // The program starts itself under valgrind with these arguments.
        ["reviews", name, rounds] => run_reviews(name, rounds),
        ["worst", name, size] => run_worst(name, size),
        ["cycles", size] => run_cycles(size),
        _ => Err(anyhow::anyhow!("usage: instructions [write]")),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("instructions: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the reviews that are counted. Like the other `run_` functions, this runs under valgrind.
fn run_reviews(name: &str, rounds: &str) -> anyhow::Result<()> {
    let path = PATHS.iter().find(|path| path.name == name).context("no such path")?;
    let rules = Rules::new(Arc::new(NoContext));
    let body = (path.body)();
    for _ in 0..rounds.parse()? {
        mark();
        for _ in 0..RUNS {
            let response = (path.review)(&rules, black_box(&body));
            ensure!(response.facts.allowed == Some(true), "{name} is not allowed");
            black_box(response);
        }
    }
    mark();
    Ok(())
}

/// The counted code for one of the most expensive reviews: making and answering a review of this size.
fn run_worst(name: &str, size: &str) -> anyhow::Result<()> {
    let worst = WORST
        .iter()
        .find(|worst| worst.name == name)
        .context("no such review")?;
    let body = worst::review(&(worst.node)(size.parse()?));
    let response = Rules::new(Arc::new(NoContext)).validate(black_box(&body));
    ensure!(response.status == 200, "{name} is not answered as a review");
    println!("{} {}", body.len(), response.body.len());
    Ok(())
}

/// Runs the three counted cycles: objects → snapshot → plan. Building the objects has already warmed up both steps.
fn run_cycles(size: &str) -> anyhow::Result<()> {
    let mut objects = groups::objects(size.parse()?);
    let options = groups::options();
    for changed in [false, false, true] {
        if changed {
            groups::move_one(&mut objects);
        }
        mark();
        let observed = black_box(objects.observe(groups::now()));
        mark();
        let plan = black_box(make_plan(&observed, &options));
        ensure!(
            [plan.lists.len(), plan.records.len()] == [usize::from(changed); 2],
            "only a change writes a peer list and a membership annotation, one of each"
        );
        // The C library sorts freed memory at the next large allocation. That work belongs to the part that freed it.
        drop((plan, observed));
        black_box(Vec::<u8>::with_capacity(1 << 16));
    }
    mark();
    Ok(())
}

/// The parts of the three cycles. Nothing changes before the second cycle, and one address changes before the third.
const CYCLES: [&str; 6] = [
    "observe",
    "plan",
    "observe-again",
    "plan-again",
    "observe-change",
    "plan-change",
];

/// The cost of each part.
fn cycles(size: u64) -> anyhow::Result<[Cost; 6]> {
    let parts = parts(&["cycles", &size.to_string()])?;
    parts.try_into().ok().context("three cycles have six parts")
}

/// The counts of one review by their names.
fn review(path: &Path) -> anyhow::Result<[(String, u64); 3]> {
    // The first of two rounds is a warm-up. Bytes are known only per process, so they are the difference of two runs.
    let rounds = parts(&["reviews", path.name, "2"])?;
    let cost = rounds.last().context("no reviews were counted")?;
    let [once, twice] = ["1", "2"].map(|rounds| allocated_bytes(&["reviews", path.name, rounds]));
    let bytes = (twice? - once?) / RUNS;
    let [instructions, allocations] = [cost.instructions, cost.allocations].map(|count| count / RUNS);
    let named = |what: &str, count: u64| (format!("{} {what}", path.name), count);
    Ok([
        named("instructions", instructions),
        named("allocations", allocations),
        named("bytes", bytes),
    ])
}

/// All counts that have a budget.
fn counts(cycles: &[Cost; 6], worst: &[WorstCost]) -> anyhow::Result<Vec<(String, u64)>> {
    let mut counts = Vec::new();
    for path in &PATHS {
        counts.extend(review(path)?);
    }
    for (name, cost) in CYCLES.iter().zip(cycles) {
        counts.push((format!("{name}-{MANY} instructions"), cost.instructions));
        counts.push((format!("{name}-{MANY} allocations"), cost.allocations));
    }
    counts.extend(
        worst
            .iter()
            .map(|cost| (format!("{} instructions", cost.name), cost.twice)),
    );
    Ok(counts)
}

fn check() -> anyhow::Result<()> {
    let budgets = budgets()?;
    let few = cycles(FEW)?;
    let many = cycles(MANY)?;
    let worst = worst_costs()?;
    let counts = counts(&many, &worst)?;

    let mut over_budget = Vec::new();
    println!("{:32} {:>10} {:>10} {:>8}", "count", "now", "budget", "change");
    for (name, count) in &counts {
        let budget = *budgets
            .get(name)
            .with_context(|| format!("no budget for {name}: run it with `-- write`"))?;
        let change = *count as f64 / budget as f64 - 1.0;
        if change > TOLERANCE {
            over_budget.push(name.as_str());
        }
        println!("{name:32} {count:>10} {budget:>10} {:>+7.1}%", change * 100.0);
    }

    let goals = PATHS.iter().filter_map(|path| {
        let name = format!("{} instructions", path.name);
        let (_, count) = counts.iter().find(|(counted, _)| *counted == name)?;
        let goal = path.goal?;
        Some(Row {
            what: format!("instructions of one review, {}", path.name),
            measured: grouped(*count as f64),
            compared: grouped(goal as f64),
            ratio: *count as f64 / goal as f64,
            goal: Goal::AtMost(1.0),
        })
    });

    // In the order of `CYCLES`.
    let what = [
        "the first snapshot",
        "the first decision",
        "a snapshot without changes",
        "a decision without changes",
        "a snapshot after one change",
        "a decision after one change",
    ];
    let mut growth: Vec<Row> = what
        .into_iter()
        .zip(few.into_iter().zip(many))
        .map(|(what, (few, many))| {
            let what = format!("{MANY} validators cost more than {FEW}, {what}");
            growth(what, few.instructions, many.instructions, MAX_GROWTH_TENFOLD)
        })
        .collect();
    growth.extend(worst.iter().map(WorstCost::growth));

    let missed = growth.iter().filter(|row| !row.is_met());
    let missed: Vec<String> = missed.map(|row| row.what.clone()).collect();
    let rows: Vec<Row> = goals.chain(growth).collect();
    goals::show(&rows)?;
    ensure!(missed.is_empty(), "too much growth: {}", missed.join("; "));
    ensure!(
        over_budget.is_empty(),
        "more than {:.0} % beyond the budget: {}. Make it cheaper, or explain it in the commit and record it with \
         `cargo bench --profile count --bench instructions -- write`",
        TOLERANCE * 100.0,
        over_budget.join(", ")
    );
    Ok(())
}

/// The goal for the growth from a smaller to a larger size.
fn growth(what: String, small: u64, large: u64, max_ratio: f64) -> Row {
    Row {
        what,
        measured: grouped(large as f64),
        compared: grouped(small as f64),
        ratio: large as f64 / small as f64,
        goal: Goal::AtMost(max_ratio),
    }
}

/// The instructions of one of the most expensive reviews, at its size and at twice that.
struct WorstCost {
    name: &'static str,
    once: u64,
    twice: u64,
}

impl WorstCost {
    fn growth(&self) -> Row {
        let what = format!("twice the size costs more, {}", self.name);
        growth(what, self.once, self.twice, MAX_GROWTH_TWOFOLD)
    }
}

fn worst_costs() -> anyhow::Result<Vec<WorstCost>> {
    let costs = WORST.iter().map(|worst| {
        let count = |times: usize| whole(&["worst", worst.name, &(times * worst.size).to_string()]);
        Ok(WorstCost {
            name: worst.name,
            once: count(1)?,
            twice: count(2)?,
        })
    });
    costs.collect()
}

fn write() -> anyhow::Result<()> {
    let mut text = "# Counted by benches/instructions.rs.\n".to_owned();
    for (name, count) in counts(&cycles(MANY)?, &worst_costs()?)? {
        text += &format!("{name} {count}\n");
    }
    print!("{text}");
    fs::write(BUDGET, text).context(BUDGET)
}

fn budgets() -> anyhow::Result<BTreeMap<String, u64>> {
    let text = fs::read_to_string(BUDGET).context(BUDGET)?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| {
            let (name, number) = line.rsplit_once(' ').with_context(|| format!("{BUDGET}: {line:?}"))?;
            Ok((name.to_owned(), number.parse()?))
        })
        .collect()
}
