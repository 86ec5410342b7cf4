//! `init --add-validator`: one more validator in the directory of a private network.
//!
//! The validator and its seed go into new files. Then one rename replaces the kustomization by one that lists them, so an
//! interruption leaves the network as it was. With `--gitops`, the kustomization of the Secrets is replaced before that.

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
    #[error("it has no kustomization.yaml: name the directory of a private network that init wrote")]
    NoKustomization,
    #[error("its kustomization cannot be read as UTF-8 text")]
    Kustomization(#[from] io::Error),
    #[error("{0}")]
    Read(CheckError),
    #[error(
        "its resources have no validator of a private network with a name such as validator-1: name the directory that \
         init wrote, and not an overlay"
    )]
    NoValidator,
    #[error("it has {MAX_GENERATED_VALIDATORS} validators, the most for a generated quorum set")]
    Full,
    #[error(
        "secretGenerator does not make the seed of {0}: copy the directory secrets here if this is a clone, or make the \
         new seed in the way that you made that one"
    )]
    NoGenerator(String),
    #[error(
        "{0} of its kustomization is not a plain list: write `{0}:` on a line of its own, and a dash before each item"
    )]
    Layout(&'static str),
    #[error("the validator cannot be written as YAML")]
    Yaml(#[from] serde_saphyr::ser::Error),
}

/// All that a new validator changes, but for its seed.
struct Addition {
    name: String,
    manifest: String,
    kustomization: String,
    /// The new text of the Secrets' kustomization, if they have their own.
    secrets: Option<String>,
    generator: Generator,
    audit: SecretAudit,
}

/// Adds a validator, and returns what to do next.
pub(super) fn add(directory: &Path, shown: &str) -> Result<String, InitError> {
    let refused = |error| InitError::Add(directory.to_owned(), error);
    let path = find_kustomization(directory).ok_or_else(|| refused(AddError::NoKustomization))?;
    // Of two runs at once, the later would undo the earlier. Not each file system has locks.
    let _lock = File::open(directory).inspect(|directory| drop(directory.lock()));
    let seed = Seed::random()?;
    let addition = Addition::of(directory, &path, seed.public_key()).map_err(refused)?;
    let name = &addition.name;
    let [manifest_file, seed_file] = files_of(name);
    write::ignore_here(&directory.join(SECRETS))?;
    write::new_file(directory, &seed_file, &write::seed_file(&seed))?;
    write::new_file(directory, &manifest_file, &addition.manifest)?;
    if let Some(text) = &addition.secrets {
        let path = &addition.generator.path;
        write::replace(path, text).map_err(|error| InitError::Write(path.clone(), error))?;
    }
    write::replace(&path, &addition.kustomization).map_err(|error| InitError::Write(path, error))?;
    Ok(format!(
        "Added {name}, with the public key {}.\n\
         Its seed is only in {seed_file}, and git ignores it: keep a copy.\n\n\
         {}\n\
         A generated quorum set includes {name} once it votes. If you wrote the quorum sets, add its key to them.\n",
        seed.public_key(),
        addition.start_instructions(&quote_for_shell(shown))
    ))
}

fn files_of(name: &str) -> [String; 2] {
    [format!("{name}.yaml"), format!("{SECRETS}/{name}.env")]
}

impl Addition {
    fn of(directory: &Path, path: &Path, key: &str) -> Result<Self, AddError> {
        let text = fs::read_to_string(path)?;
        let kustomization = objects(path)?.into_iter().next().unwrap_or_default();
        let mut validators = Vec::new();
        let resources = list(&kustomization["resources"]).filter_map(|name| Some(directory.join(name.as_str()?)));
        for file in resources.filter(|file| file.is_file()) {
            validators.extend(objects(&file)?.into_iter().filter(is_private_validator));
        }
        if validators.len() >= MAX_GENERATED_VALIDATORS {
            return Err(AddError::Full);
        }
        let numbered = validators
            .iter()
            .filter_map(|node| Some((number_and_stem(node)?, node)));
        let ((number, stem), last) = numbered.max_by_key(|(place, _)| *place).ok_or(AddError::NoValidator)?;
        let secret = &last["spec"]["validatorConfig"]["seedSecretRef"];
        let generator = Generator::find(directory, path, secret)?;
        let generator = generator.ok_or_else(|| AddError::NoGenerator(format!("{stem}-{number}")))?;
        let generators = fs::read_to_string(&generator.path)?;
        // A file of that name may hold the seed of a removed validator, whose volume may still exist.
        let is_free = |name: &String| {
            let is_absent = |file: &String| directory.join(file).symlink_metadata().is_err();
            files_of(name).iter().all(is_absent) && !generators.contains(&format!("{name}-seed"))
        };
        let mut names = (u32::from(number) + 1..).map(|number| format!("{stem}-{number}"));
        let name = names.find(is_free).ok_or(AddError::Full)?;

        let [manifest_file, _] = files_of(&name);
        let edit = |text: &str, key, item: &str| list_edit::with_item(text, key, item).ok_or(AddError::Layout(key));
        let text = edit(&text, "resources", &manifest_file)?;
        let is_gitops = generator.path != path;
        let entry = generator_like(&generator.entry, &name, is_gitops);
        let (kustomization, secrets) = if is_gitops {
            (text, Some(edit(&generators, "secretGenerator", &entry)?))
        } else {
            (edit(&text, "secretGenerator", &entry)?, None)
        };
        Ok(Self {
            kustomization,
            secrets,
            manifest: manifest(&validators, &name, key)?,
            name,
            audit: SecretAudit::run(&generator.path, &generator.kustomization, &validators),
            generator,
        })
    }

    /// Explains how to start the validator without damaging the existing Secrets. `directory` is quoted for a shell.
    fn start_instructions(&self, directory: &str) -> String {
        let [manifest_file, seed_file] = files_of(&self.name);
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

        let is_gitops = self.secrets.is_some();
        if !is_gitops && has_problems {
            return text
                + "The kustomization includes these files. Decrypt or restore them before you apply it with kubectl.\n";
        }
        if !is_gitops {
            return format!("Start the validator:\n  kubectl apply -k {directory}\n");
        }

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
    /// Looks in the directory's own kustomization, and then in that of its secrets.
    fn find(directory: &Path, own: &Path, secret: &Value) -> Result<Option<Self>, AddError> {
        for path in [own.to_owned()]
            .into_iter()
            .chain(find_kustomization(&directory.join(SECRETS)))
        {
            let kustomization = objects(&path)?.into_iter().next().unwrap_or_default();
            let found = list(&kustomization["secretGenerator"]).find(|entry| entry["name"] == *secret);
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

fn objects(path: &Path) -> Result<Vec<Value>, AddError> {
    let documents = read(path).and_then(|(file, text)| parse_documents(&file, &text));
    Ok(documents
        .map_err(AddError::Read)?
        .into_iter()
        .flat_map(flatten_list)
        .collect())
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn is_private_validator(object: &Value) -> bool {
    let spec = &object["spec"];
    let is_public = spec["network"]
        .as_str()
        .is_some_and(|network| !Network::parse(network).is_private());
    object["kind"] == labels::KIND && spec["nodeType"] == "Validator" && !is_public
}

/// `(3, "b-validator")` for `b-validator-3`.
fn number_and_stem(node: &Value) -> Option<(u16, &str)> {
    let name = node["metadata"]["name"].as_str().filter(|name| is_dns_label(name))?;
    let (stem, number) = name.rsplit_once('-')?;
    Some((number.parse().ok()?, stem)).filter(|_| stem.ends_with("validator"))
}

/// The entry of `secretGenerator` for a new seed. It keeps the other's `type`, which holds the ID of the network.
fn generator_like(other: &Value, name: &str, is_gitops: bool) -> String {
    let seed_file = format!("{}{name}.env", write::secrets_prefix(is_gitops));
    let kept = ["namespace", "type", "options"].into_iter().filter_map(|key| {
        let value = other.get(key)?;
        Some(format!(
            "{key}: {}, ",
            value.as_str().map_or_else(|| value.to_string(), quoted)
        ))
    });
    format!(
        "{{ name: {name}-seed, {}envs: [{seed_file}] }}",
        kept.collect::<String>()
    )
}

/// A validator with the settings that all present ones share, and a seed of its own.
fn manifest(validators: &[Value], name: &str, key: &str) -> Result<String, AddError> {
    let mut node = validators.iter().cloned().reduce(shared).unwrap_or_default();
    let own = json!({
        "metadata": { "name": name, "annotations": { labels::PUBLIC_KEY: key } },
        "spec": {
            "suspended": null,
            "validatorConfig": {
                "seedSecretRef": format!("{name}-seed"), "seedSecretKey": null, "keySource": null, "kmsConfig": null,
            },
        },
    });
    json_patch::merge(&mut node, &own);
    Ok(serde_saphyr::to_string(&node)?)
}

/// The fields in which two objects agree; null if there is none.
fn shared(one: Value, other: Value) -> Value {
    match (one, other) {
        (one, other) if one == other => one,
        (Value::Object(one), Value::Object(mut other)) => {
            let both = one.into_iter().filter_map(|(key, value)| {
                let value = shared(value, other.remove(&key)?);
                (!value.is_null()).then_some((key, value))
            });
            let both: Map<_, _> = both.collect();
            (!both.is_empty()).then_some(both).into()
        }
        _ => Value::Null,
    }
}
