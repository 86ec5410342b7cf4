//! The webhook under load, compared with three other servers in the same run: one with only TLS and HTTP, and two that
//! do the same mutation as it is usually written in Rust and in Go.
//!
//! Every server is a process on one core, and the client (oha) runs on another. They use HTTP/1.1 over TLS on loopback
//! and keep connections alive as API servers do. The servers are loaded alternately, round after round, so that a slow
//! phase of the machine affects all; the median is shown. `LOAD_SECONDS` and `LOAD_ROUNDS` set the length. All servers
//! end with this program.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    missing_docs,
    reason = "a benchmark fails by panicking"
)]

#[path = "../bodies/mod.rs"]
#[allow(dead_code, reason = "this bench uses only some of the reviews")]
mod bodies;
#[path = "../../tests/local/https/client.rs"]
#[allow(dead_code, reason = "the tests use the rest")]
mod client;
#[path = "../goals/mod.rs"]
mod goals;

mod contest;
mod documents;
mod hostile;
mod oha;
mod plain;
mod server;
mod servers;
mod table;

use std::env;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use contest::Contest;
use servers::Kind;
use tikv_jemallocator::Jemalloc;

/// The allocator of the program, for all three servers in Rust.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn env_number(variable: &str, default: u32) -> u32 {
    env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

fn start() -> anyhow::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        // This program starts itself as each Rust server: with `serve` for a contest, with `guarded` for `hostile`.
        ["serve", kind, port, certificates] => {
            let kind = Kind::named(kind)?;
            let address = SocketAddr::from(([127, 0, 0, 1], port.parse()?));
            servers::serve(kind, address, None, Path::new(certificates))
        }
        ["guarded", port, probes, certificates] => {
            let address = |port: &str| anyhow::Ok(SocketAddr::from(([127, 0, 0, 1], port.parse()?)));
            servers::serve(
                Kind::Ours,
                address(port)?,
                Some(address(probes)?),
                Path::new(certificates),
            )
        }
        ["hostile", ..] => hostile::run(env_number("HOSTILE_SECONDS", 8)),
        // cargo bench passes `--bench`; cargo test also runs this program, without it.
        ["--bench"] => {
            let contest = Contest {
                seconds: env_number("LOAD_SECONDS", 5),
                rounds: env_number("LOAD_ROUNDS", 3),
            };
            table::show(&contest.run()?)
        }
        _ => {
            println!("cargo bench --bench load [-- hostile]");
            Ok(())
        }
    }
}

fn main() -> ExitCode {
    match start() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("load: {error:#}");
            ExitCode::FAILURE
        }
    }
}
