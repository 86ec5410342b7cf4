//! Applies `--home-domain`, `--trust` and `--distrust` to the directory of an existing private network.

use std::path::Path;

use super::InitError;
use super::directory::{Directory, DirectoryError, number_and_stem};
use super::partners::{self, PartnerError, Request};
use super::secret_audit::SecretAudit;
use super::template::{paragraph, quote_for_shell};
use super::write::SECRETS;
use crate::commands::manifests::NAMESPACE;
use crate::labels;
use crate::util::text::plain;

/// Updates the directory, and returns the instructions to print.
pub(super) fn update(root: &Path, display_path: &str, request: &Request) -> Result<String, InitError> {
    let mut directory = Directory::open(root);
    let instructions = edit(&mut directory, &quote_for_shell(display_path), request)
        .map_err(|error| InitError::Partners(root.to_owned(), error))?;

    directory.save()?;
    Ok(instructions)
}

fn edit(directory: &mut Directory, display_path: &str, request: &Request) -> Result<String, PartnerError> {
    let main = directory.kustomization_name()?;
    let is_gitops = directory.kustomization()?["secretGenerator"].is_null();
    let secrets = directory.find_kustomization(&format!("{SECRETS}/"));
    let generators = secrets.filter(|_| is_gitops).unwrap_or(main);
    let audit = SecretAudit::run(
        &directory.path(&generators),
        &directory.first_document(&generators)?,
        &directory.validators()?,
    );

    // The quorum set and stellar.toml get the declared keys.
    if let Some(name) = &audit.validator_with_wrong_seed {
        let problem = format!(
            "its seed file does not match its annotation {}: correct whichever is outdated",
            labels::PUBLIC_KEY
        );
        return Err(PartnerError::Validator(name.clone(), problem));
    }

    let outcome = partners::update(directory, request)?;

    let wait = wait_command(directory)?;
    let apply = if !outcome.has_new_manifests {
        paragraph("The manifests are unchanged.", &[])
    } else if is_gitops {
        paragraph(
            &format!("Commit {display_path}, let it sync, and wait for the rollout:"),
            &[wait],
        )
    } else if let Some(warning) = audit.warning() {
        warning + SecretAudit::RESTORE_FIRST + "\n"
    } else {
        let commands = [format!("kubectl apply -k {display_path}"), wait];
        paragraph("Apply the directory, and wait for the rollout:", &commands)
    };

    Ok(outcome.before_apply(display_path) + &apply + &outcome.after_apply(display_path))
}

pub(super) fn wait_command(directory: &Directory) -> Result<String, DirectoryError> {
    let kustomization = directory.kustomization()?;
    let namespace = kustomization["namespace"].as_str().unwrap_or(NAMESPACE);
    let command = format!(
        "stellar-operator wait --namespace {}",
        quote_for_shell(&plain(namespace))
    );

    let validators = directory.validators()?;
    let stem = validators.iter().find_map(number_and_stem).map(|(_, stem)| stem);
    Ok(match stem.and_then(|stem| stem.strip_suffix("-validator")) {
        Some(name) => format!("{command} --name {name}"),
        None => command,
    })
}
