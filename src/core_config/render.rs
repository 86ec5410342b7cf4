//! Renders the final `stellar-core.cfg` by adding the seed, the peers and the database to the base config.
//!
//! The base config comes from a ConfigMap and has no secrets, so this step runs inside the validator's pod. The same
//! input always produces the same bytes. The seed appears only in the result, never in an error.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;

use toml::{Table, Value};

use super::address::{self, normal_form, to_absolute};
use super::archives::PeerArchives;
use super::check::{check_document, set_postgres_placeholder};
use super::document::substitute;
use super::quorum::{config_for_member, contains_string, representative_members};
use super::{ConfigError, GroupArchives, Keys, Seed, archives, config_of, document, publishes};
use crate::crd::{Network, PeersAs, Publish, ValidatorConfig};
use crate::labels;
use crate::peers::{NodeId, PeerList};
use crate::util::postgres;

/// The source of stellar-core's `DATABASE`.
#[derive(Clone, Copy, Default)]
pub enum Database<'a> {
    /// The database on the validator's volume, from the base config.
    #[default]
    OnVolume,
    /// A connection string from a Secret. No message quotes it, since it may contain a password.
    Given(&'a str),
    /// A connection string exists, but the caller may not read it. This is for previews.
    Withheld,
}

impl fmt::Debug for Database<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OnVolume => "OnVolume",
            Self::Given(_) => "Given",
            Self::Withheld => "Withheld",
        })
    }
}

/// The inputs of a config, except the seed.
#[derive(Debug)]
pub struct Sources<'a> {
    /// The base config, as TOML.
    pub base: &'a str,
    pub node: &'a NodeId,
    /// The user-supplied peers from `knownPeers`.
    pub own_peers: &'a [String],
    /// The discovered peers, if there is a list.
    pub list: Option<&'a PeerList>,
    /// IP of the validator's pod, to keep the validator out of its own list of peers.
    pub pod_ip: Option<Ipv4Addr>,
    pub peers_as: PeersAs,
    pub database: Database<'a>,
    /// The config keys that the validator's version of stellar-core knows.
    pub keys: Keys,
    /// Set if the validator publishes to its volume and reads the archives of its group.
    pub archives: Option<GroupArchives<'a>>,
    /// Whether the group's archives are read through the `history` sidecar, instead of from each member of `list`.
    pub reads_archives_by_sidecar: bool,
}

/// Renders the complete config of a validator.
///
/// A whole group can share the same settings, so the validator is removed from its own peers and from `[[VALIDATORS]]`.
/// If the config uses `$self`, the seed is given that alias. Fails if stellar-core would refuse the result.
pub fn render(sources: &Sources<'_>, seed: &Seed) -> Result<String, ConfigError> {
    let own_key = seed.public_key();
    let mut config = compose(sources, Some(own_key))?;

    let alias = if contains_string(&config, "$self") { " self" } else { "" };
    config.insert(
        "NODE_SEED".to_owned(),
        Value::String(format!("{}{alias}", seed.expose())),
    );

    validate(&config, Some(own_key), sources.keys)?;
    Ok(document::write(&config))
}

/// Like [`render`], but leaves out `NODE_SEED`, for callers without access to the seed.
///
/// Without `public_key`, the validator's own `[[VALIDATORS]]` entry cannot be identified and stays in the result.
pub fn preview(sources: &Sources<'_>, public_key: Option<&str>) -> Result<String, ConfigError> {
    let mut config = compose(sources, public_key)?;

    // The checks need to see a PostgreSQL database, but the placeholder must not appear in the preview.
    let is_withheld = matches!(sources.database, Database::Withheld);
    if is_withheld {
        set_postgres_placeholder(&mut config);
    }
    validate(&config, public_key, sources.keys)?;
    if is_withheld {
        config.remove("DATABASE");
    }

    Ok(document::write(&config))
}

/// Returns the problems of a validator that is listed in its own `[[VALIDATORS]]`, once the pod has removed that entry.
///
/// The pod finds the entry by its public key, which is unknown here. This function therefore tries the entries in the
/// validator's home domain, or only the entry called `name` if that is given. The result is empty if there is no such
/// entry, or if the base config cannot be built.
pub fn problems_as_listed(config: &ValidatorConfig, network: &str, version: &str, name: Option<&str>) -> Vec<String> {
    let Ok(base) = config_of(config, network, version) else {
        return Vec::new();
    };
    let document = document::parse("the base config", &base).unwrap_or_default();

    // Peers do not affect the quorum set, so the node's name and addresses are left empty.
    let sources = Sources {
        base: &base,
        node: &NodeId::new("", ""),
        own_peers: &[],
        list: None,
        pod_ip: None,
        peers_as: config.peers_as(),
        database: match config.database {
            Some(_) => Database::Withheld,
            None => Database::OnVolume,
        },
        keys: Keys::of(version),
        archives: match publishes(config, &Network::parse(network)) {
            Publish::Volume => Some(archives::IN_POD),
            Publish::Commands | Publish::None => None,
        },
        reads_archives_by_sidecar: false,
    };

    // Entries that the checks treat alike are represented by the first of them.
    for public_key in representative_members(&document, name) {
        if let Err(ConfigError::Refused(problems)) = preview(&sources, Some(public_key)) {
            return problems;
        }
    }
    Vec::new()
}

/// Builds everything except the seed.
fn compose(sources: &Sources<'_>, own_key: Option<&str>) -> Result<Table, ConfigError> {
    let mut config = document::parse("the base config", sources.base)?;
    if let Some(own_key) = own_key {
        config = config_for_member(&config, own_key);
    }

    let peers_key = peers_key(sources.peers_as);
    let mut problems = Vec::new();
    for key in BTreeSet::from(["NODE_SEED", labels::KNOWN_PEERS, peers_key]) {
        if config.contains_key(key) {
            problems.push(format!(
                "the base config holds {key}, which render-config adds itself: remove it from the base config"
            ));
        }
    }
    problems.extend(
        sources
            .own_peers
            .iter()
            .filter_map(|peer| address::problem(peer).map(String::from)),
    );

    if let Database::Given(connection_string) = sources.database {
        // stellar-core accepts only PostgreSQL's `keyword=value` form, and redacts the password in its log only in that
        // form.
        let database = match postgres::keywords(connection_string) {
            Some(keywords) => format!("postgresql://{keywords}"),
            None => connection_string.to_owned(),
        };
        problems.extend(database_problem(&database));
        config.insert("DATABASE".to_owned(), Value::String(database));
    }
    if !problems.is_empty() {
        return Err(ConfigError::Refused(problems));
    }

    if let Some(group) = sources.archives {
        let peer_archives = if sources.reads_archives_by_sidecar {
            PeerArchives::BySidecar
        } else {
            PeerArchives::Listed(sources.node, sources.list)
        };
        archives::add_group_archives(&mut config, group, peer_archives);
    }
    let peers = known_peers(sources);
    if !peers.is_empty() {
        let peers = peers.into_iter().map(Value::String).collect();
        config.insert(peers_key.to_owned(), Value::Array(peers));
    }

    // Using `$self` gives the validator's key the name `self`, and stellar-core refuses two names for one key. If the
    // config already has a name for the key, as in `"G… alice"`, spell the key out instead.
    if let Some(own_key) = own_key
        && has_name_for_key(&config, own_key)
    {
        substitute(&mut config, "$self", own_key);
    }

    Ok(config)
}

fn validate(config: &Table, own_key: Option<&str>, core_version: Keys) -> Result<(), ConfigError> {
    let mut problems = check_document(config, own_key, core_version).into_vec();
    problems.extend(archives::no_readable_archive_problem(config).map(str::to_owned));
    if problems.is_empty() {
        Ok(())
    } else {
        Err(ConfigError::Refused(problems))
    }
}

/// Returns the config key under which the peers are listed.
pub(super) fn peers_key(peers_as: PeersAs) -> &'static str {
    match peers_as {
        PeersAs::Known => labels::KNOWN_PEERS,
        PeersAs::Preferred => "PREFERRED_PEERS",
    }
}

/// Returns an error message if stellar-core cannot use the connection string.
///
/// The message never quotes the string, which may contain a password.
fn database_problem(database: &str) -> Option<String> {
    let backends = ["postgresql://", "sqlite3://"];
    if !backends.iter().any(|backend| database.starts_with(backend)) {
        return Some(
            "the database's connection string does not start with postgresql:// or sqlite3://; set the Secret to a \
             value such as postgresql://dbname=core host=db user=core password=…"
                .to_owned(),
        );
    }

    if database.contains(char::is_control) {
        return Some(
            "the database's connection string contains a line break or another control character: put it on one line \
             in the Secret"
                .to_owned(),
        );
    }

    if let Some(("postgresql" | "postgres", keywords)) = database.split_once("://")
        && !postgres::is_well_formed(keywords)
    {
        return Some(postgres::MALFORMED.to_owned());
    }

    None
}

/// Returns the user-supplied and discovered peers, sorted, without duplicates and without the validator itself.
fn known_peers(sources: &Sources<'_>) -> Vec<String> {
    let &Sources { node, list, pod_ip, .. } = sources;
    let own_listed_address = list
        .into_iter()
        .flat_map(|list| &list.members)
        .find(|member| member.node == *node)
        .and_then(|member| member.address.as_deref())
        .map(normal_form);
    let discovered = list
        .into_iter()
        .flat_map(|list| list.others(node))
        .filter_map(|member| member.address.as_ref())
        // stellar-core would fail on an unreadable address.
        .filter(|address| address::problem(address).is_none())
        .map(|address| to_absolute(address));

    let mut peers: Vec<String> = sources.own_peers.iter().cloned().chain(discovered).collect();
    peers.retain(|peer| {
        let address = normal_form(peer);
        let (host, _) = &address;
        let is_own_address = own_listed_address.as_ref() == Some(&address)
            || pod_ip.is_some_and(|ip| *host == ip.to_string())
            || is_own_name(host, node);
        !is_own_address
    });

    // Digits sort before letters, which normally puts IP addresses ahead of DNS names, whose lookup takes time.
    peers.sort();
    let mut seen = BTreeSet::new();
    peers.retain(|peer| seen.insert(normal_form(peer)));
    peers
}

/// Returns `true` if `host` is the DNS name of the validator's pod or headless Service, with or without `.svc…`.
fn is_own_name(host: &str, node: &NodeId) -> bool {
    let pod_host = labels::pod_host(&node.name, &node.namespace);
    let service_host = format!("{}.{}", labels::headless_service_name(&node.name), node.namespace);

    [pod_host, service_host]
        .iter()
        .filter_map(|name| host.strip_prefix(name.as_str()))
        .any(|suffix| suffix.is_empty() || suffix.starts_with(".svc"))
}

/// Returns `true` if the config gives this public key a name, in a string of the form `G… name`.
fn has_name_for_key(config: &Table, key: &str) -> bool {
    document::any_string(config, &|text| {
        let mut words = text.split_ascii_whitespace();
        words.next() == Some(key) && words.next().is_some()
    })
}
