//! Tests: the start on real files, with fakes of stellar-core, psql and the commands of an archive.

mod archive_tests;
mod database_tests;
mod fault_tests;
mod fixtures;
mod manual_tests;
mod reboot_tests;
