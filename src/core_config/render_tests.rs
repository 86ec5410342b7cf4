//! Tests the config that `render-config` builds from a base config, a seed and the peers.

use proptest::prelude::*;

use super::fixtures::*;
use super::render::{Database, Sources, preview};
use crate::core_config::*;
use crate::crd::PeersAs;
use crate::peers::{NodeId, PeerList, PeerRecord};

/// Renders the config of `validator-1` with seed 1, and these user-supplied and discovered peers.
fn render_with_peers(user_peers: &[String], list: Option<&PeerList>, peers_as: PeersAs) -> Result<String, ConfigError> {
    let base = base_config(&valid_spec())?;
    let node = validator_1();
    let sources = Sources {
        own_peers: user_peers,
        list,
        peers_as,
        ..sources(&base, &node)
    };
    render(&sources, &seed(1))
}

fn render_with_database(url: &str) -> Result<String, ConfigError> {
    let database = Database::Given(url);
    assert!(!format!("{database:?}").contains("hunter2"), "Debug shows the password");

    let base = base_config(&valid_spec())?;
    let node = validator_1();
    let mut sources = sources(&base, &node);
    sources.database = database;
    render(&sources, &seed(1))
}

/// Returns a list of `validator-1` at 10.244.0.1, `validator-2` at 10.244.0.2, and so on.
fn peer_list(count: usize) -> PeerList {
    let members = (1..=count).map(|i| PeerRecord {
        node: NodeId::new("stellar", format!("validator-{i}")),
        port: 11625,
        address: Some(format!("10.244.0.{i}:11625")),
        since: jiff::Timestamp::UNIX_EPOCH,
        history: None,
    });
    PeerList::new(jiff::Timestamp::UNIX_EPOCH, members.collect())
}

fn known_peers(config: &str) -> Vec<String> {
    let table: toml::Table = config.parse().unwrap();
    let peers = table
        .get("KNOWN_PEERS")
        .and_then(toml::Value::as_array)
        .cloned()
        .unwrap_or_default();
    peers.iter().map(|peer| peer.as_str().unwrap().to_owned()).collect()
}

#[test]
fn known_peers_has_no_duplicates_and_omits_the_validator_itself() {
    let base = base_config(&valid_spec()).unwrap();
    let node = validator_1();
    let list = peer_list(4);
    let user_peers = [
        // Two spellings of the same peer.
        "core.example:11625",
        "core.example",
        // The validator's own listed address, pod IP and DNS name.
        "10.244.0.1",
        "10.9.9.9:11625",
        "validator-1-0.validator-1-headless.stellar.svc.cluster.local:11625",
    ]
    .map(str::to_owned);
    let sources = Sources {
        own_peers: &user_peers,
        list: Some(&list),
        pod_ip: Some("10.9.9.9".parse().unwrap()),
        ..sources(&base, &node)
    };

    let config = render(&sources, &seed(1)).unwrap();

    // `core.example` once, and the three other members.
    assert_eq!(known_peers(&config).len(), 4, "{config}");
    assert!(
        !config.contains("10.244.0.1\"") && !config.contains("10.244.0.1:"),
        "{config}"
    );
    for peer in ["10.244.0.2:11625", "10.244.0.3:11625", "10.244.0.4:11625"] {
        assert!(known_peers(&config).contains(&peer.to_owned()), "{peer}");
    }
    assert!(config.contains(&format!("NODE_SEED=\"{}\"\n", seed_text(1))));
}

#[test]
fn known_peers_is_omitted_when_validator_is_alone() {
    let config = render_with_peers(&[], Some(&peer_list(1)), PeersAs::Known).unwrap();

    assert!(!config.contains("KNOWN_PEERS"));
}

#[test]
fn error_for_invalid_peer_names_the_peer_but_not_the_seed() {
    let error = render_with_peers(&["a b".to_owned()], None, PeersAs::Known).unwrap_err();

    assert!(error.to_string().contains("a b"), "{error}");
    assert!(!error.to_string().contains(&seed_text(1)));
}

#[test]
fn discovered_names_become_absolute_but_user_supplied_names_do_not() {
    let name = |number: usize| format!("validator-{number}-0.validator-{number}-headless.stellar.svc.cluster.local");
    let mut list = peer_list(4);
    for (index, member) in list.members.iter_mut().enumerate().take(3) {
        member.address = Some(format!("{}:11625", name(index + 1)));
    }
    let user_peers = [
        "core.example".to_owned(),
        // Relative to the pod's search domains: a dot would change its meaning.
        "core-1.other:11625".to_owned(),
        // Another spelling of a discovered peer.
        format!("{}:11625", name(2).to_uppercase()),
        "10.9.9.9:11625".to_owned(),
    ];

    let config = render_with_peers(&user_peers, Some(&list), PeersAs::Known).unwrap();

    let validator_2 = format!("{}:11625", name(2).to_uppercase());
    let validator_3 = format!("{}.:11625", name(3));
    assert_eq!(
        known_peers(&config),
        [
            "10.244.0.4:11625",
            "10.9.9.9:11625",
            &validator_2,
            "core-1.other:11625",
            "core.example",
            &validator_3,
        ]
    );
}

#[test]
fn each_validator_removes_its_own_entry_from_shared_quorum_set() {
    let mut quorum_set = with_domains("x.org=HIGH", THREE_VALIDATORS);
    for number in 1..=3 {
        quorum_set = quorum_set.replace(&format!("K{number}"), seed(number).public_key());
    }
    let mut spec = spec_with_quorum_set(Some(quorum_set));
    spec.validator_config.as_mut().unwrap().home_domain = Some("x.org".to_owned());
    let base = base_config(&spec).unwrap();

    for number in 1..=3 {
        let config = render(&sources(&base, &validator_1()), &seed(number)).unwrap();

        assert_eq!(config.matches("PUBLIC_KEY").count(), 2, "seed {number}: {config}");
        assert!(!config.contains(seed(number).public_key()), "seed {number}: {config}");
    }
}

#[test]
fn seed_gets_self_alias_unless_its_key_already_has_a_name() {
    let render_with = |quorum_set: &str| {
        let base = base_config(&spec_with_quorum_set(Some(with_public_keys(quorum_set)))).unwrap();
        render(&sources(&base, &validator_1()), &seed(1)).unwrap()
    };
    let quorum_set = "[QUORUM_SET]\nVALIDATORS=['$self','K2','K3','K4']";

    let config = render_with(quorum_set);
    assert!(
        config.contains(&format!("NODE_SEED=\"{} self\"", seed_text(1))),
        "{config}"
    );

    // stellar-core refuses a second name for the same key.
    let config = render_with(&format!("NODE_NAMES=['{} me']\n{quorum_set}", seed(1).public_key()));
    assert!(config.contains(&format!("NODE_SEED=\"{}\"", seed_text(1))), "{config}");
    assert!(!config.contains("$self"), "{config}");
}

proptest! {
    #[test]
    fn config_is_deterministic_toml_that_lists_all_other_members(
        user_peers in prop::collection::vec("[a-z]{1,8}(:[1-9][0-9]{0,3})?", 0..6),
        member_count in 0usize..8,
    ) {
        let list = peer_list(member_count);

        let config = render_with_peers(&user_peers, Some(&list), PeersAs::Known).unwrap();

        prop_assert_eq!(&config, &render_with_peers(&user_peers, Some(&list), PeersAs::Known).unwrap());
        let table: toml::Table = config.parse().unwrap();
        let keys_precede_tables = table.values().skip_while(|value| !value.is_table()).all(toml::Value::is_table);
        prop_assert!(keys_precede_tables);
        prop_assert!(!known_peers(&config).contains(&"10.244.0.1:11625".to_owned()));
        prop_assert!(!config.contains("KNOWN_PEERS=[]"));
        for peer in list.others(&validator_1()) {
            prop_assert!(known_peers(&config).contains(peer.address.as_ref().unwrap()));
        }
    }
}

#[test]
fn peers_as_preferred_writes_preferred_peers_instead_of_known_peers() {
    let user_peers = ["core.example".to_owned()];

    let known = render_with_peers(&user_peers, Some(&peer_list(4)), PeersAs::Known).unwrap();
    let preferred = render_with_peers(&user_peers, Some(&peer_list(4)), PeersAs::Preferred).unwrap();
    let without_peers = render_with_peers(&[], None, PeersAs::Preferred).unwrap();

    assert!(known.contains("KNOWN_PEERS=[") && !known.contains("PREFERRED_PEERS"));
    assert_eq!(preferred, known.replace("KNOWN_PEERS=", "PREFERRED_PEERS="));
    assert!(!without_peers.contains("PEERS="), "an empty list is left out");
}

#[test]
fn peers_as_preferred_is_refused_when_base_config_has_preferred_peers() {
    let base = format!("PREFERRED_PEERS=['a']\n{}", base_config(&valid_spec()).unwrap());
    let node = validator_1();
    let user_peers = ["core.example".to_owned()];
    let mut sources = sources(&base, &node);
    sources.own_peers = &user_peers;
    assert!(render(&sources, &seed(1)).is_ok());

    sources.peers_as = PeersAs::Preferred;
    let error = render(&sources, &seed(1)).unwrap_err();

    assert!(error.to_string().contains("PREFERRED_PEERS"), "{error}");
}

#[test]
fn postgres_url_is_written_in_keyword_form() {
    let keywords = "postgresql://dbname=core host=db user=core password=hunter2";
    // CloudNativePG writes this form.
    let uri = "postgresql://core:hunter2@db:5432/core";
    let uri_as_keywords = "postgresql://host=db port=5432 dbname=core user=core password=hunter2";

    for (url, expected) in [(keywords, keywords), (uri, uri_as_keywords)] {
        let config: toml::Table = render_with_database(url).unwrap().parse().unwrap();

        assert_eq!(config["DATABASE"].as_str(), Some(expected), "{url}");
    }
}

#[test]
fn invalid_database_url_is_refused_without_showing_the_password() {
    for url in ["", "hunter2", "mysql://hunter2", "postgresql://a\nhunter2"] {
        let error = crate::util::error_chain::on_one_line(&render_with_database(url).unwrap_err());

        assert!(error.contains("Secret"), "{url:?}: {error}");
        assert!(!error.contains("hunter2"), "{url:?}: {error}");
    }
}

#[test]
fn preview_equals_rendered_config_without_the_seed() {
    let local_key = seed(1).public_key().to_owned();
    let with_entry = with_domains("x.org=HIGH", &THREE_VALIDATORS.replace("K1", &local_key));
    let with_alias = "[QUORUM_SET]\nVALIDATORS=['$self','K2','K3','K4']";
    let node = validator_1();
    let list = peer_list(4);

    for (case, quorum_set) in [
        ("only other validators", flat_set(4)),
        ("entry for this validator", with_public_keys(&with_entry)),
        ("$self alias", with_public_keys(with_alias)),
    ] {
        let mut spec = spec_with_quorum_set(Some(quorum_set));
        spec.validator_config.as_mut().unwrap().home_domain = Some("x.org".to_owned());
        let base = base_config(&spec).unwrap();
        let mut sources = sources(&base, &node);
        sources.list = Some(&list);

        let config = render(&sources, &seed(1)).unwrap();
        let preview = preview(&sources, Some(&local_key)).unwrap();

        let without_seed: Vec<&str> = config.lines().filter(|line| !line.starts_with("NODE_SEED=")).collect();
        assert_eq!(preview.lines().collect::<Vec<_>>(), without_seed, "{case}");
    }
}

#[test]
fn preview_omits_secret_database_and_needs_no_public_key() {
    let base = base_config(&valid_spec()).unwrap();
    let node = validator_1();
    let sources = Sources {
        database: Database::Withheld,
        ..sources(&base, &node)
    };

    let preview = preview(&sources, None).unwrap();

    assert!(
        preview.contains("[QUORUM_SET]") && !preview.contains("DATABASE"),
        "{preview}"
    );
}
