//! Decides whether a program in the pod of Horizon or RPC can create a file, such as its log.
//!
//! The container's root filesystem is read-only, and neither stellar-core nor Horizon creates a file's directory.
//! `mounts` are the paths of the user's writable volume mounts.

use std::path::{Component, Path, PathBuf};

use super::pod_paths::DATA_DIR;

/// The working directory of a captive core, which Horizon or RPC creates.
pub(crate) const CAPTIVE_CORE_DIR: &str = "/data/captive-core";

/// The writable directories that every such pod has.
const WRITABLE_DIRS: [&str; 4] = [DATA_DIR, CAPTIVE_CORE_DIR, "/tmp", "/dev/shm"];

/// The directories with devices and open files, such as `/dev/stdout` and `/proc/1/fd/1`.
const DEVICE_DIRS: [&str; 2] = ["/dev", "/proc"];

/// Returns a warning if a program with this working directory cannot create `file`, which the setting `name` names.
pub(crate) fn file_warning(name: &str, file: &str, working_dir: &str, mounts: &[&str]) -> Option<String> {
    let path = resolve(Path::new(working_dir), file);
    let writable_dirs = || WRITABLE_DIRS.iter().chain(mounts).map(Path::new);

    if file.ends_with('/') || WRITABLE_DIRS.iter().any(|dir| path == Path::new(dir)) {
        return Some(format!(
            "{name} names a directory: add a file name, or remove {name} to use the default"
        ));
    }
    // A mount with a `subPath` can be the file itself.
    let has_existing_dir = writable_dirs().any(|dir| path.parent() == Some(dir) || path == dir);
    if has_existing_dir || DEVICE_DIRS.iter().any(|dir| path.starts_with(dir)) {
        return None;
    }

    Some(match writable_dirs().find(|dir| path.starts_with(dir)) {
        Some(dir) => format!(
            "{name} is in a directory that the pod does not create, and the program exits if that directory is \
             missing: use a file directly in {}",
            dir.display()
        ),
        None => format!(
            "{name} must be in a writable place, or the program exits, and only {DATA_DIR}, /tmp and writable \
             spec.volumeMounts qualify: remove {name} to use the default"
        ),
    })
}

/// Returns the absolute path of `file`, without `.` and `..` components.
fn resolve(working_dir: &Path, file: &str) -> PathBuf {
    let mut path = PathBuf::new();
    for component in working_dir.join(file).components() {
        if component == Component::ParentDir {
            path.pop();
        } else {
            path.push(component);
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_gets_warning_unless_its_directory_is_writable_and_exists() {
        let read_only = Some("writable place");
        let missing_dir = Some("does not create");
        let directory = Some("names a directory");

        for (case, file, expected) in [
            ("relative", "core.log", None),
            ("on the volume", "/data/core-{datetime:%Y-%m-%d}.log", None),
            ("scratch volume", "/tmp/./core.log", None),
            ("parent of the working directory", "../core.log", None),
            ("standard output", "/dev/stdout", None),
            ("output of the first process", "/proc/1/fd/1", None),
            ("user's mount", "/logs/core.log", None),
            ("root filesystem", "/var/log/core.log", read_only),
            ("name that starts like the volume's", "/database/core.log", read_only),
            ("config volume", "/config/core.log", read_only),
            ("absolute path that leaves the volume", "/data/../core.log", read_only),
            ("relative path that leaves the volume", "../../core.log", read_only),
            ("subdirectory of the volume", "/data/logs/core.log", missing_dir),
            ("relative subdirectory", "logs/core.log", missing_dir),
            ("the volume itself", "/data", directory),
            ("trailing slash", "/tmp/logs/", directory),
        ] {
            let warning = file_warning("LOG_FILE_PATH", file, CAPTIVE_CORE_DIR, &["/logs/"]);

            assert_eq!(warning.is_some(), expected.is_some(), "{case}: {warning:?}");
            let warning = warning.unwrap_or_default();
            assert!(warning.contains(expected.unwrap_or_default()), "{case}: {warning}");
        }
    }
}
