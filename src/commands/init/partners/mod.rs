//! Shares a private network with other parties: `--home-domain`, `--join`, `--trust` and `--distrust`.
//!
//! The parties exchange only their `stellar.toml`. A shared directory has these files besides the usual ones:
//!
//! | file | content |
//! |---|---|
//! | `stellar.toml` | the own validators. The user may edit their addresses |
//! | `source-ranges.yaml` | who may connect. It is written once, and belongs to the user |
//! | `partners/DOMAIN.toml` | the trusted file of each other party |
//! | `partners/services.yaml`, `partners/quorum.yaml` | derived from the validators and the files above |
//!
//! Every command first changes the validators or the trusted files, and then calls [`update`] for the rest.

pub(crate) mod freshness;
mod instructions;
mod own;
mod party;
mod quorum;

use super::directory::{Directory, DirectoryError, array_items};
use super::template::substitute;
use crate::commands::check::placeholders::{FILL_IN, has_placeholder};
use crate::commands::import::input::InputError;
use crate::core_config::ConfigError;
use crate::core_config::quorum::step::UnsafeStep;
use crate::labels;
pub(super) use instructions::Outcome;
use own::OwnValidators;
pub(super) use party::Party;
pub(super) use quorum::max_joiners;

const STELLAR_TOML: &str = "stellar.toml";
const SOURCE_RANGES: &str = "source-ranges.yaml";
const PARTNERS: &str = "partners";
const SERVICES: &str = "partners/services.yaml";
const QUORUM_PATCH: &str = "partners/quorum.yaml";

/// The first line of each derived file.
const HEADER: &str = "# `stellar-operator init` writes this file, and discards your edits: docs/partners.md.";

#[derive(Debug, thiserror::Error)]
pub(crate) enum PartnerError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    File(#[from] InputError),
    #[error("the directory has no stellar.toml yet: add --home-domain with your own domain")]
    NoDomain,
    #[error("stellar.toml is that of {0}, and the other parties know you by that domain: pass --home-domain {0}")]
    OtherDomain(String),
    #[error("the directory trusts no file of {0}: pass the domain of a file in partners/")]
    UnknownDomain(String),
    #[error("{0} is not a file that init wrote: move it away")]
    ForeignFile(&'static str),
    #[error(
        "a throwaway network cannot be shared, because a stellar.toml does not carry its test settings: start a \
         network without --throwaway"
    )]
    Throwaway,
    #[error(
        "the validators vote for the protocol Newest, so new images would start an upgrade that the other parties may \
         not support: set protocolVersion in kustomization.yaml to the number in `kubectl get stellarnodes -o wide`"
    )]
    NewestProtocol,
    #[error(
        "the manifests do not lock the root account, and the passphrase would let every member spend its lumens: lock \
         it (docs/root-account.md, \"Lock an existing network\"), and then add --root-is-locked"
    )]
    OpenRoot,
    #[error("the validator {0} cannot be shared: {1}")]
    Validator(String, String),
    #[error("the quorum set in the manifests is not a valid flat [QUORUM_SET]: first roll out such a set")]
    NestedSet,
    #[error("the quorum set would have {0} validators: init writes a set of at most {max}", max = quorum::MAX_VALIDATORS)]
    TooMany(usize),
    #[error("{0}. A party can be added or removed in steps, with files that list some of its validators")]
    Step(UnsafeStep),
    #[error(
        "your validators would be a quorum without the members, and could start a network of their own: use \
         --validators {0} or fewer, and add more later with --add-validator"
    )]
    JoinersAlone(usize),
    #[error(
        "a validator sends no votes until it has caught up, so that many new ones would wait for each other: use \
         --validators {0} or fewer, and add more later with --add-validator"
    )]
    JoinersWait(usize),
    #[error(
        "the set would keep only {kept} of its {size} validators, so yours would form a second network if the others \
         go on: to leave, delete your nodes instead. If the others stop for good, add --gone-for-good"
    )]
    Minority { kept: usize, size: usize },
    #[error(
        "your validators would be a quorum without the members, and could start a network of their own: to leave, \
         delete your nodes instead. If the dropped validators stop for good, add --gone-for-good"
    )]
    JoinerLeftAlone,
    #[error(
        "your validators would be a quorum without the members, and could start a network of their own: first have \
         the other parties add validators, and trust their new files"
    )]
    JoinerOutgrows,
    #[error(
        "the new set has no quorum without the suspended validators, so the network would halt: first resume {0}, or \
         remove them from the manifests"
    )]
    Suspended(String),
    #[error("no member's file has a validator with {0}, so yours could not catch up: ask for a complete stellar.toml")]
    Unreachable(&'static str),
    #[error("the result would be invalid")]
    Config(#[from] ConfigError),
    #[error("failed to serialise the quorum set")]
    Toml(#[from] toml::ser::Error),
}

/// What the user asks for.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) home_domain: Option<String>,
    pub(super) trust: Vec<Party>,
    pub(super) distrust: Vec<String>,
    /// Whether the validators are new, and the trusted parties run the network.
    pub(super) is_joining: bool,
    pub(super) is_root_locked: bool,
    /// Whether the user vouches that the validators which the set loses will not go on as a network.
    pub(super) is_gone_for_good: bool,
}

/// Returns `true` if the directory has been prepared for partners.
pub(super) fn is_shared(directory: &Directory) -> Result<bool, DirectoryError> {
    has_patch(directory, QUORUM_PATCH)
}

fn has_patch(directory: &Directory, path: &str) -> Result<bool, DirectoryError> {
    Ok(array_items(&directory.kustomization()?["patches"]).any(|entry| entry["path"] == path))
}

/// Carries out the request, and brings all files for partners up to date.
pub(super) fn update(directory: &mut Directory, request: &Request) -> Result<Outcome, PartnerError> {
    let own = OwnValidators::read(directory)?;
    let was_shared = is_shared(directory)?;
    // Nothing here may keep a party from dropping another.
    if !was_shared || !request.trust.is_empty() {
        own.check_settings()?;
    }
    if !was_shared && !request.is_joining && !request.is_root_locked && !own.locks_root() {
        return Err(PartnerError::OpenRoot);
    }

    let (own_party, has_new_file) = own.update_stellar_toml(directory, request.home_domain.as_deref())?;
    let partners = party::update_trusted_files(directory, &own_party, request)?;
    let plan = quorum::Plan::new(directory, &own, &own_party, &partners, request)?;

    let has_new_services = set_derived_file(directory, SERVICES, &own.services())?;
    let has_new_patch = set_derived_file(directory, QUORUM_PATCH, &plan.patch()?)?;
    if !was_shared {
        add_to_kustomization(directory, own.stem())?;
    }
    plan.verify(directory, &own)?;

    let source_ranges = directory.text(SOURCE_RANGES)?.unwrap_or_default();
    Ok(Outcome {
        endpoints: own.endpoints(&own_party),
        unlisted_archives: own.unlisted_archives(&own_party),
        suspended: own.suspended().map(|validator| validator.name.clone()).collect(),
        own: own_party,
        partners,
        plan,
        is_joining: request.is_joining,
        is_gone_for_good: request.is_gone_for_good,
        was_shared,
        has_new_file,
        has_new_manifests: has_new_services || has_new_patch || !was_shared,
        has_new_services,
        has_new_patch,
        lacks_source_ranges: source_ranges.lines().any(has_placeholder),
    })
}

/// Returns `true` if the file changes.
fn set_derived_file(directory: &mut Directory, name: &'static str, body: &str) -> Result<bool, PartnerError> {
    let old = directory.text(name)?;
    if old.as_ref().is_some_and(|text| !text.contains(HEADER)) {
        return Err(PartnerError::ForeignFile(name));
    }

    let text = format!("{HEADER}\n{body}");
    // git may have converted the line endings.
    if old.is_some_and(|old| old.lines().eq(text.lines())) {
        return Ok(false);
    }
    Ok(directory.set(name, text)?)
}

/// Lists the new files. `stem` is what the validators' names have before their numbers.
fn add_to_kustomization(directory: &mut Directory, stem: &str) -> Result<(), DirectoryError> {
    if !directory.has_file(SOURCE_RANGES) {
        let template = include_str!("../templates/partners/source-ranges.yaml");
        directory.set(SOURCE_RANGES, substitute(template, &[("{fill_in}", FILL_IN)]))?;
    }

    let name = directory.kustomization_name()?;
    if !array_items(&directory.kustomization()?["resources"]).any(|resource| resource == SERVICES) {
        directory.add_list_item(&name, "resources", SERVICES)?;
    }

    let nodes = format!("{stem}-.*");
    let services = labels::partners_service_name(&nodes);
    for (path, target) in [
        (SOURCE_RANGES, format!("kind: Service, name: {services}")),
        (QUORUM_PATCH, format!("kind: StellarNode, name: {nodes}")),
    ] {
        if !has_patch(directory, path)? {
            directory.add_list_item(&name, "patches", &format!("{{ target: {{ {target} }}, path: {path} }}"))?;
        }
    }
    Ok(())
}
