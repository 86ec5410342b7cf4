//! Writes the files of a directory. A new file overwrites none, and git sees no secret.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use super::InitError;
use crate::commands::check::manifests::KUSTOMIZATION_FILES;
use crate::core_config::Seed;
use crate::labels;

/// The directory, beside a kustomization, of the files that only their owner may read.
pub(crate) const SECRETS: &str = "secrets";

/// The text from which kustomize generates the Secret of a seed.
pub(super) fn seed_file(seed: &Seed) -> String {
    format!("{}={}\n", labels::SEED_KEY, seed.expose())
}

/// Path and content of a kustomization with the generators of its Secrets. For GitOps those are a second one, in `secrets`.
pub(super) fn kustomizations(objects: String, generators: String, is_gitops: bool) -> Vec<(String, String)> {
    let [name, ..] = KUSTOMIZATION_FILES;
    if is_gitops {
        vec![(name.to_owned(), objects), (format!("{SECRETS}/{name}"), generators)]
    } else {
        vec![(name.to_owned(), objects + &generators)]
    }
}

/// The start of a secret file's path in those generators.
pub(super) fn secrets_prefix(is_gitops: bool) -> String {
    if is_gitops {
        String::new()
    } else {
        format!("{SECRETS}/")
    }
}

/// Writes files, given by path and content. Writes none if one exists, or would land in a kustomization.
pub(crate) fn new_directory(root: &Path, files: &[(String, String)]) -> Result<(), InitError> {
    let paths = || files.iter().map(|(name, _)| Path::new(name));
    let directories: BTreeSet<&Path> = paths().flat_map(|path| path.ancestors().skip(1)).collect();
    let kustomizations = directories
        .iter()
        .flat_map(|directory| KUSTOMIZATION_FILES.map(|name| root.join(directory).join(name)));
    let mut needed = kustomizations.chain(paths().map(|path| root.join(path)));
    if let Some(path) = needed.find(|path| path.symlink_metadata().is_ok()) {
        return Err(InitError::Exists(path));
    }
    // First, so that git never sees a secret.
    for secrets in directories.iter().filter(|directory| directory.ends_with(SECRETS)) {
        let secrets = root.join(secrets);
        ignore_in_clones(&secrets.with_file_name(".gitignore"))?;
        ignore_here(&secrets)?;
    }
    files.iter().try_for_each(|(name, text)| new_file(root, name, text))
}

pub(super) fn new_file(root: &Path, name: &str, text: &str) -> Result<(), InitError> {
    let is_secret = Path::new(name).iter().any(|part| part == SECRETS);
    let path = root.join(name);
    create(&path, text, if is_secret { 0o600 } else { 0o644 }).map_err(|error| InitError::Write(path, error))
}

/// Replaces the content of a file, so that a reader and a crash find the old text or the new one.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    // A link stays a link.
    let path = path.canonicalize()?;
    let draft = path.with_file_name(format!(
        ".kustomization-{}",
        super::random_hex(12).map_err(io::Error::other)?
    ));
    let replaced = create(&draft, text, 0o600)
        .and_then(|()| fs::set_permissions(&draft, path.metadata()?.permissions()))
        .and_then(|()| fs::rename(&draft, &path));
    replaced.inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// Adds `secrets` to a `.gitignore`. That file is committed, so it also protects each clone.
fn ignore_in_clones(path: &Path) -> Result<(), InitError> {
    let line = format!("/{SECRETS}/\n");
    let written = match path.symlink_metadata() {
        Err(_) => create(path, &line, 0o644),
        // Its last line may have no end.
        Ok(found) if found.is_file() => OpenOptions::new()
            .append(true)
            .open(path)
            .and_then(|mut file| write!(file, "\n{line}")),
        // git follows no link here.
        Ok(_) => return Err(InitError::Exists(path.to_owned())),
    };
    written.map_err(|error| InitError::Write(path.to_owned(), error))
}

/// Protects a copy of the directory `secrets` alone. This `.gitignore` ignores itself, so a clone lacks it.
pub(super) fn ignore_here(secrets: &Path) -> Result<(), InitError> {
    let path = secrets.join(".gitignore");
    match create(&path, "*\n", 0o600) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(InitError::Write(path, error)),
        _ => Ok(()),
    }
}

pub(super) fn create(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
