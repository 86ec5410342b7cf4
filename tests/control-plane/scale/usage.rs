//! Reads the CPU and memory usage of a process from `/proc` (proc_pid_stat(5), proc_pid_status(5)).

use test_kit::Operator;

/// The unit of Linux's CPU times.
const TICKS_PER_SECOND: f64 = 100.0;

/// The usage of a process so far.
#[derive(Debug)]
pub(crate) struct Usage {
    pub(crate) cpu_seconds: f64,
    pub(crate) resident_mib: u32,
    /// The part of the resident memory that maps the program and its libraries.
    program_mib: u32,
    pub(crate) peak_mib: u32,
}

impl Usage {
    pub(crate) fn measure(operator: &Operator) -> Self {
        let read = |name: &str| {
            std::fs::read_to_string(format!("/proc/{}/{name}", operator.pid())).expect("a running operator")
        };

        let stat = read("stat");
        // Fields 14 and 15 are the user and system time. Count from field 3, because the name may contain spaces.
        let (_, fields) = stat.rsplit_once(") ").expect("a name in brackets");
        let ticks: u32 = fields
            .split(' ')
            .skip(11)
            .take(2)
            .map(|field| field.parse::<u32>().expect("a number"))
            .sum();

        let status = read("status");
        let mib = |name: &str| {
            let line = status
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .expect("a field");
            let kib: u32 = line.trim().trim_end_matches(" kB").parse().expect("a number");
            kib / 1024
        };

        Self {
            cpu_seconds: f64::from(ticks) / TICKS_PER_SECOND,
            resident_mib: mib("VmRSS:"),
            program_mib: mib("RssFile:"),
            peak_mib: mib("VmHWM:"),
        }
    }

    /// Describes the current and the peak memory.
    pub(crate) fn memory(&self) -> String {
        format!(
            "{} MiB ({} of the program), {} MiB",
            self.resident_mib, self.program_mib, self.peak_mib
        )
    }
}
