//! Copies this program into the pod, with its own loader and libraries, so that it runs in any image.
//!
//! A container runs `loader --library-path DIRECTORY PROGRAM`. Unlike `LD_LIBRARY_PATH`, that flag reaches no child.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use crate::core_config::pod_paths::{LOADER, PROGRAM};

/// Bytes between two flushes. Pages that wait for the disk count against the container's memory.
const CHUNK: u64 = 8 << 20;

pub(crate) fn copy_to(directory: &Path) -> io::Result<()> {
    let own = std::env::current_exe()?;
    fs::create_dir_all(directory)?;
    if cfg!(target_feature = "crt-static") {
        return copy(&own, &directory.join(LOADER));
    }
    // The loader then lists what it has loaded, as for `ldd`.
    let listed = Command::new(&own).env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    let libraries: Vec<(&str, &str)> = listed.lines().filter_map(library).collect();
    if !libraries.iter().any(|(name, _)| *name == LOADER) {
        return Err(io::Error::other(
            "its loader is unknown: link it with glibc, or statically",
        ));
    }
    for (name, path) in libraries {
        copy(Path::new(path), &directory.join(name))?;
    }
    copy(&own, &directory.join(PROGRAM))
}

/// A static program is copied as its own loader, and drops the loader's arguments.
pub(crate) fn without_loader(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.len() > 3 && Path::new(&arguments[0]).ends_with(LOADER) {
        arguments.drain(..3);
    }
    arguments
}

/// The name in the pod and the path of the file in one line of that list.
fn library(line: &str) -> Option<(&str, &str)> {
    let (entry, _address) = line.trim().rsplit_once(" (")?;
    let (name, path) = entry.split_once(" => ").unwrap_or((entry, entry));
    let name = name.rsplit('/').next()?;
    path.starts_with('/')
        .then_some((if name.starts_with("ld") { LOADER } else { name }, path))
}

/// Any user can run the copy, and none finds half of it.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let part = to.with_file_name("copying");
    let (source, mut target) = (File::open(from)?, File::create(&part)?);
    while io::copy(&mut (&source).take(CHUNK), &mut target)? == CHUNK {
        target.sync_data()?;
    }
    target.set_permissions(Permissions::from_mode(0o755))?;
    fs::rename(part, to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_keeps_the_name_by_which_it_is_asked_for() {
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
            assert_eq!(library(line), expected);
        }
    }

    #[test]
    fn a_static_program_understands_the_command_for_a_loader() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        let own = words("/a/stellar-operator start exec -- run");
        for line in ["/a/loader --library-path /a ", ""] {
            assert_eq!(
                without_loader(words(&format!("{line}/a/stellar-operator start exec -- run"))),
                own
            );
        }
    }
}
