//! Stores the figures of every measured size in a file.
//!
//! A new measurement of a size replaces its line, so that sizes can be measured separately; each line has its date.

use std::fs;
use std::path::{Path, PathBuf};

use stellar_k8s::util::clock;

/// The variable with the directory for the figures; without it they are only printed.
const DIRECTORY_VARIABLE: &str = "SCALE_RESULTS";
const FILE: &str = "scale.csv";
const HEADER: &str = "validators,groups,date,changes,p50_ms,p99_ms,idle_calls_per_minute,idle_cpu_seconds_per_minute,memory_at_rest_mib,memory_most_mib,cpu_seconds_per_1000_changes,seconds_until_listed,cpu_seconds_until_rest,standby_memory_mib";

/// The figures of one size.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Figures {
    pub(crate) validators: usize,
    /// The groups that these validators form.
    pub(crate) groups: usize,
    pub(crate) changes: usize,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) idle_calls: usize,
    pub(crate) idle_cpu_seconds: f64,
    pub(crate) idle_memory_mib: u32,
    pub(crate) peak_memory_mib: u32,
    pub(crate) cpu_seconds_per_1000_changes: f64,
    /// From the first create until all are in a list.
    pub(crate) seconds_until_listed: f64,
    pub(crate) cpu_seconds_until_rest: f64,
    /// The resident memory of a second replica.
    pub(crate) standby_memory_mib: u32,
}

impl Figures {
    /// Adds the figures to the file.
    pub(crate) fn record(&self) {
        let Some(directory) = std::env::var_os(DIRECTORY_VARIABLE).map(PathBuf::from) else {
            return;
        };
        let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
        let today = clock::now().strftime("%F").to_string();
        let lines = with_line(&text, self, &today);
        write(&directory, FILE, &format!("{HEADER}\n{}\n", lines.join("\n")));
        println!("written: {FILE} in {}", directory.display());
    }

    /// The size: the groups, and the validators in all of them.
    fn size(&self) -> (usize, usize) {
        (self.groups, self.validators)
    }

    fn to_line(&self, date: &str) -> String {
        let Self {
            validators,
            groups,
            changes,
            p50_ms,
            p99_ms,
            idle_calls,
            idle_cpu_seconds,
            idle_memory_mib,
            peak_memory_mib,
            cpu_seconds_per_1000_changes,
            seconds_until_listed,
            cpu_seconds_until_rest,
            standby_memory_mib,
        } = self;
        format!(
            "{validators},{groups},{date},{changes},{p50_ms:.0},{p99_ms:.0},{idle_calls},{idle_cpu_seconds:.2},{idle_memory_mib},{peak_memory_mib},{cpu_seconds_per_1000_changes:.1},{seconds_until_listed:.0},{cpu_seconds_until_rest:.1},{standby_memory_mib}"
        )
    }

    fn from_line(line: &str) -> Self {
        let fields: Vec<&str> = line.split(',').collect();
        let number = |index: usize| -> f64 { fields[index].parse().expect("a number") };
        Self {
            validators: number(0) as usize,
            groups: number(1) as usize,
            changes: number(3) as usize,
            p50_ms: number(4),
            p99_ms: number(5),
            idle_calls: number(6) as usize,
            idle_cpu_seconds: number(7),
            idle_memory_mib: number(8) as u32,
            peak_memory_mib: number(9) as u32,
            cpu_seconds_per_1000_changes: number(10),
            seconds_until_listed: number(11),
            cpu_seconds_until_rest: number(12),
            standby_memory_mib: number(13) as u32,
        }
    }
}

/// The lines of the file with the new line, sorted by the number of groups and by size.
fn with_line(text: &str, figures: &Figures, date: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().skip(1).map(str::to_owned).collect();
    lines.retain(|line| Figures::from_line(line).size() != figures.size());
    lines.push(figures.to_line(date));
    lines.sort_by_key(|line| Figures::from_line(line).size());
    lines
}

fn write(directory: &Path, name: &str, text: &str) {
    fs::create_dir_all(directory).expect("the directory of results");
    fs::write(directory.join(name), text).expect("a file of results");
}

#[test]
fn measuring_a_size_again_replaces_its_line() {
    let figures = |groups, validators, p50_ms| Figures {
        validators,
        groups,
        p50_ms,
        seconds_until_listed: p50_ms * 10.0,
        cpu_seconds_until_rest: p50_ms / 2.0,
        standby_memory_mib: 20,
        ..Figures::default()
    };
    let file = |lines: Vec<String>| format!("{HEADER}\n{}\n", lines.join("\n"));
    let text = file(with_line("", &figures(1, 1000, 3.0), "2026-01-01"));
    let text = file(with_line(&text, &figures(100, 1000, 4.0), "2026-01-01"));
    let text = file(with_line(&text, &figures(1, 10, 1.0), "2026-01-02"));

    let lines = with_line(&text, &figures(1, 1000, 2.0), "2026-01-03");

    let stored: Vec<Figures> = lines.iter().map(|line| Figures::from_line(line)).collect();
    assert_eq!(
        stored,
        [figures(1, 10, 1.0), figures(1, 1000, 2.0), figures(100, 1000, 4.0)]
    );
    assert!(lines[0].starts_with("10,1,2026-01-02,") && lines[1].starts_with("1000,1,2026-01-03,"));
}
