//! `init --add-validator`: adds a validator to the directory of a private network.
//!
//! The manifest and the seed go into new files. The kustomization that lists them is replaced last, atomically, so an
//! interruption adds no validator. In a shared network, the quorum set and `stellar.toml` get the new key too.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::InitError;
use super::directory::{Directory, DirectoryError, array_items, number_and_stem};
use super::partners::{self, Outcome, PartnerError, Request};
use super::secret_audit::SecretAudit;
use super::share::wait_command;
use super::template::{paragraph, quote_for_shell, quoted};
use super::write::{self, SECRETS};
use crate::core_config::Seed;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::labels;
use crate::util::text::plain;

#[derive(Debug, thiserror::Error)]
pub(crate) enum AddError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Partners(#[from] PartnerError),
    #[error("the network already has {MAX_GENERATED_VALIDATORS} validators, the maximum for a generated quorum set")]
    Full,
    #[error(
        "no secretGenerator creates the seed of {0}: if this is a git clone, copy the directory secrets into it; \
             otherwise add the validator manually, and create its seed like the existing seeds"
    )]
    NoGenerator(String),
    #[error("failed to serialise the validator as YAML")]
    Yaml(#[from] serde_saphyr::ser::Error),
}

/// A validator that has been added to a [`Directory`].
struct Addition {
    name: String,
    /// Whether the Secrets have a kustomization of their own.
    is_gitops: bool,
    /// The generator of an existing validator's seed Secret, on which the new Secret is modelled.
    generator: Generator,
    /// Tells whether the existing secret files are safe to apply. An encrypted or outdated file would overwrite a seed.
    audit: SecretAudit,
    /// What changes for other parties, if the network is shared.
    partners: Option<Outcome>,
    wait_command: String,
}

/// Adds a validator, and returns the instructions to print.
pub(super) fn add(root: &Path, display_path: &str) -> Result<String, InitError> {
    let mut directory = Directory::open(root);
    let seed = Seed::random()?;
    let addition = Addition::new(&mut directory, &seed).map_err(|error| InitError::Add(root.to_owned(), error))?;

    // The `.gitignore` comes first, so that git never sees the new seed.
    write::write_inner_gitignore(&root.join(SECRETS))?;
    directory.save()?;

    let name = &addition.name;
    let [_, seed_file] = new_file_names(name);
    let display_path = quote_for_shell(display_path);
    let (before, after) = match &addition.partners {
        Some(outcome) => (
            outcome.before_apply(&display_path),
            paragraph("Wait for the rollout:", std::slice::from_ref(&addition.wait_command))
                + &outcome.after_apply(&display_path),
        ),
        None => (
            String::new(),
            format!(
                "A generated quorum set includes {name} once it votes. If you wrote the quorum sets, add the new \
                 public key to them.\n"
            ),
        ),
    };
    Ok(format!(
        "Added {name}, with the public key {}.\n\
         Its seed is only in {seed_file}, and git ignores it: keep a copy.\n\n\
         {before}{}\n{after}",
        seed.public_key(),
        addition.start_instructions(&display_path)
    ))
}

fn new_file_names(name: &str) -> [String; 2] {
    [format!("{name}.yaml"), format!("{SECRETS}/{name}.env")]
}

impl Addition {
    fn new(directory: &mut Directory, seed: &Seed) -> Result<Self, AddError> {
        let main = directory.kustomization_name()?;
        let validators = directory.validators()?;
        if validators.len() >= MAX_GENERATED_VALIDATORS {
            return Err(AddError::Full);
        }

        // The validator with the highest number is the model for the new name and the new Secret.
        let numbered = validators
            .iter()
            .filter_map(|node| Some((number_and_stem(node)?, node)));
        let ((number, stem), model) = numbered
            .max_by_key(|(name_parts, _)| *name_parts)
            .ok_or(DirectoryError::NoValidator)?;
        let secret = &model["spec"]["validatorConfig"]["seedSecretRef"];
        let Some(generator) = Generator::find(directory, &main, secret)? else {
            return Err(AddError::NoGenerator(format!("{stem}-{number}")));
        };

        let generators_text = directory.text(&generator.file)?.unwrap_or_default();
        let name = (u32::from(number) + 1..)
            .map(|number| format!("{stem}-{number}"))
            .find(|name| is_name_free(name, directory, &generators_text))
            .ok_or(AddError::Full)?;

        let audit = SecretAudit::run(&directory.path(&generator.file), &generator.kustomization, &validators);
        // Only a directory from `init --gitops` has its generators outside the main kustomization.
        let is_gitops = generator.file != main;

        let [manifest_file, seed_file] = new_file_names(&name);
        directory.set(&seed_file, write::seed_file(seed))?;
        directory.set(&manifest_file, manifest(&validators, &name, seed.public_key())?)?;
        let entry = generator_entry(&generator.entry, &name, is_gitops);
        directory.add_list_item(&generator.file, "secretGenerator", &entry)?;
        directory.add_list_item(&main, "resources", &manifest_file)?;
        let kustomization = directory.text(&main)?.unwrap_or_default();
        directory.set(&main, raise_validator_count(&kustomization, validators.len() + 1))?;

        let mut partners = None;
        if partners::is_shared(directory)? {
            partners = Some(partners::update(directory, &Request::default())?);
        }

        Ok(Self {
            name,
            is_gitops,
            generator,
            audit,
            partners,
            wait_command: wait_command(directory)?,
        })
    }

    /// Explains how to start the validator without damaging the existing Secrets. `directory` is quoted for a shell.
    fn start_instructions(&self, directory: &str) -> String {
        let [manifest_file, seed_file] = new_file_names(&self.name);
        let warning = self.audit.warning();
        let has_problems = warning.is_some();

        let mut text = warning.unwrap_or_default();
        if has_problems {
            text += &format!(
                "If a GitOps tool decrypts your Secrets, encrypt {seed_file} like the others before you commit.\n\n"
            );
        }

        if !self.is_gitops && has_problems {
            return text + SecretAudit::RESTORE_FIRST;
        }
        if !self.is_gitops {
            return format!("Start the validator:\n  kubectl apply -k {directory}\n");
        }

        // Applying all Secrets is safe only if every seed file matches the public key that its validator declares.
        if has_problems || !self.audit.all_seeds_verified {
            let command = self
                .generator
                .create_secret_command(&self.name, &format!("{directory}/{seed_file}"));
            text += &format!("To start the validator, create only its own Secret:\n  {command}\n");
        } else {
            text += &format!("To start the validator, apply the Secrets:\n  kubectl apply -k {directory}/{SECRETS}\n");
        }
        text + &format!("Then commit {manifest_file} and the changed files.\n")
    }
}

/// An entry of `secretGenerator`, and the kustomization that has it.
struct Generator {
    file: String,
    kustomization: Value,
    entry: Value,
}

impl Generator {
    /// Finds the generator of the Secret named `secret`, first in the main kustomization and then in `secrets/`.
    fn find(directory: &Directory, main: &str, secret: &Value) -> Result<Option<Self>, AddError> {
        let secrets = directory.find_kustomization(&format!("{SECRETS}/"));
        for file in [main.to_owned()].into_iter().chain(secrets) {
            let kustomization = directory.first_document(&file)?;
            let found = array_items(&kustomization["secretGenerator"]).find(|entry| entry["name"] == *secret);
            if let Some(entry) = found.cloned() {
                return Ok(Some(Self {
                    file,
                    kustomization,
                    entry,
                }));
            }
        }
        Ok(None)
    }

    /// Returns a command that creates the new validator's Secret, and cannot overwrite an existing Secret.
    ///
    /// The type must be the one that kustomize would generate, because it cannot be changed later.
    fn create_secret_command(&self, validator: &str, seed_file: &str) -> String {
        let prefix = self.kustomization["namePrefix"].as_str().unwrap_or_default();
        let suffix = self.kustomization["nameSuffix"].as_str().unwrap_or_default();
        let name = quote_for_shell(&plain(&format!("{prefix}{validator}-seed{suffix}")));
        let namespace = self.kustomization["namespace"]
            .as_str()
            .or(self.entry["namespace"].as_str());

        let mut command = format!("kubectl create secret generic {name}");
        for (flag, value) in [("--namespace", namespace), ("--type", self.entry["type"].as_str())] {
            if let Some(value) = value {
                command += &format!(" {flag} {}", quote_for_shell(&plain(value)));
            }
        }
        format!("{command} --from-env-file={seed_file}")
    }
}

/// Returns `true` if no file or generator uses the name.
///
/// A leftover file may hold the seed of a removed validator, whose volume may still exist.
fn is_name_free(name: &str, directory: &Directory, generators_text: &str) -> bool {
    let has_file = new_file_names(name)
        .iter()
        .any(|file| directory.path(file).symlink_metadata().is_ok());
    !has_file && !generators_text.contains(&format!("{name}-seed"))
}

/// Raises the number after each mention of the count's annotation by one, and at least to `min`.
///
/// A count that is too high only delays the first start. With too low a count, the network could start without the
/// new validator.
fn raise_validator_count(kustomization: &str, min: usize) -> String {
    let mut parts = kustomization.split(labels::VALIDATOR_COUNT);
    let mut text = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        let value = part.trim_start_matches(['"', '\'', ':', ' ']);
        let rest = value.trim_start_matches(|character: char| character.is_ascii_digit());
        let separator = part.strip_suffix(value).unwrap_or_default();

        text += labels::VALIDATOR_COUNT;
        match value.strip_suffix(rest).unwrap_or_default().parse::<u16>() {
            Ok(count) => text += &format!("{separator}{}{rest}", min.max(usize::from(count) + 1)),
            Err(_) => text += part,
        }
    }
    text
}

/// Returns the `secretGenerator` entry for the new seed. The `type`, which holds the network ID, comes from `existing`.
fn generator_entry(existing: &Value, name: &str, is_gitops: bool) -> String {
    let seed_file = format!("{}{name}.env", write::secrets_prefix(is_gitops));
    let copied_fields = ["namespace", "type", "options"].into_iter().filter_map(|key| {
        let value = existing.get(key)?;
        Some(format!(
            "{key}: {}, ",
            value.as_str().map_or_else(|| value.to_string(), quoted)
        ))
    });
    format!(
        "{{ name: {name}-seed, {}envs: [{seed_file}] }}",
        copied_fields.collect::<String>()
    )
}

/// Returns the new validator's YAML, with the settings that all existing validators share.
fn manifest(validators: &[Value], name: &str, public_key: &str) -> Result<String, AddError> {
    let mut node = validators.iter().cloned().reduce(common_fields).unwrap_or_default();
    // In a merge patch, null removes a field. The new validator must not inherit a suspension or another seed source.
    let overrides = json!({
        "metadata": { "name": name, "annotations": { labels::PUBLIC_KEY: public_key } },
        "spec": {
            "suspended": null,
            "validatorConfig": {
                "seedSecretRef": format!("{name}-seed"), "seedSecretKey": null, "keySource": null, "kmsConfig": null,
            },
        },
    });
    json_patch::merge(&mut node, &overrides);
    Ok(serde_saphyr::to_string(&node)?)
}

/// Returns the fields that are equal in both values, or null if there are none.
fn common_fields(left: Value, right: Value) -> Value {
    if left == right {
        return left;
    }
    let (Value::Object(left), Value::Object(mut right)) = (left, right) else {
        return Value::Null;
    };

    let mut common = Map::new();
    for (key, left_value) in left {
        let value = common_fields(left_value, right.remove(&key).unwrap_or_default());
        if !value.is_null() {
            common.insert(key, value);
        }
    }

    if common.is_empty() {
        Value::Null
    } else {
        Value::Object(common)
    }
}
