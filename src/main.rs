//! The entry point of the `stellar-operator` binary.

use std::process::ExitCode;

use stellar_k8s::cli::{Cli, print_error};
use tikv_jemallocator::Jemalloc;

/// Every watch event allocates and frees objects of many sizes. jemalloc returns that memory to the system after a
/// burst, and uses less CPU time than the C library's allocator.
#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

fn main() -> ExitCode {
    match start() {
        Ok(code) => code,
        Err(error) => {
            print_error(&*error);
            ExitCode::FAILURE
        }
    }
}

fn start() -> anyhow::Result<ExitCode> {
    stellar_k8s::tls::provider::install();

    let cli = Cli::read(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(cli.run())
}
