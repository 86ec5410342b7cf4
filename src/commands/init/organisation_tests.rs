//! Tests of `init --network`, and of `check` on its overlays. A test on a control plane renders them with kustomize.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::init_tests::run;
use crate::commands::check::check;
use crate::commands::check::manifests::parse_documents;
use crate::core_config::{QuorumSet, Seed};

const MAINNET: [&str; 2] = ["--network=mainnet", "--home-domain=example.org"];
const CONFIG: &str = "/spec/validatorConfig";

fn key(number: u8) -> String {
    Seed::from_bytes([number; 32]).unwrap().public_key().to_owned()
}

/// The config of a stellar-core that trusts this many organisations of three.
fn others(count: u8) -> String {
    let mut text = String::new();
    for one in 0..count {
        text += &format!("[[HOME_DOMAINS]]\nHOME_DOMAIN='o{one}.example'\nQUALITY='HIGH'\n");
        for number in one * 3..one * 3 + 3 {
            text += &format!(
                "[[VALIDATORS]]\nNAME='v{number}'\nHOME_DOMAIN='o{one}.example'\nPUBLIC_KEY='{}'\n\
                 ADDRESS='v{number}.example'\nHISTORY='curl -sf https://o{one}.example/{number}/{{0}} -o {{1}}'\n",
                key(number)
            );
        }
    }
    text
}

fn init(trust: Option<&str>) -> (TempDir, anyhow::Result<String>) {
    init_with(MAINNET, trust.as_slice())
}

fn init_with(flags: [&str; 2], trust: &[&str]) -> (TempDir, anyhow::Result<String>) {
    let (directory, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let flag = |(number, text): (u8, _)| {
        let file = files.path().join(number.to_string());
        fs::write(&file, text).unwrap();
        format!("--trust={}", file.display())
    };
    let trust: Vec<String> = (0..).zip(trust).map(flag).collect();
    let flags: Vec<&str> = flags.into_iter().chain(trust.iter().map(String::as_str)).collect();
    let said = run(directory.path(), &flags);
    (directory, said)
}

fn read(directory: &TempDir, path: &str) -> String {
    fs::read_to_string(directory.path().join(path)).unwrap()
}

/// An overlay's StellarNode and Secrets, without the suffix of their names.
struct Overlay {
    node: Value,
    seed: Value,
    archive: Value,
}

fn overlays(directory: &TempDir, bucket: &str) -> [Overlay; 3] {
    ["cluster-1", "cluster-2", "cluster-3"].map(|cluster| {
        let read = |path: &str| read(directory, &format!("{cluster}/{path}")).replace("FILL_IN", bucket);
        let object = |path: &str| parse_documents(path, &read(path)).unwrap().remove(0);
        let secret = |name: &str| {
            let mut secret = json!({ "kind": "Secret", "metadata": { "name": format!("validator-{name}") } });
            for line in read(&format!("secrets/{name}.env")).lines() {
                let (key, value) = line.split_once('=').unwrap();
                secret["data"][key] = json!(BASE64_STANDARD.encode(value));
            }
            secret
        };
        let mut node = object("../base/validator.yaml");
        json_patch::merge(&mut node, &object("validator.yaml"));
        Overlay {
            node,
            seed: secret("seed"),
            archive: secret("archive"),
        }
    })
}

/// What `check` finds: the number of the overlay, and the field or the warning.
fn findings(overlays: &[Overlay]) -> Vec<String> {
    let file = |(number, one): (u8, &Overlay)| (number.to_string(), format!("{}{}{}", one.node, one.seed, one.archive));
    let (reports, unreadable) = check(&(1..).zip(overlays).map(file).collect::<Vec<_>>());
    assert!(unreadable.is_empty(), "{unreadable:?}");
    let mut found = Vec::new();
    for report in reports {
        let texts = report
            .errors
            .into_iter()
            .map(|error| error.field)
            .chain(report.warnings);
        found.extend(texts.map(|text| format!("{} {}", report.file, text.replace("spec.validatorConfig.", ""))));
    }
    found
}

fn edit(overlay: &mut Overlay, field: &str, from: &str, to: &str) {
    let value = overlay.node.pointer_mut(&format!("{CONFIG}/{field}")).unwrap();
    assert!(value.as_str().unwrap().contains(from), "{value}");
    *value = json!(value.as_str().unwrap().replace(from, to));
}

#[test]
fn check_names_all_that_is_left_to_fill_in() {
    let (directory, said) = init(None);
    assert!(!said.unwrap().contains(['{', '#']));
    let mut found = findings(&overlays(&directory, "FILL_IN")[..1]);
    found.sort();
    assert_eq!(
        found,
        [
            "1 data[AWS_ACCESS_KEY_ID]",
            "1 data[AWS_DEFAULT_REGION]",
            "1 data[AWS_SECRET_ACCESS_KEY]",
            "1 history.commands.get",
            "1 history.commands.put",
            "1 quorumSet",
            "1 spec.storage.storageClass",
        ]
    );
    // The webhook does not know the placeholder, and must not start an organisation that trusts only itself.
    assert_eq!(findings(&overlays(&directory, "other")[..1]), ["1 quorumSet"]);
}

#[test]
fn each_seed_is_private_and_has_its_key_in_the_public_files() {
    let (directory, said) = init(Some(&others(3)));
    let published: toml::Table = read(&directory, "stellar.toml").parse().unwrap();
    let base = read(&directory, "base/validator.yaml");
    let public = format!("{}{published}{base}", said.unwrap());
    for (number, entry) in (1..).zip(published["VALIDATORS"].as_array().unwrap()) {
        let path = format!("cluster-{number}/secrets/seed.env");
        let seed = Seed::parse(read(&directory, &path).split_once('=').unwrap().1).unwrap();
        let mode = directory.path().join(path).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(read(&directory, &format!("cluster-{number}/.gitignore")), "/secrets/\n");
        assert_eq!(entry["PUBLIC_KEY"].as_str(), Some(seed.public_key()));
        for field in ["PUBLIC_KEY", "HOST", "HISTORY"] {
            assert!(base.contains(entry[field].as_str().unwrap()), "{field}");
        }
        assert!(!public.contains(seed.expose()));
    }
    let again = run(directory.path(), &MAINNET).unwrap_err().to_string();
    assert!(again.contains("exists") && read(&directory, "base/validator.yaml") == base);
}

#[test]
fn check_compares_the_overlays() {
    type Mistake = fn(&mut [Overlay; 3]);
    let cases: [(Mistake, &[&str]); _] = [
        (|_| (), &[]),
        (|all| all.iter_mut().for_each(|one| one.seed["data"] = json!({})), &[]),
        (
            |all| all[1].seed = all[0].seed.clone(),
            &["1 seedSecretRef", "2 seedSecretRef"],
        ),
        (
            |all| {
                all[1].seed = all[0].seed.clone();
                all[1].node["spec"]["suspended"] = json!(true);
            },
            &[],
        ),
        (
            |all| edit(&mut all[2], "history/commands/put", "validator-3", "validator-2"),
            &["2 history.commands.put", "3 history.commands.put"],
        ),
        (
            |all| all[0].seed["stringData"]["STELLAR_CORE_SEED"] = json!(Seed::random().unwrap().expose()),
            &["2 quorumSet: the set lacks G", "3 quorumSet: the set lacks G"],
        ),
        (
            |all| {
                edit(
                    &mut all[0],
                    "quorumSet",
                    "\"o0.example\"\nPUBLIC",
                    "\"example.org\"\nPUBLIC",
                );
            },
            &["2 quorumSet: the set lacks G", "3 quorumSet: the set lacks G"],
        ),
        (
            |all| edit(&mut all[0], "quorumSet", "core-2.", "core-3."),
            &["1 quorumSet: two validators in this home domain have the same ADDRESS"],
        ),
        (
            |all| edit(&mut all[0], "quorumSet", "/validator-2/", "/validator-3/"),
            &["1 quorumSet: two validators in this home domain have the same HISTORY"],
        ),
        (
            |all| all[2].node["spec"]["validatorConfig"]["history"] = json!({ "publish": "None" }),
            &["3 history: this validator's entry in VALIDATORS names an archive"],
        ),
    ];
    let (directory, _) = init(Some(&others(4)));
    for (mistake, expected) in cases {
        let mut overlays = overlays(&directory, "bucket");
        mistake(&mut overlays);
        let found = findings(&overlays);
        let agree = found
            .iter()
            .zip(expected)
            .all(|(found, start)| found.starts_with(start));
        assert!(agree && found.len() == expected.len(), "{expected:?}: {found:#?}");
    }
}

#[test]
fn only_the_quorum_of_a_trusted_config_is_copied() {
    let seed = Seed::random().unwrap();
    let own = "[[HOME_DOMAINS]]\nHOME_DOMAIN='example.org'\nQUALITY='MEDIUM'\n";
    let secrets = format!("NODE_SEED='{0}'\nDATABASE='password=x'\n# {0}\n", seed.expose());
    for (text, words) in [
        (format!("{secrets}{}", others(3)), key(8)),
        (
            format!("\u{feff}{}", others(3).replace('\n', "\r\n").trim_end()),
            key(8),
        ),
        (format!("{own}{}", others(3)), "MEDIUM".to_owned()),
        (format!("UNSAFE_QUORUM=true\n{}", others(1)), "UNSAFE_QUORUM".to_owned()),
        (others(3).replace("'v1'", "'{id}#if'"), "{id}#if".to_owned()),
    ] {
        let (directory, said) = init(Some(&text));
        said.unwrap();
        let base = read(&directory, "base/validator.yaml");
        assert!(base.contains(&words), "{base}");
        assert!(!base.contains(seed.expose()) && !base.contains("password"), "{base}");
        let found = findings(&overlays(&directory, "bucket"));
        assert!(found.iter().all(|text| text.contains("quorumSet: ")), "{found:?}");
    }
}

#[test]
fn the_first_starts_alone_where_the_others_are_no_quorum() {
    let own = |quality| format!("[[HOME_DOMAINS]]\nHOME_DOMAIN='example.org'\nQUALITY='{quality}'\n");
    for (text, starts_alone) in [
        (format!("UNSAFE_QUORUM=true\n{}", others(1)), true),
        (format!("FAILURE_SAFETY=1\n{}", others(2)), true),
        (format!("UNSAFE_QUORUM=true\n{}{}", own("HIGH"), others(2)), true),
        (format!("UNSAFE_QUORUM=true\n{}{}", own("CRITICAL"), others(4)), true),
        (others(3), false),
        (format!("{}{}", own("MEDIUM"), others(3)), false),
    ] {
        let (directory, said) = init(Some(&text));
        assert_eq!(said.unwrap().contains("/first-start "), starts_alone, "{text}");
        assert_eq!(directory.path().join("first-start").exists(), starts_alone, "{text}");
        if starts_alone {
            let [mut first, ..] = overlays(&directory, "bucket");
            let patch = parse_documents("patch", &read(&directory, "first-start/validator.yaml")).unwrap();
            json_patch::merge(&mut first.node["spec"], &patch[0]["spec"]);
            let spec = serde_json::from_value(first.node["spec"].clone()).unwrap();
            let (own, stranger) = (key(100), key(0));
            let set = QuorumSet::of_validator(&spec, &own).expect("stellar-core accepts it");
            let foreign = |found: &&str| text.contains(*found);
            assert_eq!(
                set.keys()
                    .into_iter()
                    .filter(|found| !foreign(found))
                    .collect::<Vec<_>>(),
                [&own]
            );
            assert!(set.keys().contains(&&*stranger));
            assert!(set.is_blocked_by(&set.keys().into_iter().filter(foreign).collect()));
        }
    }
}

#[test]
fn a_trusted_config_that_cannot_work_writes_nothing() {
    let seed = Seed::random().unwrap();
    for (text, words) in [
        (String::new(), "no validator of another"),
        (
            others(1).replace("o0.example", "example.org"),
            "line 4: the file already has validators of example.org",
        ),
        (
            format!("NODE_HOME_DOMAIN='www.Example.org'\n{}", others(3)),
            "stellar-operator import",
        ),
        (
            format!("NETWORK_PASSPHRASE='Test SDF Network ; September 2015'\n{}", others(3)),
            "line 1: the file is for testnet",
        ),
        (
            others(3).replace("v1.example", "core-testnet1.stellar.org"),
            "line 10: core-testnet1.stellar.org belongs to SDF's testnet nodes",
        ),
        (
            others(3).replace(" -o {1}", ""),
            "line 4: HISTORY: the command lacks {1}",
        ),
        (others(3).replace("https://", "https://me:a@"), "password"),
        (others(3) + "[[VALIDATOR]]", "did you mean VALIDATORS"),
        (others(3) + "[[validators]]", "did you mean VALIDATORS"),
        (others(3) + "[[FRIENDS]]", "line 64: stellar-core knows no key"),
        (others(3) + "[QUORUM_SET]", "line 64: a [QUORUM_SET] does not say"),
        (published(0), "repeat --trust"),
        (
            published(0).replace("ORG_URL", "URL"),
            "add [DOCUMENTATION] with ORG_URL",
        ),
        (
            published(0).replacen("VALIDATORS", "VALIDATOR", 1),
            "line 3: a stellar.toml has no [[VALIDATOR]]",
        ),
        (published(0).replace("HOST", "HOTS"), "has no key"),
        (format!("\nNODE_SEED={}", seed.expose()), "not TOML: line 2"),
        (others(3) + &"#".repeat(512 << 10), "more than 524288 bytes"),
        (others(3) + &"[[A]]\n".repeat(5000), "more than 5000 tables"),
        (others(3).replace(&key(1), seed.expose()), "secret seed"),
        (others(3).replace("v1", "v\u{2028}1"), "invisible"),
        (others(3).replace("HIGH", "BEST"), "QUALITY"),
        (others(1), "UNSAFE_QUORUM"),
    ] {
        let (directory, said) = init(Some(&text));
        let error = format!("{:#}", said.unwrap_err());
        assert!(error.contains(words) && !error.contains(seed.expose()), "{error}");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
    }
}

#[test]
fn a_trusted_file_that_adds_nobody_is_named() {
    let passphrase = "NETWORK_PASSPHRASE='Public Global Stellar Network ; September 2015'";
    for text in [
        "",
        "\u{feff} \r\n",
        "# moved",
        "KNOWN_PEERS=[]",
        "HTTP_PORT=1",
        passphrase,
    ] {
        let (directory, said) = init_with(MAINNET, &[&others(3), text]);
        let error = format!("{:#}", said.unwrap_err());
        assert!(error.contains("/1: the file names no validator"), "{error}");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
    }
    for text in [&others(1), "KNOWN_PEERS=['a.example']"] {
        let said = init_with(MAINNET, &[&others(3), text]).1.unwrap();
        assert!(said.contains("/1: the file adds no validator"), "{said}");
    }
}

#[test]
fn flags_that_describe_no_organisation_are_refused() {
    for flags in [
        &["--network=mainnet"][..],
        &["--home-domain=example.org"],
        &["--home-domain=example.org", "--horizon"],
        &["--trust=file"],
        &["--network=futurenet", "--home-domain=example.org"],
        &["--network=mainnet", "--home-domain=example.org", "--throwaway"],
        &["--network=mainnet", "--home-domain=example.org", "--validators=3"],
        &["--network=mainnet", "--home-domain=https://example.org"],
        &["--network=mainnet", "--home-domain=example"],
        &["--network=mainnet", "--home-domain=192.0.2.1"],
        &["--network=mainnet", "--home-domain=more-than-an-account-holds.example"],
    ] {
        let error = run(Path::new("/dev/null/org"), flags).unwrap_err();
        assert!(error.is::<clap::Error>(), "{flags:?}: {error}");
    }
}

/// The stellar.toml of one of the [`others`].
fn published(one: u8) -> String {
    let entries = (one * 3..one * 3 + 3).map(|number| {
        format!(
            "[[VALIDATORS]]\nALIAS='v{number}'\nDISPLAY_NAME='A'\nPUBLIC_KEY='{}'\nHOST='v{number}.example'\n\
             HISTORY='https://o{one}.example/{number}/'\n",
            key(number)
        )
    });
    format!(
        "[DOCUMENTATION]\nORG_URL='https://o{one}.example/'\n{}",
        entries.collect::<String>()
    )
}

#[test]
fn stellar_toml_files_and_urls_give_the_same_set_as_a_config() {
    let trusted = |texts: &[&str]| {
        let (directory, said) = init_with(MAINNET, texts);
        said.unwrap();
        let [first, ..] = overlays(&directory, "bucket");
        let set = first.node["spec"]["validatorConfig"]["quorumSet"].as_str().unwrap();
        set.split("# Your own").next().unwrap().parse::<toml::Table>().unwrap()
    };
    let expected = trusted(&[&others(3)]);
    assert_eq!(trusted(&[&published(0), &published(1), &published(2)]), expected);
    assert_eq!(trusted(&[&published(1), &published(2), &others(2)]), expected);
    assert_eq!(
        trusted(&[&others(3).replace("curl -sf ", "").replace("{0} -o {1}", "")]),
        expected
    );
}

#[test]
fn nothing_of_a_trusted_config_is_dropped_in_silence() {
    let undialled = others(3).replace("ADDRESS", "#");
    for (text, words) in [
        (undialled.clone(), "no peer to connect to"),
        (
            format!("PEER_PORT=1\nLOG_COLOR=true\n{}", others(3)),
            "left out: PEER_PORT, LOG_COLOR",
        ),
        (
            others(3) + "[[HOME_DOMAINS]]\nHOME_DOMAIN='a.example'\nQUALITY='LOW'",
            "a.example has a quality but no validator",
        ),
    ] {
        assert!(init(Some(&text)).1.unwrap().contains(words), "{words}");
    }
    assert!(
        findings(&overlays(&init(Some(&undialled)).0, "bucket"))
            .concat()
            .contains("no peer to connect to")
    );
    let (directory, _) = init(Some(&format!("KNOWN_PEERS=['a']\nPREFERRED_PEERS=['b']\n{undialled}")));
    let [first, ..] = overlays(&directory, "bucket");
    assert_eq!(first.node["spec"]["validatorConfig"]["knownPeers"], json!(["a", "b"]));
}

#[test]
fn testnet_shares_no_archive_and_no_name_with_mainnet() {
    let mut both = ["--network=mainnet", "--network=testnet"].map(|network| {
        let [first, ..] = overlays(&init_with([network, MAINNET[1]], &[&others(3)]).0, "bucket");
        first
    });
    assert_eq!(
        both.each_ref()
            .map(|one| &one.node["spec"]["resources"]["requests"]["memory"]),
        ["12Gi", "2Gi"]
    );
    assert_eq!(findings(&both), [] as [&str; 0]);
    edit(&mut both[1], "history/commands/put", "testnet/", "");
    assert_eq!(findings(&both), ["1 history.commands.put", "2 history.commands.put"]);
    edit(&mut both[1], "quorumSet", ".testnet.", ".");
    assert!(
        findings(&both)
            .concat()
            .contains("separate addresses and archives for each network")
    );
}

#[test]
fn the_three_reach_and_prefer_each_other_behind_load_balancers() {
    let (directory, _) = init(None);
    let service = parse_documents("peers", &read(&directory, "base/peers.yaml"))
        .unwrap()
        .remove(0);
    assert_eq!(
        service["metadata"]["annotations"]["service.beta.kubernetes.io/aws-load-balancer-scheme"],
        "internet-facing"
    );
    let [first, ..] = overlays(&directory, "bucket");
    let core: toml::Table = first.node["spec"]["validatorConfig"]["coreConfig"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let published: toml::Table = read(&directory, "stellar.toml").parse().unwrap();
    for place in 0..3 {
        assert_eq!(
            core["PREFERRED_PEER_KEYS"][place],
            published["VALIDATORS"][place]["PUBLIC_KEY"]
        );
    }
}
