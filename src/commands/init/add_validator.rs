//! `init --add-validator`: adds a validator to the directory of a private network.
//!
//! The manifest and the seed go into new files. The kustomization that lists them is replaced last, atomically, so an
//! interruption leaves the network unchanged. With `--gitops`, the Secrets' kustomization is replaced just before that.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use super::secret_audit::SecretAudit;
use super::template::{quote_for_shell, quoted};
use super::write::{self, SECRETS};
use super::{InitError, list_edit};
use crate::commands::check::CheckError;
use crate::commands::check::manifests::{find_kustomization, flatten_list, parse_documents, read};
use crate::core_config::Seed;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::Network;
use crate::kubernetes::names::is_dns_label;
use crate::labels;
use crate::util::text::plain;

#[derive(Debug, thiserror::Error)]
pub(crate) enum AddError {
    #[error("the directory has no kustomization.yaml: pass the directory of a private network that init wrote")]
    NoKustomization,
    #[error("the kustomization cannot be read as UTF-8 text")]
    Kustomization(#[from] io::Error),
    #[error("{0}")]
    Read(CheckError),
    #[error(
        "the kustomization lists no validator of a private network with a name such as validator-1: pass the \
             directory that init wrote, not an overlay"
    )]
    NoValidator,
    #[error("the network already has {MAX_GENERATED_VALIDATORS} validators, the maximum for a generated quorum set")]
    Full,
    #[error(
        "no secretGenerator creates the seed of {0}: if this is a git clone, copy the directory secrets into it; \
             otherwise add the validator manually, and create its seed like the existing seeds"
    )]
    NoGenerator(String),
    #[error(
        "{0} in the kustomization is not a plain list: put `{0}:` on a line of its own, and a dash before each \
             item"
    )]
    Layout(&'static str),
    #[error("failed to serialise the validator as YAML")]
    Yaml(#[from] serde_saphyr::ser::Error),
}

/// The changes that add a validator. They are all computed before any file is written.
struct Addition {
    name: String,
    manifest: String,
    /// The new text of the main kustomization.
    kustomization: String,
    /// The new text of the Secrets' kustomization, if they have their own.
    secrets_kustomization: Option<String>,
    /// The generator of an existing validator's seed Secret, on which the new Secret is modelled.
    generator: Generator,
    /// Tells whether the existing secret files are safe to apply. An encrypted or outdated file would overwrite a seed.
    audit: SecretAudit,
}

/// Adds a validator, and returns the instructions to print.
pub(super) fn add(directory: &Path, display_path: &str) -> Result<String, InitError> {
    let path =
        find_kustomization(directory).ok_or_else(|| InitError::Add(directory.to_owned(), AddError::NoKustomization))?;

    // Concurrent runs would overwrite each other's edits. Errors are ignored, because some file systems have no locks.
    let _lock = File::open(directory).inspect(|directory| drop(directory.lock()));
    let seed = Seed::random()?;
    let addition = Addition::plan(directory, &path, seed.public_key())
        .map_err(|error| InitError::Add(directory.to_owned(), error))?;

    let name = &addition.name;
    let [manifest_file, seed_file] = new_file_names(name);
    // The `.gitignore` comes first, so that git never sees the new seed.
    write::write_inner_gitignore(&directory.join(SECRETS))?;
    write::new_file(directory, &seed_file, &write::seed_file(&seed))?;
    write::new_file(directory, &manifest_file, &addition.manifest)?;
    if let Some(text) = &addition.secrets_kustomization {
        let path = &addition.generator.path;
        write::replace(path, text).map_err(|error| InitError::Write(path.clone(), error))?;
    }
    write::replace(&path, &addition.kustomization).map_err(|error| InitError::Write(path, error))?;

    Ok(format!(
        "Added {name}, with the public key {}.\n\
         Its seed is only in {seed_file}, and git ignores it: keep a copy.\n\n\
         {}\n\
         A generated quorum set includes {name} once it votes. If you wrote the quorum sets, add the new public key to \
         them.\n",
        seed.public_key(),
        addition.start_instructions(&quote_for_shell(display_path))
    ))
}

fn new_file_names(name: &str) -> [String; 2] {
    [format!("{name}.yaml"), format!("{SECRETS}/{name}.env")]
}

impl Addition {
    /// Computes the changes. `main_path` is the main kustomization, and `public_key` is the new validator's.
    fn plan(directory: &Path, main_path: &Path, public_key: &str) -> Result<Self, AddError> {
        let main_text = fs::read_to_string(main_path)?;
        let validators = read_validators(directory, main_path)?;
        if validators.len() >= MAX_GENERATED_VALIDATORS {
            return Err(AddError::Full);
        }

        // The validator with the highest number is the model for the new name and the new Secret.
        let numbered = validators
            .iter()
            .filter_map(|node| Some((number_and_stem(node)?, node)));
        let ((number, stem), model) = numbered
            .max_by_key(|(name_parts, _)| *name_parts)
            .ok_or(AddError::NoValidator)?;
        let secret = &model["spec"]["validatorConfig"]["seedSecretRef"];
        let Some(generator) = Generator::find(directory, main_path, secret)? else {
            return Err(AddError::NoGenerator(format!("{stem}-{number}")));
        };

        let generators_text = fs::read_to_string(&generator.path)?;
        let name = (u32::from(number) + 1..)
            .map(|number| format!("{stem}-{number}"))
            .find(|name| is_name_free(name, directory, &generators_text))
            .ok_or(AddError::Full)?;

        let [manifest_file, _] = new_file_names(&name);
        // Only a directory from `init --gitops` has its generators outside the main kustomization.
        let is_gitops = generator.path != main_path;
        let entry = generator_entry(&generator.entry, &name, is_gitops);
        let mut kustomization = add_list_item(&main_text, "resources", &manifest_file)?;
        kustomization = raise_validator_count(&kustomization, validators.len() + 1);
        let mut secrets_kustomization = None;
        if is_gitops {
            secrets_kustomization = Some(add_list_item(&generators_text, "secretGenerator", &entry)?);
        } else {
            kustomization = add_list_item(&kustomization, "secretGenerator", &entry)?;
        }

        Ok(Self {
            kustomization,
            secrets_kustomization,
            manifest: manifest(&validators, &name, public_key)?,
            name,
            audit: SecretAudit::run(&generator.path, &generator.kustomization, &validators),
            generator,
        })
    }

    /// Explains how to start the validator without damaging the existing Secrets. `directory` is quoted for a shell.
    fn start_instructions(&self, directory: &str) -> String {
        let [manifest_file, seed_file] = new_file_names(&self.name);
        let has_problems = !self.audit.problems.is_empty();

        let mut text = String::new();
        if has_problems {
            text += "Warning: do not apply the existing secret files. That would fail, or overwrite Secrets that are in use:\n";
            for problem in &self.audit.problems {
                text += &format!("  - {}\n", plain(problem));
            }
            text += &format!(
                "If a GitOps tool decrypts your Secrets, encrypt {seed_file} like the others before you commit.\n\n"
            );
        }

        let is_gitops = self.secrets_kustomization.is_some();
        if !is_gitops && has_problems {
            return text
                + "The kustomization includes these files. Decrypt or restore them before you apply it with kubectl.\n";
        }
        if !is_gitops {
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
        text + &format!("Then commit {manifest_file} and the kustomization.\n")
    }
}

/// An entry of `secretGenerator`, and the kustomization that has it.
struct Generator {
    path: PathBuf,
    kustomization: Value,
    entry: Value,
}

impl Generator {
    /// Finds the generator of the Secret named `secret`, first in the main kustomization and then in `secrets/`.
    fn find(directory: &Path, main_kustomization: &Path, secret: &Value) -> Result<Option<Self>, AddError> {
        for path in [main_kustomization.to_owned()]
            .into_iter()
            .chain(find_kustomization(&directory.join(SECRETS)))
        {
            let kustomization = read_objects(&path)?.into_iter().next().unwrap_or_default();
            let found = array_items(&kustomization["secretGenerator"]).find(|entry| entry["name"] == *secret);
            if let Some(entry) = found.cloned() {
                return Ok(Some(Self {
                    path,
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
fn is_name_free(name: &str, directory: &Path, generators_text: &str) -> bool {
    let has_file = new_file_names(name)
        .iter()
        .any(|file| directory.join(file).symlink_metadata().is_ok());
    !has_file && !generators_text.contains(&format!("{name}-seed"))
}

fn add_list_item(text: &str, key: &'static str, item: &str) -> Result<String, AddError> {
    list_edit::with_item(text, key, item).ok_or(AddError::Layout(key))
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

/// Returns the validators of private networks in the files that the kustomization at `path` lists as resources.
fn read_validators(directory: &Path, path: &Path) -> Result<Vec<Value>, AddError> {
    let kustomization = read_objects(path)?.into_iter().next().unwrap_or_default();

    let mut validators = Vec::new();
    for resource in array_items(&kustomization["resources"]).filter_map(Value::as_str) {
        let file = directory.join(resource);
        if file.is_file() {
            validators.extend(read_objects(&file)?.into_iter().filter(is_private_validator));
        }
    }
    Ok(validators)
}

fn read_objects(path: &Path) -> Result<Vec<Value>, AddError> {
    let documents = read(path).and_then(|(file, text)| parse_documents(&file, &text));
    Ok(documents
        .map_err(AddError::Read)?
        .into_iter()
        .flat_map(flatten_list)
        .collect())
}

fn array_items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn is_private_validator(object: &Value) -> bool {
    let spec = &object["spec"];
    let is_public = spec["network"]
        .as_str()
        .is_some_and(|network| !Network::parse(network).is_private());
    object["kind"] == labels::KIND && spec["nodeType"] == "Validator" && !is_public
}

/// Splits a name such as `b-validator-3` into `(3, "b-validator")`.
fn number_and_stem(node: &Value) -> Option<(u16, &str)> {
    let name = node["metadata"]["name"].as_str().filter(|name| is_dns_label(name))?;
    let (stem, number) = name.rsplit_once('-')?;
    if !stem.ends_with("validator") {
        return None;
    }
    Some((number.parse().ok()?, stem))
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
