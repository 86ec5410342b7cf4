//! Stores the figures of every measured size in a file.
//!
//! A new measurement of a size replaces its line, so that sizes can be measured separately; each line has its date.

use std::fs;
use std::path::{Path, PathBuf};

use stellar_k8s::util::clock;

/// The variable with the directory for the figures; without it they are only printed.
const DIRECTORY: &str = "SCALE_RESULTS";
const FILE: &str = "scale.csv";
const HEAD: &str = "validators,groups,date,changes,p50_ms,p99_ms,idle_calls_per_minute,idle_cpu_seconds_per_minute,memory_at_rest_mib,memory_most_mib,cpu_seconds_per_1000_changes,seconds_until_listed,cpu_seconds_until_rest,standby_memory_mib";

/// The figures of one size.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Figures {
    pub(crate) validators: usize,
    /// The groups that these validators form.
    pub(crate) groups: usize,
    pub(crate) changes: usize,
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) idle_calls: usize,
    pub(crate) idle_cpu: f64,
    pub(crate) at_rest: u32,
    pub(crate) most: u32,
    /// Seconds.
    pub(crate) cpu_of_1000_changes: f64,
    /// Seconds from the first create until all are in a list.
    pub(crate) until_listed: f64,
    /// Seconds.
    pub(crate) cpu_until_rest: f64,
    /// The resident memory of a second replica, in MiB.
    pub(crate) standby: u32,
}

impl Figures {
    /// Adds the figures to the file.
    pub(crate) fn record(&self) {
        let Some(directory) = std::env::var_os(DIRECTORY).map(PathBuf::from) else {
            return;
        };
        let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
        let today = clock::now().strftime("%F").to_string();
        let lines = with_line(&text, self, &today);
        write(&directory, FILE, &format!("{HEAD}\n{}\n", lines.join("\n")));
        println!("written: {FILE} in {}", directory.display());
    }

    /// The size: the groups, and the validators in all of them.
    fn size(&self) -> (usize, usize) {
        (self.groups, self.validators)
    }

    fn line(&self, date: &str) -> String {
        let Self {
            validators,
            groups,
            changes,
            p50,
            p99,
            idle_calls,
            idle_cpu,
            at_rest,
            most,
            cpu_of_1000_changes,
            until_listed,
            cpu_until_rest,
            standby,
        } = self;
        format!(
            "{validators},{groups},{date},{changes},{p50:.0},{p99:.0},{idle_calls},{idle_cpu:.2},{at_rest},{most},{cpu_of_1000_changes:.1},{until_listed:.0},{cpu_until_rest:.1},{standby}"
        )
    }

    fn read(line: &str) -> Self {
        let fields: Vec<&str> = line.split(',').collect();
        let number = |index: usize| -> f64 { fields[index].parse().expect("a number") };
        Self {
            validators: number(0) as usize,
            groups: number(1) as usize,
            changes: number(3) as usize,
            p50: number(4),
            p99: number(5),
            idle_calls: number(6) as usize,
            idle_cpu: number(7),
            at_rest: number(8) as u32,
            most: number(9) as u32,
            cpu_of_1000_changes: number(10),
            until_listed: number(11),
            cpu_until_rest: number(12),
            standby: number(13) as u32,
        }
    }
}

/// The lines of the file with the new line, sorted by the number of groups and by size.
fn with_line(text: &str, figures: &Figures, date: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().skip(1).map(str::to_owned).collect();
    lines.retain(|line| Figures::read(line).size() != figures.size());
    lines.push(figures.line(date));
    lines.sort_by_key(|line| Figures::read(line).size());
    lines
}

fn write(directory: &Path, name: &str, text: &str) {
    fs::create_dir_all(directory).expect("the directory of results");
    fs::write(directory.join(name), text).expect("a file of results");
}

#[test]
fn a_size_measured_again_replaces_its_line() {
    let of = |groups, validators, p50| Figures {
        validators,
        groups,
        p50,
        until_listed: p50 * 10.0,
        cpu_until_rest: p50 / 2.0,
        standby: 20,
        ..Figures::default()
    };
    let file = |lines: Vec<String>| format!("{HEAD}\n{}\n", lines.join("\n"));
    let text = file(with_line("", &of(1, 1000, 3.0), "2026-01-01"));
    let text = file(with_line(&text, &of(100, 1000, 4.0), "2026-01-01"));
    let text = file(with_line(&text, &of(1, 10, 1.0), "2026-01-02"));
    let lines = with_line(&text, &of(1, 1000, 2.0), "2026-01-03");
    let read: Vec<Figures> = lines.iter().map(|line| Figures::read(line)).collect();
    assert_eq!(read, [of(1, 10, 1.0), of(1, 1000, 2.0), of(100, 1000, 4.0)]);
    assert!(lines[0].starts_with("10,1,2026-01-02,") && lines[1].starts_with("1000,1,2026-01-03,"));
}
