//! Copies this program to a shared volume of the pod, so that containers with stellar-core's image can run it.
//!
//! That image may have an incompatible libc, so the dynamic loader and the shared libraries are copied too. A container
//! runs `loader --library-path DIRECTORY PROGRAM`. Unlike `LD_LIBRARY_PATH`, that flag is not inherited by children.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use crate::core_config::pod_paths::{LOADER, PROGRAM};

/// How much is copied between flushes. Dirty pages count against the container's memory limit.
const SYNC_INTERVAL_BYTES: u64 = 8 << 20;

/// Copies the running executable, its loader and its libraries to `directory`.
pub(crate) fn copy_to(directory: &Path) -> io::Result<()> {
    let executable = std::env::current_exe()?;
    fs::create_dir_all(directory)?;
    if cfg!(target_feature = "crt-static") {
        // A static executable takes the loader's place, so that the pod's command line is the same for both builds.
        return copy(&executable, &directory.join(LOADER));
    }

    // This variable makes the loader list the libraries instead of running the program, as `ldd` does.
    let trace = Command::new(&executable).env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    let trace = String::from_utf8_lossy(&trace.stdout);
    let libraries: Vec<(&str, &str)> = trace.lines().filter_map(parse_library_line).collect();
    if !libraries.iter().any(|(name, _)| *name == LOADER) {
        return Err(io::Error::other(
            "cannot find this program's dynamic loader: link the program with glibc, or statically",
        ));
    }

    for (name, path) in libraries {
        copy(Path::new(path), &directory.join(name))?;
    }
    copy(&executable, &directory.join(PROGRAM))
}

/// Removes `loader --library-path DIRECTORY` from the arguments of a static executable that was run as the loader.
pub(crate) fn without_loader(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.len() > 3 && Path::new(&arguments[0]).ends_with(LOADER) {
        arguments.drain(..3);
    }
    arguments
}

/// Parses a line of `ldd` output, and returns the name to give the copy and the path of the original.
fn parse_library_line(line: &str) -> Option<(&str, &str)> {
    let (entry, _address) = line.trim().rsplit_once(" (")?;
    let (name, path) = entry.split_once(" => ").unwrap_or((entry, entry));
    let name = name.rsplit('/').next()?;
    // The kernel's vDSO is listed too, but has no file.
    if !path.starts_with('/') {
        return None;
    }

    let copy_name = if name.starts_with("ld") { LOADER } else { name };
    Some((copy_name, path))
}

/// Copies a file atomically, and makes the copy executable for every user.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let temporary = to.with_file_name("copying");
    let source = File::open(from)?;
    let mut target = File::create(&temporary)?;
    while io::copy(&mut (&source).take(SYNC_INTERVAL_BYTES), &mut target)? == SYNC_INTERVAL_BYTES {
        target.sync_data()?;
    }

    target.set_permissions(Permissions::from_mode(0o755))?;
    fs::rename(temporary, to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ldd_line_parses_into_library_name_and_path() {
        for (line, expected) in [
            ("\tlinux-vdso.so.1 (0x7f)", None),
            (
                "\tlibc.so.6 => /my lib/libc-2.31.so (0x7f)",
                Some(("libc.so.6", "/my lib/libc-2.31.so")),
            ),
            (
                "\t/lib/ld-linux-aarch64.so.1 (0x7f)",
                Some((LOADER, "/lib/ld-linux-aarch64.so.1")),
            ),
            (
                "\t/lib64/ld-linux.so.2 => /usr/lib/ld.so (0x7f)",
                Some((LOADER, "/usr/lib/ld.so")),
            ),
        ] {
            assert_eq!(parse_library_line(line), expected, "{line}");
        }
    }

    #[test]
    fn without_loader_strips_the_dynamic_loader_and_its_flags() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        let command = "/a/stellar-operator start exec -- run";

        for prefix in ["/a/loader --library-path /a ", ""] {
            let stripped = without_loader(words(&format!("{prefix}{command}")));
            assert_eq!(stripped, words(command), "{prefix:?}");
        }
    }
}
