//! Finds StellarNodes that refer to a Secret which their pod will not be able to use.
//!
//! With `init --gitops`, the nodes and their Secrets are separate kustomizations. If an overlay changes the namespace or
//! the names in only one kustomization, the pods no longer find their Secrets.
//!
//! A Secret that is merely absent from the input is not a problem, because Secrets are often managed elsewhere. It is
//! reported only if the input shows that the user meant to supply it. The main evidence is the network ID, which `init`
//! writes both into each StellarNode and into the `type` of each Secret.

use serde_json::Value;

use super::SourceObject;
use super::encryption::Concealment;
use crate::admission::validate::Verdict;
use crate::crd::Network;
use crate::kubernetes::field_error::FieldError;
use crate::labels;

const SEED_FIELD: &str = "spec.validatorConfig.seedSecretRef";

/// The fields of a StellarNode that name a Secret.
const REFERENCE_FIELDS: [&str; 5] = [
    SEED_FIELD,
    "spec.validatorConfig.database.secretKeyRef.name",
    "spec.validatorConfig.history.credentialsSecretRef",
    "spec.validatorConfig.history.backup.credentialsSecretRef",
    "spec.horizonConfig.databaseSecretRef",
];

/// The Secrets in the input, and the objects from which a secret manager creates more.
pub(super) struct SecretIndex<'a> {
    /// Every object with "Secret" in its kind, such as a Secret, an ExternalSecret or a SealedSecret.
    providers: Vec<&'a SourceObject<'a>>,
    /// The Secrets that no StellarNode in the input refers to.
    unused: Vec<&'a SourceObject<'a>>,
}

impl<'a> SecretIndex<'a> {
    pub(super) fn new(objects: &'a [SourceObject<'a>]) -> Self {
        let providers: Vec<_> = objects
            .iter()
            .filter(|object| object.kind().contains("Secret"))
            .collect();
        let mut unused = providers.clone();
        unused.retain(|object| object.kind() == "Secret");

        for node in objects {
            for (_, name) in references(node) {
                unused.retain(|secret| secret.name() != name || !secret.may_share_namespace(node));
            }
        }

        Self { providers, unused }
    }

    /// Reports each Secret of a StellarNode that is misplaced, missing or still encrypted.
    pub(super) fn check(&self, node: &SourceObject<'_>, verdict: &mut Verdict) {
        for (field, name) in references(node) {
            let provider = self
                .providers
                .iter()
                .find(|provider| provides_secret(provider, name) && provider.may_share_namespace(node));
            let Some(provider) = provider else {
                self.check_absent_secret(node, field, name, verdict);
                continue;
            };

            // SOPS and references to a secret manager get no warning, because other tools resolve them on deployment.
            if Concealment::detect_in_secret(&provider.object) == Some(Concealment::Ciphertext) {
                verdict.warnings.push(format!(
                    "{field}: Secret {name} is encrypted, so its values were not checked: decrypt it before you apply it"
                ));
            }
        }
    }

    /// Reports a Secret that no object provides, if there is evidence that the user meant to include it in the input.
    fn check_absent_secret(&self, node: &SourceObject<'_>, field: &str, name: &str, verdict: &mut Verdict) {
        // Look for a Secret of this network that an overlay has moved to another namespace, or has renamed.
        let misplaced = self
            .network_secrets(node)
            .filter(|secret| secret.name() == name || (self.is_unused(secret) && differ_by_affix(secret.name(), name)))
            .min_by_key(|secret| secret.name().len().abs_diff(name.len()));
        if let Some(secret) = misplaced {
            verdict
                .errors
                .push(FieldError::invalid(field, describe_mismatch(node, name, secret)));
            return;
        }

        if field == SEED_FIELD && self.has_related_secrets(node) {
            let message = format!(
                "{} is missing from the input, although this network's other Secrets are present: add that Secret to \
                 secretGenerator, or correct the name. If the Secret is managed elsewhere, also pass its manifest; \
                 the values are not needed",
                describe_secret(name, node.namespace())
            );
            verdict.errors.push(FieldError::invalid(field, message));
            return;
        }

        // An unused Secret in another namespace may have the same name by coincidence, so this is only a warning.
        if let Some(secret) = self.unused.iter().find(|secret| secret.name() == name) {
            verdict
                .warnings
                .push(format!("{field}: {}", describe_mismatch(node, name, secret)));
        }
    }

    fn is_unused(&self, secret: &SourceObject<'a>) -> bool {
        self.unused.iter().any(|unused| std::ptr::eq(*unused, secret))
    }

    /// Returns the Secrets that have the node's network ID.
    fn network_secrets(&self, node: &SourceObject<'_>) -> impl Iterator<Item = &'a SourceObject<'a>> {
        self.providers
            .iter()
            .copied()
            .filter(move |secret| has_same_network_id(secret, node))
    }

    /// Returns `true` if the input has related Secrets, which suggests that it should have the node's seed too.
    fn has_related_secrets(&self, node: &SourceObject<'_>) -> bool {
        let network = Network::parse(node.object["spec"]["network"].as_str().unwrap_or_default());
        if network.is_private() {
            return self.network_secrets(node).next().is_some();
        }

        // On a public network, an organisation's clusters share one ID, and the input may have the Secrets of only some
        // clusters. A Secret that only another validator uses is therefore no sign that this node's seed is missing.
        let has_unused_secret = self.unused.iter().any(|secret| has_same_network_id(secret, node));
        let has_secret_used_by_node = self
            .network_secrets(node)
            .any(|secret| references(node).iter().any(|(_, name)| *name == secret.name()));
        has_unused_secret || has_secret_used_by_node
    }
}

/// Returns the field and the name of each Secret that a StellarNode refers to.
fn references<'a>(node: &'a SourceObject<'_>) -> Vec<(&'static str, &'a str)> {
    if node.kind() != labels::KIND {
        return Vec::new();
    }

    let seed_is_in_kms = matches!(
        node.object["spec"]["validatorConfig"]["keySource"].as_str(),
        Some("KMS" | "kms")
    );
    let mut references = Vec::new();
    for field in REFERENCE_FIELDS {
        let value = field.split('.').fold(&node.object, |parent, key| &parent[key]);
        let name = value.as_str().unwrap_or_default();
        let is_ignored = field == SEED_FIELD && seed_is_in_kms;
        if !name.is_empty() && !is_ignored {
            references.push((field, name));
        }
    }
    references
}

/// Returns `true` if the object is the Secret `name`, or makes a secret manager create that Secret.
fn provides_secret(provider: &SourceObject<'_>, name: &str) -> bool {
    let spec = &provider.object["spec"];
    match provider.kind() {
        "SopsSecret" => has_item(&spec["secretTemplates"], "name", name),
        "SecretProviderClass" => has_item(&spec["secretObjects"], "secretName", name),
        "VaultStaticSecret" => spec["destination"]["name"] == name,
        // An ExternalSecret can name its target. Other kinds, such as SealedSecret, use their own name.
        _ => spec["target"]["name"].as_str().unwrap_or(provider.name()) == name,
    }
}

/// Returns `true` for names such as `seed` and `prod-seed`, which differ by kustomize's `namePrefix` or `nameSuffix`.
fn differ_by_affix(first: &str, second: &str) -> bool {
    let first = format!("-{first}-");
    let second = format!("-{second}-");
    first.contains(&second) || second.contains(&first)
}

fn has_item(list: &Value, key: &str, value: &str) -> bool {
    list.as_array()
        .is_some_and(|items| items.iter().any(|item| item[key] == value))
}

fn has_same_network_id(secret: &SourceObject<'_>, node: &SourceObject<'_>) -> bool {
    let node_id = node.object["spec"]["podAnnotations"][labels::NETWORK_ID].as_str();
    node_id.is_some_and(|id| secret.object["type"] == format!("{}/network-{id}", labels::GROUP))
}

fn describe_mismatch(node: &SourceObject<'_>, name: &str, secret: &SourceObject<'_>) -> String {
    format!(
        "the pod needs {}, but {} has {}: make the namespace and the name match, for example with an overlay for the Secrets",
        describe_secret(name, node.namespace()),
        secret.file,
        describe_secret(secret.name(), secret.namespace())
    )
}

fn describe_secret(name: &str, namespace: &str) -> String {
    if namespace.is_empty() {
        format!("Secret {name}")
    } else {
        format!("Secret {name} in namespace {namespace}")
    }
}
